"""The metrics of the v2 proxy, which does not export a member's metrics.

Those that etcd's proxy also has use its names, labels, buckets and help texts.
Source: `/metrics` of etcd's proxy.
"""

from collections.abc import Callable

from etcdpy.base.histograms import HTTP_BUCKETS
from etcdpy.http.limit_tracking import Limit
from etcdpy.ops.metrics.etcd import PROCESS
from etcdpy.ops.metrics.exposition import Metric, Values, counter, gauge, histogram, limit_reached
from etcdpy.proxy.v2.server import ProxyServer
from etcdpy.proxy.v2.stats import ProxyStats
from etcdpy.proxy.v2.watches import Watches

_TIMEOUTS = (Limit.HEAD_TIMEOUT, Limit.BODY_TIMEOUT, Limit.SEND_TIMEOUT)


def _reached(proxy: ProxyServer) -> Values:
    return {limit.value: proxy.reached[limit] for limit in _TIMEOUTS}


def _shared(read: Callable[[Watches, ProxyStats], int]) -> Callable[[ProxyServer], int | None]:
    """Return a reader for a shared-watch metric, which has no value if coalescing is disabled."""
    return lambda p: None if p.watches is None else read(p.watches, p.members.stats)


PROXY: tuple[Metric[ProxyServer], ...] = (
    counter(
        "etcd_proxy_requests_total",
        "Counter requests incoming by method.",
        lambda p: dict(sorted(p.members.stats.incoming.items())),
        "method",
    ),
    counter(
        "etcd_proxy_handled_total",
        "Counter of requests fully handled (by authoratitave servers)",
        lambda p: {(k, str(n)): c for (k, n), c in sorted(p.members.stats.handled.items())},
        "method",
        "code",
    ),
    counter(
        "etcd_proxy_dropped_total",
        "Counter of requests dropped on the proxy.",
        lambda p: dict(sorted(p.members.stats.dropped.items())),
        "method",
        "proxying_error",
    ),
    histogram(
        "etcd_proxy_handling_duration_seconds",
        "Bucketed histogram of handling time of successful events (non-watches), by method"
        " (GET/PUT etc.).",
        lambda p: dict(sorted(p.members.stats.durations.items())),
        HTTP_BUCKETS,
        "method",
    ),
    gauge("etcdpy_proxy_connections", "Open connections of clients.", lambda p: p.connection_count),
    gauge(
        "etcdpy_proxy_upstream_connections",
        "Open connections to members.",
        lambda p: p.members.upstream.open_count,
    ),
    gauge(
        "etcdpy_proxy_endpoints",
        "Members' client URLs that requests are sent to now.",
        lambda p: len(p.members.available()),
    ),
    gauge(
        "etcdpy_proxy_shared_watches",
        "Watches at members that clients share.",
        _shared(lambda w, _: w.count),
    ),
    gauge(
        "etcdpy_proxy_shared_watchers",
        "Clients' watches that share one.",
        _shared(lambda w, _: w.watchers_count),
    ),
    counter(
        "etcdpy_proxy_shared_joined_total",
        "Clients' watches that came to share one.",
        _shared(lambda _, f: f.shared_joined_count),
    ),
    counter(
        "etcdpy_proxy_shared_opened_total",
        "Requests to members for shared watches.",
        _shared(lambda _, f: f.shared_opened_count),
    ),
    counter(
        "etcdpy_proxy_shared_events_total",
        "Events that members told shared watches.",
        _shared(lambda _, f: f.shared_events_count),
    ),
    counter(
        "etcdpy_proxy_shared_told_total",
        "Events that clients were told of these as they came.",
        _shared(lambda _, f: f.shared_sent_count),
    ),
    counter(
        "etcdpy_proxy_shared_cut_total",
        "Clients' watches that were cut since events may be missing.",
        _shared(lambda _, f: f.shared_aborted_count),
    ),
    limit_reached(_reached),
    *PROCESS,
)
