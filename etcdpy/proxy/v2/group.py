"""The lifecycle of a shared watch: admitting clients, following a member and failing over.

A streaming watch delivers new events. Past events are fetched one at a time (`_Fill`), either for a
client with an earlier `waitIndex`, or to close the gap after failing over to another member. A
stream with a `waitIndex` cannot do this, because etcd sends one past event and then nothing more.
Source: spec/v2/watch.md section 3.
"""

import asyncio
import logging
from collections.abc import Callable, Coroutine
from typing import Any

from etcdpy.proxy.v2.client_watch import ClientWatch
from etcdpy.proxy.v2.failover import NO_ENDPOINTS, Members, NoResponseError
from etcdpy.proxy.v2.sharing import SharedWatch
from etcdpy.proxy.v2.upstream_watch import Admission, WatchKey, WatchRejectedError, open_watch

log = logging.getLogger("etcdpy.proxy.httpproxy")

#: How long a member's authorization of these credentials is reused.
ADMISSION_S = 1.0
#: Minimum interval between admission requests to a member, however fast watches arrive.
ADMISSION_INTERVAL_S = 0.01
#: How long a watch without clients stays open, since long-polling clients return after each event.
LINGER_S = 30.0
#: Maximum number of concurrent fetches of past events. Further watches are forwarded individually.
FILLS_MAX = 16


class Group:
    """The clients that watch one key with the same credentials. Ends when idle, or on `end`."""

    def __init__(self, key: WatchKey, members: Members, on_end: Callable[[], object]) -> None:
        self._key = key
        self._members = members
        self._on_end = on_end
        self._newest: SharedWatch | None = None  # receives the events of the stream
        self._admission: Admission | None = None
        self._arrived: list[ClientWatch] = []  # waiting for the next admission request
        self._admitting: list[ClientWatch] = []  # waiting for the admission request in flight
        self._requested_at_s = -ADMISSION_INTERVAL_S
        self._fills: list[_Fill] = []
        self._is_admitting = False
        self._is_ended = False
        self._tasks: set[asyncio.Task[None]] = set()
        self._timer: asyncio.TimerHandle | None = None

    @property
    def watchers_count(self) -> int:
        """The number of clients in this group."""
        newest = len(self._newest) if self._newest is not None else 0
        waiting = len(self._arrived) + len(self._admitting)
        return newest + waiting + sum(fill.watchers_count for fill in self._fills)

    def arrive(self, watch: ClientWatch) -> None:
        """Add a new client watch."""
        self._stop_timer()
        admission, newest = self._admission, self._newest
        is_fresh = admission is not None and self._members.now_s() - admission.at_s <= ADMISSION_S
        is_known = newest is not None and newest.covers(watch.position)
        if watch.position and is_fresh and is_known:
            assert admission is not None
            self._place(watch, admission)
            return
        self._arrived.append(watch)
        if not self._is_admitting:
            self._is_admitting = True
            self._start(self._admit())

    def left(self, watch: ClientWatch) -> None:
        """Remove a client that disconnected before its response ended."""
        if watch in self._arrived:
            self._arrived.remove(watch)
        for fill in self._fills:
            fill.left(watch)
        self.check_idle()

    def check_idle(self) -> None:
        """Start the idle timer if no client is left."""
        if not self.watchers_count and self._timer is None and not self._is_ended:
            loop = asyncio.get_running_loop()
            self._timer = loop.call_later(LINGER_S, self.end)

    def end(self) -> None:
        """End the group and disconnect all its clients."""
        if self._is_ended:
            return
        self._is_ended = True
        self._stop_timer()
        for task in tuple(self._tasks):
            task.cancel()
        self._on_end()
        count = self._newest.abort() if self._newest is not None else 0
        waiting = self._arrived + self._admitting
        self._arrived, self._admitting = [], []
        for fill in self._fills:
            waiting += fill.take_waiting()
            count += fill.history.abort()
        self._members.stats.shared_aborted_count += count
        self._reject_all(waiting, NoResponseError(503, NO_ENDPOINTS))

    # Admission

    async def _admit(self) -> None:
        """Admit waiting clients in batches, each with a member request sent after they arrived."""
        try:
            while self._arrived:
                pause_s = self._requested_at_s + ADMISSION_INTERVAL_S - self._members.now_s()
                if pause_s > 0:
                    await asyncio.sleep(pause_s)
                self._admitting, self._arrived = self._arrived, []
                self._requested_at_s = self._members.now_s()
                await self._admit_batch(self._admitting)
                self._admitting = []
        finally:
            self._is_admitting = False
        if self._newest is None:
            self.end()  # no client was admitted
        self.check_idle()

    async def _admit_batch(self, batch: list[ClientWatch]) -> None:
        is_first = self._newest is None
        request = self._key.outgoing(is_stream=is_first)
        try:
            opened = await open_watch(self._members, request)
        except (NoResponseError, WatchRejectedError) as error:
            self._reject_all(batch, error)
            return
        self._admission = opened
        if is_first:
            self._newest = SharedWatch(opened.index)
            self._start(self._follow(opened))
        else:
            opened.connection.close()
        self._admitting = []
        for watch in batch:
            if not watch.is_gone:
                self._place(watch, opened)

    def _reject_all(
        self, batch: list[ClientWatch], error: NoResponseError | WatchRejectedError
    ) -> None:
        for watch in batch:
            if not watch.is_gone:
                watch.reject(error)

    def _place(self, watch: ClientWatch, admission: Admission) -> None:
        """Subscribe an admitted watch to an event history that covers its position."""
        newest = self._newest
        assert newest is not None
        self._members.stats.handled["GET", 200] += 1
        index = max(admission.index, newest.next - 1)
        if not watch.position:  # start now: at the member's index, or the history's start if later
            index = max(admission.index, newest.low - 1)
            watch.position = index + 1
        if newest.covers(watch.position):
            watch.begin(admission, index)
            newest.join(watch)
            return
        for fill in self._fills:
            if fill.take(watch):
                return
        if len(self._fills) >= FILLS_MAX:
            watch.forward_unshared()
            return
        self._fill(SharedWatch(watch.position - 1)).take(watch)

    # The stream

    async def _follow(self, opened: Admission | None) -> None:
        """Receive the stream's events, and reopen it whenever it ends until that fails."""
        while opened is not None:
            await opened.read_events(self._on_event)
            opened = await self._open_again()
        self.end()

    def _on_event(self, index: int, body: bytes) -> None:
        assert self._newest is not None
        stats = self._members.stats
        stats.shared_events_count += 1
        stats.shared_sent_count += self._newest.add(index, body)
        self.check_idle()

    async def _open_again(self) -> Admission | None:
        """Open a stream that continues the previous one, or return None if the group should end."""
        if not self.watchers_count:
            return None
        try:
            opened = await open_watch(self._members, self._key.outgoing(is_stream=True))
        except (NoResponseError, WatchRejectedError):
            return None
        previous = self._newest
        assert previous is not None
        if opened.index >= previous.next:
            self._newest = SharedWatch(opened.index)
            self._fill(previous)
        return opened

    # Past events

    def _fill(self, older: SharedWatch) -> "_Fill":
        fill = _Fill(older)
        self._fills.append(fill)
        fill.task = self._start(self._run_fill(fill))
        return fill

    async def _run_fill(self, fill: "_Fill") -> None:
        """Fetch past events one at a time until they reach the stream's history."""
        try:
            while await self._fill_once(fill):
                pass
        finally:
            if not self._is_ended:
                self._fills.remove(fill)
                self._members.stats.shared_aborted_count += fill.history.abort()
                self.check_idle()

    async def _fill_once(self, fill: "_Fill") -> bool:
        """Fetch the next past event. Return False if there is nothing more to fetch."""
        older = fill.history
        try:
            request = self._key.outgoing(wait_index=older.next)
            opened = await open_watch(self._members, request)
        except (NoResponseError, WatchRejectedError) as error:
            self._reject_all(fill.take_waiting(), error)
            return False
        fill.open(opened)
        found: list[tuple[int, bytes]] = []
        await opened.read_events(lambda index, body: found.append((index, body)))
        newest = self._newest
        assert newest is not None
        if found and found[0][0] < newest.low:
            self._members.stats.shared_events_count += 1
            self._members.stats.shared_sent_count += older.add(*found[0])
            return fill.watchers_count > 0
        if found:
            newest.absorb(older)
            return False
        return fill.watchers_count > 0  # the connection was lost, so try again

    # Tasks

    def _start(self, work: Coroutine[Any, Any, None]) -> "asyncio.Task[None]":
        task = asyncio.ensure_future(work)
        self._tasks.add(task)
        task.add_done_callback(self._done)
        return task

    def _done(self, task: "asyncio.Task[None]") -> None:
        self._tasks.discard(task)
        if not task.cancelled() and task.exception() is not None:
            log.error("a shared watch has failed", exc_info=task.exception())
            self.end()

    def _stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None


