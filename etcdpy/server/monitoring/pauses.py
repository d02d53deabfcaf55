"""Measures event loop lag and garbage collection pauses.

All of a member's work runs on one event loop. While the loop is blocked, the member sends no
heartbeats, responds to no requests and updates no other metrics.
"""

import asyncio
import gc
import logging
import time
from collections.abc import Callable

from etcdpy.base.go.durations import NS_PER_S, format_duration
from etcdpy.base.histograms import Buckets, Histogram
from etcdpy.base.loops import running_loop

log = logging.getLogger("etcdpy.etcdserver")

#: Histogram buckets for event loop lag and garbage collection pauses: 1 ms to 16 s.
PAUSE_BUCKETS = Buckets(0.001, 15)


class LoopMonitor:
    """Samples the event loop's lag once per heartbeat interval.

    A lag of more than two intervals counts as a stall, because a leader's followers have then
    missed a heartbeat.
    """

    def __init__(self) -> None:
        self.lags = Histogram.of_durations(PAUSE_BUCKETS)
        self.stalls_count = 0
        self._interval_s = 0.0
        self._timer: asyncio.TimerHandle | None = None

    def start(self, interval_s: float, on_sample: Callable[[], None]) -> None:
        """Start sampling on the running loop. `on_sample` is called after each sample."""
        self._interval_s = interval_s
        self._schedule(on_sample)

    def stop(self) -> None:
        """Stop sampling."""
        if self._timer is not None:
            self._timer.cancel()

    def record_lag(self, lag_ns: int) -> None:
        """Record one lag sample, and log a warning if it is a stall."""
        self.lags.observe(lag_ns)
        limit_ns = int(2 * self._interval_s * NS_PER_S)
        if lag_ns > limit_ns:
            self.stalls_count += 1
            log.warning(
                "the event loop stood still for %s, expected less than %s",
                format_duration(lag_ns),
                format_duration(limit_ns),
            )

    def _schedule(self, on_sample: Callable[[], None]) -> None:
        # Do not use the loop's clock: uvloop's has 1 ms resolution and is cached per iteration.
        due_ns = time.monotonic_ns() + int(self._interval_s * NS_PER_S)
        loop = running_loop()
        self._timer = loop.call_later(self._interval_s, self._sample, due_ns, on_sample)

    def _sample(self, due_ns: int, on_sample: Callable[[], None]) -> None:
        self.record_lag(time.monotonic_ns() - due_ns)
        on_sample()
        self._schedule(on_sample)


class GcMonitor:
    """Measures each run of Python's cyclic garbage collector, in any thread."""

    def __init__(self) -> None:
        self.pauses = Histogram.of_durations(PAUSE_BUCKETS)
        self._began_ns = 0

    def start(self) -> None:
        """Start measuring."""
        gc.callbacks.append(self._on_gc_phase)

    def stop(self) -> None:
        """Stop measuring. Does nothing if `start` was never called."""
        if self._on_gc_phase in gc.callbacks:
            gc.callbacks.remove(self._on_gc_phase)

    def _on_gc_phase(self, phase: str, info: dict[str, int]) -> None:
        if phase == "start":
            self._began_ns = time.perf_counter_ns()
        else:
            self.pauses.observe(time.perf_counter_ns() - self._began_ns)
