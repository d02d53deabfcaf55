"""Sends progress notifications after a compaction and before a shutdown.

A client resumes a watch after the last revision that it was told. If that revision has been
compacted, it must reload everything, even if none of its keys has changed. So each synced watch
with `progress_notify` is told the current revision at these two occasions.

A round visits the streams in short steps. It sets aside a stream whose client is not reading, and
continues with it when the client does, so notifications do not pile up.
"""

from collections import deque
from functools import partial
from typing import Final

from etcdpy.base.loop_protocol import Loop, Timer
from etcdpy.base.loops import sleep
from etcdpy.http.grpc.calls import Call
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.mvcc.watch.groups import Watcher
from etcdpy.server.v3.watch.blocked import WAITING_BYTES_MAX
from etcdpy.server.v3.watch.dispatcher import WATCHERS_PER_SLICE, Dispatcher
from etcdpy.server.v3.watch.lanes import Lane
from etcdpy.server.v3.watch.subscription import Subscription

#: Rounds start at least this far apart per watch, which is several times the cost of a
#: notification. Compactions in between share the next round.
PAUSE_PER_WATCH_S: Final = 0.0002
#: How long a shutdown waits for its round, and the interval between its checks.
SHUTDOWN_S: Final = 1.0
_POLL_S: Final = 0.005


class Audience:
    """A stream in which some watch has asked for progress notifications."""

    __slots__ = ("call", "is_outdated", "is_queued", "lane", "subscriptions", "unvisited")

    def __init__(self, call: Call, lane: Lane, subscriptions: dict[int, Subscription]) -> None:
        self.call = call
        self.lane = lane
        self.subscriptions = subscriptions
        self.unvisited: list[Subscription] = []
        self.is_outdated = False  # all watches need another visit, after those in `unvisited`
        self.is_queued = False

    @property
    def has_work(self) -> bool:
        """Whether a watch needs a visit, and the client is reading."""
        if self.call.is_over or self.call.waiting_bytes > WAITING_BYTES_MAX:
            return False
        return self.is_outdated or bool(self.unvisited)

    def take_synced(self) -> list[tuple[Subscription, Watcher | None]]:
        """Visit the next few watches, and return those to notify, each with its watcher."""
        if not self.unvisited:
            self.unvisited = list(reversed(self.subscriptions.values()))
            self.is_outdated = False
        count = min(WATCHERS_PER_SLICE, len(self.unvisited))
        visited = [self.unvisited.pop() for _ in range(count)]
        return [
            (subscription, subscription.watcher)
            for subscription in visited
            if subscription.wants_progress and subscription.is_current
        ]


class Announcer:
    """Runs the rounds of one member."""

    def __init__(self, kv_machine: KVStateMachine, dispatcher: Dispatcher, loop: Loop) -> None:
        self._kv_machine = kv_machine
        self._dispatcher = dispatcher
        self._loop = loop
        self._audiences: dict[Audience, None] = {}
        self._queue: deque[Audience] = deque()
        self._is_scheduled = False
        self._unsent_count = 0  # slices of notifications that wait behind queued events
        self._next_round_s = 0.0
        self._timer: Timer | None = None  # runs while a round is due
        kv_machine.on_compacted = self._on_compacted

    def add(self, call: Call, lane: Lane, subscriptions: dict[int, Subscription]) -> Audience:
        """Include a stream in all later rounds. The stream keeps `subscriptions` up to date."""
        audience = Audience(call, lane, subscriptions)
        self._audiences[audience] = None
        return audience

    def remove(self, audience: Audience) -> None:
        """Forget a stream that has ended."""
        del self._audiences[audience]

    def resume(self, audience: Audience) -> None:
        """Continue with a stream whose client has caught up."""
        self._enqueue(audience)
        self._schedule()

    async def announce_last(self) -> None:
        """Run a round now, and wait until it is sent to the clients that are reading."""
        if not self._audiences:
            return
        self._begin_round()
        deadline_s = self._loop.time() + SHUTDOWN_S
        is_busy = True
        while is_busy and self._loop.time() < deadline_s:
            is_busy = self._is_scheduled or self._unsent_count > 0
            # Sleep after the last check too, so that the gateway can pass the notifications on.
            await sleep(_POLL_S)

    def step(self) -> bool:
        """Visit a few watches of one stream, and return whether more remain."""
        audience = self._queue.popleft()
        audience.is_queued = False
        if audience.has_work:
            if synced := audience.take_synced():
                self._unsent_count += 1
                revision = self._kv_machine.store.revision
                send = partial(self._send, synced, revision)
                self._dispatcher.after_delivery(audience.lane, send)
            self._enqueue(audience)
        self._is_scheduled = bool(self._queue)
        return self._is_scheduled

    def _send(self, synced: list[tuple[Subscription, Watcher | None]], revision: int) -> None:
        self._unsent_count -= 1
        for subscription, watcher in synced:
            try:
                # A watch that has a new watcher was blocked meanwhile, and may still lack events.
                if subscription.watcher is watcher and subscription.may_report(revision):
                    subscription.send(revision)
            except Exception as error:  # an error must not affect the dispatcher's other streams
                subscription.fail_with_error(error)

    def _on_compacted(self) -> None:
        if self._timer is None and self._audiences:
            pause_s = max(0.0, self._next_round_s - self._loop.time())
            self._timer = self._loop.call_later(pause_s, self._on_timer)

    def _on_timer(self) -> None:
        self._timer = None
        self._begin_round()

    def _begin_round(self) -> None:
        watch_count = 0
        for audience in self._audiences:
            watch_count += len(audience.subscriptions)
            audience.is_outdated = True
            self._enqueue(audience)
        self._next_round_s = self._loop.time() + watch_count * PAUSE_PER_WATCH_S
        self._schedule()

    def _enqueue(self, audience: Audience) -> None:
        if not audience.is_queued and audience.has_work:
            audience.is_queued = True
            self._queue.append(audience)

    def _schedule(self) -> None:
        if self._queue and not self._is_scheduled:
            self._is_scheduled = True
            self._dispatcher.scheduler.add(self)
