"""Traffic: what is counted of the requests for keys, and which of them took too long.

Every request for keys passes here, on whatever connection it came: it costs two additions and one
look at the clock, since its beginning was looked up anyway.  Watches are not counted, as in etcd.
Source: spec/v2/observability.md section 4 (`etcd_http_…`).
"""

from collections import Counter

from etcdpy.base.histograms import HTTP_BUCKETS, Histogram
from etcdpy.http.limit_tracking import LimitCounts
from etcdpy.http.slow_log import SlowLog

#: What a quorum read is called.
QUORUM_GET = "QGET"
METHODS = ("GET", "HEAD", "PUT", "POST", "DELETE", QUORUM_GET)
#: A request that takes longer is worth a line.
SLOW_NS = 1_000_000_000


class Traffic:
    """The counters of all listeners of a member.

    A method is that of the request, `QGET` for a quorum read.  `failed` is by status and method,
    `reached` by the limit that was reached.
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
        """Count a request that was answered with what it asked for."""
        self.durations[method].observe(took_ns)
        if took_ns > SLOW_NS and self._slow.is_due():
            self._slow.log(f"method:{method} path:{path.decode('utf-8', 'replace')}", took_ns, {})
