"""Runs the `on_lost` callbacks of one client, one at a time and each at most once."""

import logging
import math
from collections import deque
from collections.abc import Callable
from threading import RLock

from etcdpy.client.coordination.lease_state import LeaseState
from etcdpy.client.runtime import Latch, Runtime, wait_for_any

log = logging.getLogger("etcdpy.client")

Callback = Callable[[], object]


class Callbacks:
    """A callback that has become due is run even if the client is closed in the meantime."""

    def __init__(self, runtime: Runtime, mutex: RLock, closed: Latch) -> None:
        """`mutex` is the keeper's, so that closing and a loss have a definite order."""
        self._runtime = runtime
        self._mutex = mutex
        self._closed = closed
        self._waiting: dict[LeaseState, Callback] = {}
        self._due: deque[Callback] = deque()
        self._signal = runtime.signal()
        self._wakes_s = math.inf
        self._worker: object = None  # the thread or task
        self._ended = Latch()
        self._ended.set()

    def add(self, lease: LeaseState, callback: Callback) -> None:
        """Run a callback when a lease is lost."""
        with self._mutex:
            self._start()
            self._waiting[lease] = callback
            if lease.is_lost or lease.expires_s < self._wakes_s:
                self.wake()

    def discard(self, lease: LeaseState) -> None:
        """Forget the callback of a lease, unless the lease is lost already."""
        with self._mutex:
            if not lease.is_lost:
                self._waiting.pop(lease, None)
            if not self._waiting:
                self.wake()

    def submit(self, callback: Callback) -> None:
        """Run a callback that `take_waiting` has returned."""
        with self._mutex:
            self._due.append(callback)
            self._start()
        self.wake()

    def wake(self) -> None:
        """Make the worker check for lost leases, and whether the client is closed."""
        self._signal.set()

    def take_waiting(self) -> dict[LeaseState, Callback]:
        """Remove and return the callbacks of the leases that are not lost."""
        with self._mutex:
            self._collect()
            waiting, self._waiting = self._waiting, {}
        return waiting

    async def join(self, until_s: float) -> None:
        """After closing, wait for the callbacks that are due, unless this is one of them."""
        if self._worker is not self._runtime.current():
            await wait_for_any(self._runtime, (self._ended,), until_s)

    def _start(self) -> None:
        if self._ended.is_set:
            self._ended = Latch()
            self._runtime.start(self._run_until_idle, "etcdpy lease callbacks")

    def _collect(self) -> None:
        """Queue the callbacks of lost leases, and note when to check again."""
        for lease in [lease for lease in list(self._waiting) if lease.is_lost]:
            self._due.append(self._waiting.pop(lease))
        self._wakes_s = min((lease.expires_s for lease in self._waiting), default=math.inf)

    async def _run_until_idle(self) -> None:
        self._worker = self._runtime.current()
        while True:
            self._signal.clear()
            with self._mutex:
                self._collect()
                if not self._due and (self._closed.is_set or not self._waiting):
                    self._ended.set()
                    return
            if not self._due:
                await self._signal.wait(self._wakes_s)
            while self._due:
                try:
                    await self._runtime.invoke(self._due.popleft())
                except Exception:
                    log.exception("an on_lost callback failed")
