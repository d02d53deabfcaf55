"""Several revisions in one response: the same events in the same order, within the size limit."""

from collections import defaultdict
from random import Random

import pytest

from etcdpy.base.levels import V3_ENGINE
from etcdpy.base.machine import UNFINISHED, EntryPosition
from etcdpy.mvcc import command
from etcdpy.mvcc.command import Command
from etcdpy.mvcc.watch.synced import MERGED_BYTES_MAX
from etcdpy.pb.requests import DeleteRangeRequest, PutRequest
from etcdpy.server.v3.watch.dispatcher import CROWD_MIN, PAUSE_MAX_S
from tests.server.v3.backend import SmallBackend
from tests.server.v3.caller import Caller
from tests.server.v3.watch.streams import Watching, compact, put, send_creates


def apply(backend: SmallBackend, change: Command) -> None:
    """Apply a command without notifying the watchers, as within a batch of entries."""
    while backend.kv_machine.apply(change, EntryPosition(1, 1, V3_ENGINE)) is UNFINISHED:
        pass


def random_change(random: Random) -> Command:
    key = random.choice([b"a", b"b", b"c"])
    if random.random() < 0.2:
        return Command(command.DELETE_RANGE, DeleteRangeRequest(key, random.choice([b"", b"d"])))
    return Command(command.PUT, PutRequest(key, b"v" * random.choice([0, 100, 600, 20_000])))


def events_by_watch(seed: int, *, is_batched: bool) -> dict[int, list[bytes]]:
    """Make random changes and create random watches; return the events of each watch."""
    random = Random(seed)
    backend = SmallBackend()
    stream = Watching(Caller(backend))
    for _ in range(12):
        stream.create(
            random.choice([b"a", b"b"]),
            range_end=random.choice([b"", b"d"]),
            prev_kv=random.random() < 0.5,
            filters=random.choice([[], [], [0], [1]]),
            fragment=random.random() < 0.3,
            start_revision=random.choice([0, backend.kv_machine.store.revision + 3]),
        )
        for _ in range(random.randrange(1, 8)):
            apply(backend, random_change(random))
            if not is_batched:
                backend.kv_machine.notify_watchers()
        backend.kv_machine.notify_watchers()
    found = defaultdict(list)
    for response in stream.receive():
        for event in response.events:
            assert event.kv.mod_revision <= response.header.revision
            found[response.watch_id].append(event.SerializeToString())
    return found


@pytest.mark.parametrize("seed", range(8))
def test_batches_deliver_the_same_events_as_single_entries(seed: int) -> None:
    assert events_by_watch(seed, is_batched=True) == events_by_watch(seed, is_batched=False)


def test_a_batch_is_split_between_revisions_at_the_size_limit() -> None:
    backend = SmallBackend()
    stream = Watching(Caller(backend))
    stream.create()
    stream.receive()
    for _ in range(5):
        apply(backend, Command(command.PUT, PutRequest(b"a", b"v" * (MERGED_BYTES_MAX // 3))))
    backend.kv_machine.notify_watchers()
    assert [(each.header.revision, len(each.events)) for each in stream.receive()] == [
        (3, 2),
        (5, 2),
        (6, 1),
    ]


def test_a_new_watch_and_a_progress_request_in_the_middle_of_a_batch() -> None:
    backend = SmallBackend()
    stream = Watching(Caller(backend))
    change = Command(command.PUT, PutRequest(b"a", b""))
    stream.create()
    apply(backend, change)
    stream.create()
    apply(backend, change)
    stream.request_progress()
    assert stream.receive_revisions() == [(0, []), (1, []), (0, [2]), (0, [3]), (1, [3]), (-1, [])]


def paused_group() -> tuple[SmallBackend, Watching]:
    """Return a stream of many watches that have received revision 2, while revision 3 waits."""
    backend = SmallBackend()
    stream = Watching(Caller(backend))
    send_creates(stream, [{"key": b"a"}] * CROWD_MIN + [{"key": b"b"}])
    stream.receive()
    put(backend, b"a", b"a")
    assert stream.receive_revisions() == [(id_, [2]) for id_ in range(CROWD_MIN)]
    return backend, stream


def test_a_lagging_watcher_group_pauses_to_collect_events() -> None:
    backend, stream = paused_group()
    put(backend, b"a")
    stream.caller.pass_time(PAUSE_MAX_S)
    assert stream.receive_revisions() == [(id_, [3, 4]) for id_ in range(CROWD_MIN)]
    put(backend, b"a")
    assert len(stream.receive_revisions()) == CROWD_MIN


def test_no_other_watch_and_no_progress_request_waits_for_a_pause() -> None:
    backend, stream = paused_group()
    put(backend, b"b")
    assert stream.receive_revisions()[-2:] == [(CROWD_MIN - 1, [3]), (CROWD_MIN, [4])]
    _, stream = paused_group()
    stream.request_progress()
    assert stream.receive_revisions()[-2:] == [(CROWD_MIN - 1, [3]), (-1, [])]


def test_events_behind_a_large_response_are_buffered_without_reading_the_history() -> None:
    backend = SmallBackend()
    caller = Caller(backend)
    stream = Watching(caller)
    stream.create()
    stream.receive()
    caller.is_reading = False
    put(backend, *[b"a"] * 15, value=b"v" * 100_000)
    (call,) = caller.server._sender.calls.values()
    assert backend.kv_machine.metrics.blocked_count == 1
    assert call.waiting_bytes < 2 * 100_000
    compact(backend, 16)
    caller.is_reading = True
    stream.open_window(10_000_000)
    assert [revision for _, each in stream.receive_revisions() for revision in each] == list(
        range(2, 17)
    )