class _Fill:
    """An older history that is being extended until it reaches the start of the newest one."""

    def __init__(self, history: SharedWatch) -> None:
        self.history = history
        self._waiting: list[ClientWatch] = []  # until a member confirms that it has these events
        self._admission: Admission | None = None
        self.task: asyncio.Task[None] | None = None  # fetches the past events

    @property
    def watchers_count(self) -> int:
        """The number of clients that depend on this fill."""
        return len(self.history) + len(self._waiting)

    def take(self, watch: ClientWatch) -> bool:
        """Add a watch if this history covers its position, and return whether it does."""
        if not self.history.covers(watch.position):
            return False
        if self._admission is None:
            self._waiting.append(watch)
        else:
            watch.begin(self._admission, self._admission.index)
            self.history.join(watch)
        return True

    def open(self, admission: Admission) -> None:
        """Start the responses of the waiting clients."""
        self._admission = admission
        for watch in self.take_waiting():
            self.take(watch)

    def take_waiting(self) -> list[ClientWatch]:
        """Remove and return the watches whose responses have not started."""
        waiting, self._waiting = self._waiting, []
        return [watch for watch in waiting if not watch.is_gone]

    def left(self, watch: ClientWatch) -> None:
        """Remove a watch, and stop fetching if it was the last one."""
        if watch in self._waiting:
            self._waiting.remove(watch)
        if not self.watchers_count and self.task is not None:
            self.task.cancel()
