"""Waiting awake for a client's next request, where it is likely to come at once.

Where one client asks, waits and asks again, half of what it waits for is the time that this
process, and its processor, take to wake up.  Go's scheduler looks around before it sleeps too.  So
after a single answer the loop goes on looking at its sockets for a moment; if that was in vain it
is done more and more seldom, until it is worth it again.  One client gets 25,000 Ranges a second
so, and 20,300 with a `POLL_S` of 0 (compiled, by turns, medians of 7).
"""

import asyncio
from collections.abc import Callable
from time import perf_counter

from etcdpy.base.spare_time import SpareTime

# Longer than a client on the same machine takes to wake up and to ask again.
POLL_S = 0.000_1
# After so many looks in vain one in 2 ** so many answers is followed by another.
MISSES_MAX = 10


class BusyWait:
    """Keeps the loop awake for a moment.  `arrivals` is counted up by whoever hears of bytes."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        spare_time: SpareTime,
        clock: Callable[[], float] = perf_counter,
    ) -> None:
        """`spare_time` is told for how long the loop was kept awake."""
        self._loop = loop
        self._spare_time = spare_time
        self._clock = clock
        self.arrivals = 0
        self._is_polling = False
        self._arrivals_before = 0
        self._began_s = 0.0
        self._misses = 0  # in a row
        self._skipped = 0

    @property
    def has_found(self) -> bool:
        """Whether what has just arrived is all that a look has waited for."""
        return self._is_polling and self.arrivals == self._arrivals_before + 1

    def begin(self) -> None:
        """Look for what comes next, unless that has been in vain of late or is in the way."""
        if self._spare_time.is_flushing:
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
        self._spare_time.total_s += polled_s
