"""Watch deliveries take turns. The tests count responses or event loop iterations, not time."""

from itertools import chain, count

import pytest

from etcdpy.mvcc.watch import unsynced
from etcdpy.mvcc.watch.events import event_revision
from etcdpy.mvcc.watch.groups import Watcher
from etcdpy.mvcc.watch.hub import WatchHub
from etcdpy.pb.interval import KeyInterval
from etcdpy.server.v3.watch import dispatcher
from etcdpy.server.v3.watch.blocked import WAITING_BYTES_MAX
from etcdpy.server.v3.watch.dispatcher import WATCHERS_PER_SLICE
from etcdpy.server.v3.watch.lanes import Lane, LaneQueue
from tests.server.v3.backend import SmallBackend
from tests.server.v3.caller import Caller
from tests.server.v3.watch.streams import Watching, put, send_creates

CROWD = 12 * WATCHERS_PER_SLICE


class Scene:
    """A noisy stream and a bystander's stream, which watches `quiet`."""

    def __init__(self, creates: list[dict[str, object]]) -> None:
        self.backend = SmallBackend()
        self.metrics = self.backend.kv_machine.metrics
        self.caller = Caller(self.backend, count().__next__)  # one step for each iteration
        self.noisy, self.bystander = Watching(self.caller), Watching(self.caller)
        send_creates(self.noisy, creates)
        self.bystander.create(b"quiet")
        self.noisy.receive()
        self.bystander.receive()

    def receive_soon(self, iteration_count: int = 3) -> list[tuple[int, list[int]]]:
        """Return what the bystander is sent in a few iterations, while the crowd still waits."""
        for _ in range(iteration_count):
            self.caller.loop.turn()
        assert self.metrics.waiting_count > WATCHERS_PER_SLICE
        held, self.caller.loop.due = self.caller.loop.due, []
        self.caller.server._sender.flush()
        received = self.bystander.receive_revisions()
        self.caller.loop.due += held
        return received

    def noisy_revisions(self) -> dict[int, list[int]]:
        self.caller.pass_time(1.0)
        found: dict[int, list[int]] = {}
        for id_, revisions in self.noisy.receive_revisions():
            found.setdefault(id_, []).extend(revisions)
        return found


def test_an_event_passes_a_crowd() -> None:
    scene = Scene([{"key": b"a"}] * CROWD)
    put(scene.backend, b"a", b"a", b"quiet")
    assert scene.receive_soon() == [(0, [4])]
    assert scene.noisy_revisions() == {id_: [2, 3] for id_ in range(CROWD)}


def test_an_event_passes_many_small_groups_which_keep_their_order() -> None:
    keys = [b"%d" % number for number in range(CROWD)]
    scene = Scene([{"key": key} for key in keys])
    store = scene.backend.kv_machine.store
    for key in keys:
        store.put(key, b"", 0)
        scene.backend.kv_machine.hub.end_revision(store)
        store.commit()
    put(scene.backend, b"quiet")
    assert scene.receive_soon() == [(0, [CROWD + 2])]
    received = chain.from_iterable(each for _, each in scene.noisy.receive_revisions())
    assert list(received) == list(range(2, CROWD + 2))


def test_a_watch_from_the_history_passes_a_crowd_from_the_history() -> None:
    scene = Scene([])
    put(scene.backend, b"old", *[b"a"] * 3, *[b"other"] * 1_000)
    send_creates(scene.noisy, [{"key": b"a", "start_revision": 2}] * 3 * CROWD)
    scene.noisy.receive()
    scene.caller.loop.pass_time(1.0)
    while not scene.metrics.waiting_count:
        assert scene.caller.loop.turn()
    put(scene.backend, b"quiet")
    send_creates(scene.bystander, [{"key": b"quiet", "start_revision": 1_006}])
    scene.caller.send_out()
    assert sorted(scene.receive_soon(20)) == [(0, [1_006]), (1, []), (1, [1_006])]
    assert scene.noisy_revisions() == {id_: [3, 4, 5] for id_ in range(3 * CROWD)}


