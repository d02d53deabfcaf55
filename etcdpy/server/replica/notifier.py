"""Wake the owners of the v2 watchers that have new events.

One write can concern 10,000 clients, and writing to that many sockets takes 0.1 s. A small group is
woken at once, even while a large one waits. A large group is woken in time slices of a millisecond,
and later events join those that wait. A watcher whose buffer is filling up is woken at once, so
that none can overflow while its client is reading.
"""

import time
from collections import deque
from typing import Final

from etcdpy.base.loops import running_loop
from etcdpy.tree.watch import PENDING_MAX, Watcher, WatchHub

#: The largest group that is woken at once (about a millisecond), and the number of owners woken
#: between clock checks in a larger group.
INLINE_WAKE_MAX: Final = 100
OWNERS_PER_CLOCK_CHECK = 8
#: How long one time slice may block the event loop.
SLICE_S = 0.001


class Notifier:
    """Wakes the owners of one tree's watchers."""

    def __init__(self, hub: WatchHub) -> None:
        self._hub = hub
        self._late: deque[Watcher] = deque()  # the watchers that wait for a time slice

    def notify(self) -> None:
        """Wake the owners of the watchers that received events from the last command."""
        ready = self._hub.take_ready()
        if len(ready) <= INLINE_WAKE_MAX:
            for watcher in ready:
                _wake(watcher)
            return
        if not self._late:
            running_loop().call_soon(self._wake_slice)
        for watcher in ready:
            if not watcher.is_late:
                watcher.is_late = True
                self._late.append(watcher)
            if watcher.pending_count >= PENDING_MAX:
                _wake(watcher)

    def _wake_slice(self) -> None:
        """Wake as many owners as fit in one time slice."""
        late = self._late
        due_s = time.perf_counter() + SLICE_S
        while late:
            for _ in range(min(OWNERS_PER_CLOCK_CHECK, len(late))):
                watcher = late.popleft()
                watcher.is_late = False
                _wake(watcher)
            if time.perf_counter() >= due_s:
                break
        if late:
            running_loop().call_soon(self._wake_slice)


def _wake(watcher: Watcher) -> None:
    if watcher.owner is not None:
        watcher.owner.wake()
