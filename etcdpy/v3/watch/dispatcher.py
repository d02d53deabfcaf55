"""Teller: takes news from the keys to whoever watches, and leads on those who are behind.

One write can be news to ten thousand clients, and to tell them all takes a tenth of a second.  Few
are told at once, many in slices; what they hear alike is put together once, and what comes for
them meanwhile is told in one message.  News that wait are bounded: beyond that a watcher goes back
to the history, from which it hears many revisions at once.
"""

import logging
from collections import deque
from collections.abc import Callable
from time import perf_counter_ns
from typing import Final, Protocol

from etcdpy.base.grpc_codes import Code
from etcdpy.http.grpc.methods import RpcError
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.mvcc.watch.events import EventBatch, event_revision
from etcdpy.mvcc.watch.groups import Watcher, WatcherGroup
from etcdpy.pb.interval import KeyInterval
from etcdpy.v3.scheduler import Scheduler

log = logging.getLogger("etcdpy.etcdserver")

#: So many watchers are told between two looks at the clock.
WATCHERS_PER_SLICE: Final = 16
#: So many tellings may wait, one for each watcher and revision: a second's work.
WAITING_MAX: Final = 100_000
#: So much of several revisions is told in one message: more would cost more than a write.
JOINED_BYTES_MAX: Final = 4 * 1024
#: History is read on only while fewer news than these wait.
QUEUED_BATCHES_MAX: Final = 100


class Delivery:
    """News on their way: `notified_count` of the watchers have had their turn."""

    __slots__ = ("_body", "batch", "is_history", "notified_count", "size_bytes")

    def __init__(self, batch: EventBatch, *, is_history: bool) -> None:
        self.batch = batch
        self.is_history = is_history
        self.size_bytes = sum(map(len, batch.events))
        self.notified_count = 0
        self._body = b""

    @property
    def body(self) -> bytes:
        """All events in one piece, for a small notice."""
        if not self._body:
            self._body = b"".join(self.batch.events)
        return self._body

    def after(self, count: int) -> "Delivery":
        """Return the rest behind `count` events, which must end a revision."""
        events = self.batch.events[count:]
        rest = WatcherGroup(KeyInterval(b"\0"), 0, event_revision(events[0]))
        rest.events, rest.next = events, self.batch.until
        return Delivery(EventBatch(rest, self.batch.revision), is_history=self.is_history)

    def try_merge(self, later: "Delivery") -> bool:
        """Tell the next news with these, if the same crowd still waits for both; return whether."""
        batch, size_bytes = self.batch, self.size_bytes + later.size_bytes
        if (
            self.notified_count
            or len(batch.watchers) <= WATCHERS_PER_SLICE
            or size_bytes > JOINED_BYTES_MAX
            or later.batch.compacted
            or later.batch.watchers != batch.watchers
        ):
            return False
        batch.events += later.batch.events
        batch.revision = later.batch.revision
        batch.until = later.batch.until
        self.size_bytes = size_bytes
        return True


class Listener(Protocol):
    """The owner of a watcher; `watcher` is another one, or none, once it does not want its news."""

    watcher: Watcher | None

    def on_events(self, delivery: Delivery) -> None:
        """Take news."""

    def fall_behind(self, batch: EventBatch) -> None:
        """Hear these news, and those after them, from the history."""

    def fail_with_error(self, error: Exception) -> None:
        """End, since what was to be told can't be."""


class Dispatcher:
    """The way from the keys of one member to its watchers."""

    def __init__(self, keys: KVStateMachine, scheduler: Scheduler) -> None:
        """`scheduler` are for this alone: who asks for a million keys does not delay an event."""
        self._keys = keys
        self.scheduler = scheduler
        self._queue: deque[Delivery | Callable[[], None]] = deque()
        self._metrics = keys.metrics
        self._is_scheduled = False
        keys.wake_watchers = self.wake

    def watch(self, watcher: Watcher) -> None:
        """Have a watcher hear of everything from its `since` on."""
        self._keys.hub.watch(watcher, self._keys.store)
        self.wake()

    def leave(self, watcher: Watcher) -> None:
        """Have it hear nothing any more; its owner does not have it as its `watcher` now."""
        self._keys.hub.leave(watcher)

    def after_delivery(self, action: Callable[[], None]) -> None:
        """Do something once everybody has been told all that has happened until now.

        `action` handles its own errors.
        """
        if self._queue:
            self._queue.append(action)
        else:
            action()

    def wake(self) -> None:
        """Pass on what there is to tell, now or as soon as there is time."""
        self._take_batches(is_history=False)
        if not self._is_scheduled and (self._queue or self._keys.hub.has_unsynced):
            self._is_scheduled = True
            self.scheduler.add(self)

    def step(self) -> bool:
        """Do a slice, and tell whether there is more."""
        hub = self._keys.hub
        self._dispatch_some()
        if hub.has_unsynced and self._may_read_history():
            self._catch_up()
        self._is_scheduled = bool(self._queue) or hub.has_unsynced
        return self._is_scheduled

    def _may_read_history(self) -> bool:
        """Return whether to read more history.

        Not while history is being sent: its watchers may block, and would drop what was read ahead.
        """
        if not self._queue:
            return True
        first = self._queue[0]
        return len(self._queue) < QUEUED_BATCHES_MAX and not (
            isinstance(first, Delivery) and first.is_history
        )

    def _catch_up(self) -> None:
        """Read a slice of history; if that fails, end the streams that would miss events."""
        hub = self._keys.hub
        try:
            hub.catch_up(self._keys.store)
        except Exception as error:  # a boundary: all other watches of the member go on
            log.exception("failed to read the history; ending the watch streams that need it")
            # Clients retry on this code, from the last revision that they have received.
            failure = RpcError(Code.UNAVAILABLE, f"etcdserver: failed to read the history: {error}")
            for watcher in hub.abandon_catch_up():
                listener: Listener = watcher.owner  # type: ignore[assignment]
                listener.fail_with_error(failure)
        self._take_batches(is_history=True)

    def _take_batches(self, *, is_history: bool) -> None:
        for batch in self._keys.hub.take_batches():
            delivery = Delivery(batch, is_history=is_history)
            last = self._queue[-1] if self._queue else None
            if not isinstance(last, Delivery) or not last.try_merge(delivery):
                self._queue.append(delivery)
                self._metrics.waiting_count += len(batch.watchers)

    def _dispatch_some(self) -> None:
        """Tell the next watchers, and do what was to wait for those before them."""
        queue, left = self._queue, WATCHERS_PER_SLICE
        while queue and left > 0:
            first = queue[0]
            if not isinstance(first, Delivery):
                queue.popleft()
                first()
                continue
            watchers = first.batch.watchers[first.notified_count : first.notified_count + left]
            first.notified_count += len(watchers)
            left -= len(watchers)
            if first.notified_count == len(first.batch.watchers):
                queue.popleft()
            began_ns = perf_counter_ns()
            for watcher in watchers:
                self._notify(first, watcher)
            took_ns = perf_counter_ns() - began_ns
            self._metrics.observe_sends(took_ns, len(watchers), len(first.batch.events))

    def _notify(self, delivery: Delivery, watcher: Watcher) -> None:
        self._metrics.waiting_count -= 1
        listener: Listener = watcher.owner  # type: ignore[assignment]
        if listener.watcher is not watcher:
            return
        try:
            # The last ones are told, so that it comes to an end.
            if self._metrics.waiting_count >= WAITING_MAX:
                listener.fall_behind(delivery.batch)
            else:
                listener.on_events(delivery)
        except Exception as error:  # an edge: others are to be told as well
            listener.fail_with_error(error)
