"""Frees the index of a store that a snapshot has made obsolete, in short steps.

Dropping the last reference to ten million keys would block the event loop for about a second.
Reads in progress may still use the store, so it cannot be taken apart. Instead, its parts get a
second reference here, and are dropped a few at a time once the store itself is gone.
"""

import weakref
from collections import deque
from collections.abc import Callable
from typing import Final, NamedTuple

from etcdpy.base.errors import FatalError
from etcdpy.base.loops import sleep
from etcdpy.mvcc.store import Store
from etcdpy.server.engine.jobs import Job

#: A part has up to 128 keys, so a step takes less than a millisecond.
PARTS_PER_STEP: Final = 64
_PAUSE_S: Final = 0.001


class _Marker:
    """Lives as long as its store. A compiled store cannot be referenced weakly."""


class _Remains(NamedTuple):
    marker: weakref.ref[_Marker]
    parts: list[object]


class Disposal:
    """The stores that are waiting to be freed."""

    def __init__(self, fail: Callable[[FatalError], None]) -> None:
        self.job = Job("store disposal", self._free, fail)
        self._waiting: deque[_Remains] = deque()

    def add(self, store: Store) -> None:
        """Take over the freeing of a store that will not change again. Any thread may call this."""
        store.marker = marker = _Marker()
        parts = [*store.live.parts(), *store.tombstones.parts(), *store.leases]
        if parts:
            self._waiting.append(_Remains(weakref.ref(marker), parts))

    def check(self) -> None:
        """Start freeing, if a store is waiting."""
        if self._waiting:
            self.job.start()

    async def _free(self) -> None:
        for _ in range(len(self._waiting)):
            remains = self._waiting.popleft()
            if remains.marker() is not None:
                self._waiting.append(remains)
                continue
            while remains.parts and not self.job.is_stopped:
                del remains.parts[-PARTS_PER_STEP:]
                await sleep(_PAUSE_S)
