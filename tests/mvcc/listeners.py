"""Watch clients that record their events and compare them with the naive model."""

from dataclasses import dataclass, field
from typing import Any

from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.mvcc.watch.groups import NO_DELETES, NO_PUTS, WITH_PREV_KV, Watcher
from etcdpy.pb import rpc_pb2
from tests.mvcc.model import KV, Model
from tests.mvcc.random_requests import RandomRequests

Received = tuple[KV, KV | None]


def kv_from(message: Any) -> KV:
    return KV(**{name: getattr(message, name) for name in vars(KV(b""))})


@dataclass(eq=False)
class Listener:
    """One watcher, and the events that reached its client."""

    watcher: Watcher
    since: int
    received: list[Received] = field(default_factory=list)
    is_paused: bool = False  # its client has stopped reading for a while
    compacted: int = 0
    last_revision: int = 0  # from the latest response header


class Listeners:
    """All watch clients of one state machine."""

    def __init__(self, keys: KVStateMachine, model: Model, requests: RandomRequests) -> None:
        self.keys = keys
        self.model = model
        self.requests = requests
        self.all: list[Listener] = []

    def step(self) -> None:
        """Take one random action."""
        steps = [
            self.begin,
            self.begin,
            self.end,
            self.resume_paused,
            self.catch_up_once,
            self.catch_up_once,
        ]
        self.requests.random.choice(steps)()

    def begin(self) -> None:
        """Add a watcher that starts at a past, the current or a future revision."""
        requests = self.requests
        interval = requests.interval()
        if interval.is_empty:
            return
        options = requests.random.choice([0, 0, NO_PUTS, NO_DELETES, WITH_PREV_KV, WITH_PREV_KV])
        watcher = Watcher(
            interval, max(0, requests.near() + requests.random.randint(0, 3)), options
        )
        listener = Listener(watcher, watcher.since or self.model.revision + 1)
        watcher.owner = listener
        self.keys.hub.watch(watcher, self.keys.store)
        self.all.append(listener)

    def end(self) -> None:
        """Cancel a random watcher, and check its events."""
        if self.all:
            listener = self.all.pop(self.requests.random.randrange(len(self.all)))
            self.keys.hub.leave(listener.watcher)
            self.check(listener, self.model.revision)

    def catch_up_once(self) -> None:
        """Advance the unsynced watchers by one slice, and deliver the events."""
        self.keys.hub.catch_up(self.keys.store)
        self.deliver()

    def deliver(self) -> None:
        for batch in self.keys.hub.take_batches():
            events = rpc_pb2.WatchResponse.FromString(b"".join(batch.events)).events
            assert bool(events) != bool(batch.compacted)
            for watcher in batch.watchers:
                listener = watcher.owner
                assert isinstance(listener, Listener)
                if listener.is_paused:
                    continue  # the events are sent again when it resumes
                assert not listener.compacted
                if batch.compacted:
                    listener.compacted = batch.compacted
                elif self.requests.with_probability(0.1):
                    self.keys.hub.leave(watcher)
                    watcher.since = batch.since
                    listener.is_paused = True
                else:
                    assert batch.revision >= listener.last_revision
                    listener.last_revision = batch.revision
                    listener.received += [received_from(event) for event in events]

    def resume_paused(self) -> None:
        """Resume the paused clients where they stopped."""
        for listener in self.all:
            if listener.is_paused:
                listener.is_paused = False
                self.keys.hub.watch(listener.watcher, self.keys.store)

    def finish(self) -> None:
        """Deliver all remaining events, and check them."""
        while any(listener.is_paused for listener in self.all) or self.keys.hub.has_unsynced:
            self.resume_paused()
            self.catch_up_once()
        for listener in self.all:
            assert listener.compacted or listener.watcher.is_synced
            self.check(listener, self.model.revision, is_whole=True)

    def check(self, listener: Listener, revision: int, *, is_whole: bool = False) -> None:
        """Compare the received events with the model's: all if `is_whole`, otherwise a prefix."""
        expected = [
            event
            for at in range(max(2, listener.since), revision + 1)
            for event in self.events_at(at, listener.watcher)
        ]
        if not is_whole or listener.compacted:
            expected = expected[: len(listener.received)]
        assert len(listener.received) == len(expected)
        for (kv, prev_kv), (expected_kv, expected_prev_kv) in zip(
            listener.received, expected, strict=True
        ):
            assert kv == expected_kv
            is_compacted = kv.mod_revision - 1 < self.model.compacted
            assert prev_kv == expected_prev_kv or (prev_kv is None and is_compacted)

    def events_at(self, revision: int, watcher: Watcher) -> list[Received]:
        found: list[Received] = []
        for kv in self.model.events[revision]:
            is_put = kv.version > 0
            if kv.key in watcher.interval and not watcher.options & (
                NO_PUTS if is_put else NO_DELETES
            ):
                prev_kv = self.model.states[revision - 1].get(kv.key)
                has_prev_kv = watcher.options & WITH_PREV_KV and kv.version != 1
                found.append((kv, prev_kv if has_prev_kv else None))
        return found


def received_from(event: Any) -> Received:
    assert event.type == (0 if event.kv.version else 1)
    return kv_from(event.kv), kv_from(event.prev_kv) if event.HasField("prev_kv") else None
