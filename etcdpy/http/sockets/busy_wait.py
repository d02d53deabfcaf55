"""Busy-waits briefly for a client's next request when it is likely to arrive at once.

For a single client that sends requests sequentially, half of the latency is the time that this
process and its CPU need to wake up. Go's scheduler also spins before it sleeps. So after writing a
single response, the event loop keeps polling its sockets for a moment. Each time that nothing
arrives, polling is tried half as often, until it succeeds again. One client gets 25,000 Range
responses per second this way, and 20,300 with a `POLL_S` of 0 (compiled build, alternating runs,
medians of 7).
"""

import asyncio
from collections.abc import Callable
from time import perf_counter

from etcdpy.base.idle_time import IdleTime

# Longer than a client on the same machine needs to wake up and send its next request.
POLL_S = 0.000_1
# After n misses in a row, only one in 2 ** n responses is followed by polling. This limits n.
MISSES_MAX = 10


class BusyWait:
    """Keeps the event loop polling for a moment. Connections increment `arrivals` on each read."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        idle_time: IdleTime,
        clock: Callable[[], float] = perf_counter,
    ) -> None:
        """The time spent polling is added to `idle_time`."""
        self._loop = loop
        self._idle_time = idle_time
        self._clock = clock
        self.arrivals = 0
        self._is_polling = False
        self._arrivals_before = 0
        self._began_s = 0.0
        self._misses = 0  # in a row
        self._skipped = 0

    @property
    def is_first_read_after_poll(self) -> bool:
        """Whether the current read is the first one since polling started."""
        return self._is_polling and self.arrivals == self._arrivals_before + 1

    def begin(self) -> None:
        """Start polling, unless recent polls have missed or a disk flush is in progress."""
        if self._idle_time.is_flushing or not self._idle_time.may_spin:
            return
        self._skipped += 1
        if self._skipped >> self._misses == 0:
            return
        self._skipped = 0
        self._is_polling = True
        self._arrivals_before = self.arrivals
        self._began_s = self._clock()
        self._loop.call_soon(self._poll)

    def _poll(self) -> None:
        polled_s = self._clock() - self._began_s
        has_arrived = self.arrivals != self._arrivals_before
        if not has_arrived and polled_s < POLL_S:
            self._loop.call_soon(self._poll)
            return
        self._is_polling = False
        self._misses = 0 if has_arrived else min(self._misses + 1, MISSES_MAX)
        self._idle_time.total_s += polled_s
