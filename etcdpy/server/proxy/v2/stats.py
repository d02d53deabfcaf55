"""The v2 proxy's counters, kept as plain numbers that `metrics` reads on each scrape.

Source: spec/v2/observability.md section 4; `/metrics` of etcd's proxy.
"""

from collections import Counter, defaultdict
from dataclasses import dataclass, field

from etcdpy.base.histograms import HTTP_BUCKETS, Histogram
from etcdpy.http.overload.limit_tracking import LimitCounts

ZERO_ENDPOINTS = "zero_endpoints"
FAILED_SENDING = "failed_sending_request"
FAILED_GETTING = "failed_getting_response"
TOO_MANY_REQUESTS = "too_many_requests"
#: The methods with their own label value. Clients could invent any number of others.
_METHODS = frozenset(
    ("GET", "HEAD", "PUT", "POST", "DELETE", "PATCH", "OPTIONS", "CONNECT", "TRACE")
)
_OTHER = "other"


def label_of(method: str) -> str:
    """Return the metric label value for an HTTP method."""
    return method if method in _METHODS else _OTHER


@dataclass(slots=True)
class ProxyStats:
    """The counters of one proxy. Labeled counters are keyed by their label values."""

    incoming: Counter[str] = field(default_factory=Counter)  # by method
    handled: Counter[tuple[str, int]] = field(default_factory=Counter)  # by method and status
    dropped: Counter[tuple[str, str]] = field(default_factory=Counter)  # by method and reason
    durations: defaultdict[str, Histogram] = field(
        default_factory=lambda: defaultdict(lambda: Histogram.of_durations(HTTP_BUCKETS))
    )  # by method; time until the response head
    shared_joined_count: int = 0  # client watches that joined a shared watch
    shared_opened_count: int = 0  # requests sent to members for shared watches
    shared_events_count: int = 0  # events that shared watches received from members
    shared_sent_count: int = 0  # events sent to clients from shared watches
    shared_aborted_count: int = 0  # client watches aborted because they may miss an event
    reached: LimitCounts = field(default_factory=LimitCounts)  # client timeouts