def test_an_event_waits_for_the_earlier_events_of_its_own_stream() -> None:
    scene = Scene([{"key": b"a"}] * CROWD)
    scene.bystander.create(b"a")
    scene.bystander.receive()
    put(scene.backend, b"a", b"quiet")
    scene.bystander.request_progress()
    assert scene.bystander.receive_revisions() == [(1, [2]), (0, [3]), (-1, [])]


def test_periodic_progress_does_not_pile_up_for_a_client_that_does_not_read() -> None:
    backend = SmallBackend()
    backend.times = backend.times._replace(progress_s=1.0)
    caller = Caller(backend)
    stream = Watching(caller)
    send_creates(stream, [{"key": b"a", "progress_notify": True}] * 50)
    stream.receive()
    caller.is_reading = False
    for _ in range(200):
        caller.pass_time(1.1)
    (call,) = caller.server._sender.calls.values()
    assert 0 < call.waiting_bytes < 2 * WAITING_BYTES_MAX


@pytest.mark.interpreted
def test_a_crowd_that_fills_the_queue_loses_no_event(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dispatcher, "WAITING_MAX", CROWD)
    scene = Scene([{"key": b"a"}] * CROWD)
    put(scene.backend, b"a", b"a", b"quiet", b"a")
    assert scene.noisy_revisions() == {id_: [2, 3, 5] for id_ in range(CROWD)}
    assert scene.bystander.receive_revisions() == [(0, [4])]


@pytest.mark.interpreted
def test_large_queued_events_are_dropped_and_read_again(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dispatcher, "QUEUED_BYTES_MAX", 1_000)
    scene = Scene([{"key": b"a"}] * CROWD)
    put(scene.backend, *[b"a"] * 10, value=bytes(200))
    scene.caller.loop.turn()
    assert scene.backend.kv_machine.hub.has_unsynced
    assert scene.noisy_revisions() == {id_: list(range(2, 12)) for id_ in range(CROWD)}


@pytest.mark.interpreted
def test_the_history_collected_for_all_groups_has_one_limit(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(unsynced, "COLLECTED_BYTES_MAX", 5_000)
    monkeypatch.setattr(unsynced, "PIECE_REVISIONS", 30)
    backend = SmallBackend()
    keys = [b"%d" % number for number in range(20)]
    put(backend, *keys * 10, value=bytes(100))
    hub = WatchHub(slice_keys=1)
    store = backend.kv_machine.store
    received: dict[Watcher, list[int]] = {}
    for number, key in enumerate(keys):
        for since in (2, 150):
            watcher = Watcher(KeyInterval(key), since, owner=(number, since))
            hub.watch(watcher, store)
            received[watcher] = []
    while hub.has_unsynced:
        hub.catch_up(store)
        assert sum(group.size_bytes for group in hub._unsynced._all()) < 2 * 5_500
        for batch in hub.take_batches():
            for watcher in batch.watchers:
                received[watcher] += map(event_revision, batch.events)
    for watcher, revisions in received.items():
        assert isinstance(watcher.owner, tuple)
        number, since = watcher.owner
        assert revisions == [one for one in range(2 + number, 202, 20) if one >= since]


def test_a_client_with_many_streams_gets_one_share_and_alone_counts_as_heavy() -> None:
    queue: LaneQueue[str] = LaneQueue()
    for _ in range(100):
        queue.add("noisy", [Lane("noisy", 1)])
    quiet = Lane("quiet", 2)
    for _ in range(5):
        queue.add("quiet", [quiet])
    waits = [(wait.client, wait.item_count) for wait in queue.list_waits()]
    assert waits == [("noisy", 100), ("quiet", 5)]
    order = []
    for _ in range(12):
        order.append(queue.choose())
        assert queue.is_chosen_heavy() == (order[-1] == "noisy")
        queue.charge(1)
        queue.finish()
    assert order.count("quiet") == 5
    assert not queue.has_items_for(quiet)
