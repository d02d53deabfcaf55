"""Metrics and the slow-request log for v2 key requests.

Every key request is recorded here, whatever its connection. That costs two additions and one clock
read, because the start time is already known. As in etcd, watches are not counted.

Source: spec/v2/observability.md section 4 (`etcd_http_…`).
"""

from collections import Counter
from typing import Final

from etcdpy.base.histograms import HTTP_BUCKETS, Histogram
from etcdpy.http.overload.limit_tracking import LimitCounts
from etcdpy.http.overload.slow_log import SlowLog

#: The method label of a quorum read.
QUORUM_GET = "QGET"
METHODS = ("GET", "HEAD", "PUT", "POST", "DELETE", QUORUM_GET)
#: A request that takes longer is logged.
SLOW_NS: Final = 1_000_000_000


class Traffic:
    """The request counters for all listeners of a member.

    The method is the HTTP method, or `QGET` for a quorum read. `failed` is keyed by status and
    method, and `reached` by the limit that was reached.
    """

    def __init__(self) -> None:
        self.received = dict.fromkeys(METHODS, 0)
        self.failed: Counter[tuple[int, str]] = Counter()
        self.reached = LimitCounts()
        self.durations = {method: Histogram.of_durations(HTTP_BUCKETS) for method in METHODS}
        self.recursive_reads_count = 0
        self.watches_count = 0
        self._slow = SlowLog(SLOW_NS)

    def succeeded(self, method: str, path: bytes, took_ns: int) -> None:
        """Record a successful request, and log it if it was slow."""
        self.durations[method].observe(took_ns)
        if took_ns > SLOW_NS and self._slow.is_due():
            self._slow.log(f"method:{method} path:{path.decode('utf-8', 'replace')}", took_ns, {})
