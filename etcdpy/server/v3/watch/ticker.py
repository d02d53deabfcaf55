"""`Ticker`: one timer for all streams whose new watches wait to share a pass over the history.

With a timer for each stream, thousands of clients that reconnect would start their watches at as
many different times, and the history would be read again for every few of them.
"""

from typing import Protocol

from etcdpy.base.loop_protocol import Loop, Timer


class Waiter(Protocol):
    """Something that waits for a tick."""

    def on_tick(self) -> bool:
        """Return whether to wait for the next tick too. It must handle its own errors."""


class Ticker:
    """Calls its waiters together. The timer runs only while there are any."""

    def __init__(self, loop: Loop, interval_s: float) -> None:
        self._loop = loop
        self._interval_s = interval_s
        self._timer: Timer | None = None
        # Each waiter maps to whether the next tick calls it. One that was added in the middle of an
        # interval skips that tick.
        self._waiters: dict[Waiter, bool] = {}

    def add(self, waiter: Waiter) -> None:
        """Call `waiter` from the first tick on that is a whole interval away."""
        self._waiters[waiter] = self._timer is None
        if self._timer is None:
            self._timer = self._loop.call_later(self._interval_s, self._tick)

    def remove(self, waiter: Waiter) -> None:
        """Stop calling `waiter`, if it waits."""
        self._waiters.pop(waiter, None)
        if not self._waiters and self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _tick(self) -> None:
        self._timer = self._loop.call_later(self._interval_s, self._tick)
        waiters = self._waiters
        for waiter in list(waiters):
            is_due = waiters.get(waiter)  # None if an earlier waiter has removed it
            if is_due:
                if not waiter.on_tick():
                    self.remove(waiter)
            elif is_due is not None:
                waiters[waiter] = True
