"""Figures: what is counted of the calls of one method.

Plain integers, since each call counts; they are read when somebody scrapes.
"""

from time import perf_counter_ns
from typing import Final

from etcdpy.base.histograms import Buckets, Histogram
from etcdpy.http.slow_log import SlowLog

#: The bounds of calls: 5 ms to 10 s.
CALL_BUCKETS: Final = Buckets(0.005, 12)


class CallFigures:
    """Calls that were begun and have ended well, by which code others have failed, how long all of
    them took, and messages of streams and others.
    """

    __slots__ = ("_path", "_slow", "durations", "failed", "finished", "received", "sent", "started")

    def __init__(self, path: bytes = b"", slow: SlowLog | None = None) -> None:
        """`slow` hears of calls that took too long, where that can be."""
        self.started = 0
        self.finished = 0
        self.failed: dict[int, int] = {}
        self.durations = Histogram.of_durations(CALL_BUCKETS)
        self.received = 0
        self.sent = 0
        self._path = path
        self._slow = slow

    def finish(self, began_ns: int) -> None:
        """Count a call that has ended well."""
        self.finished += 1
        took_ns = perf_counter_ns() - began_ns
        self.durations.observe(took_ns)
        slow = self._slow
        if slow is not None and took_ns > slow.limit_ns:
            slow.say(f"method:{self._path.decode()}", took_ns)

    def fail(self, code: int, began_ns: int) -> None:
        """Count a call that has ended with an error."""
        self.failed[code] = self.failed.get(code, 0) + 1
        self.durations.observe(perf_counter_ns() - began_ns)
