"""Decides whether the writer thread syncs the log sooner than the kernel's worker.

The kernel's asynchronous sync is normally the faster way. But its worker is bound to one CPU, and
if another process keeps that CPU busy, the worker waits for a whole time slice. A sync of 0.1 ms
then takes 4 ms, and one client gets 2.6 times as many writes done through the thread. A slow disk
looks the same from here, so the thread is tried, and kept only while it is twice as fast.

This module reads no clock. The caller measures each write.
"""

from typing import Final

#: A kernel sync that takes this long may have waited for a CPU.
SLOW_S = 0.001
#: The thread gets at most this many writes in a row. If it proves too slow, the kernel gets this
#: many before the thread is tried again.
TURN_WRITES: Final = 64


class SyncChoice:
    """Compares the durations of log writes, as the event loop sees them."""

    __slots__ = ("_kernel_count", "_kernel_s", "_last_s", "_lead_s", "thread_count")

    def __init__(self) -> None:
        self.thread_count = 0  # the writes that are left in the thread's turn
        self._kernel_count = 0  # the writes that are left before the thread may be tried again
        self._last_s = 0.0
        self._kernel_s = 0.0  # the shorter of its last two syncs, so that one outlier is ignored
        # The thread's credit. Each write earns half of the kernel's time, and costs its own.
        self._lead_s = 0.0

    def note_kernel_sync(self, took_s: float) -> bool:
        """Record a sync by the kernel, and return whether the thread deserves a turn."""
        self._kernel_s = min(took_s, self._last_s)
        self._last_s = took_s
        self._kernel_count -= 1
        return self._kernel_s >= SLOW_S and self._kernel_count <= 0

    def begin_turn(self) -> None:
        """Give the next writes to the thread."""
        self.thread_count = TURN_WRITES
        self._lead_s = self._kernel_s  # so that one slow write does not end the turn at once

    def note_thread_write(self, took_s: float) -> None:
        """Record a write during the thread's turn."""
        self.thread_count -= 1
        self._lead_s += self._kernel_s / 2 - took_s
        if self._lead_s < 0:
            self.thread_count = 0
            self._kernel_count = TURN_WRITES
