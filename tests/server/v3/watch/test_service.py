"""The Watch service through HTTP/2 frames: the events that clients receive, and slow clients."""

from collections import defaultdict
from itertools import chain, count

import pytest

from etcdpy.mvcc.store import Store
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.server.v3.watch import blocked, dispatcher
from etcdpy.server.v3.watch.service import WatchStream
from tests.server.v3.backend import SmallBackend
from tests.server.v3.caller import Caller
from tests.server.v3.watch.streams import Watching, put

HAS_LEADER = ("hasleader", "true")


def test_many_watches_on_a_stream() -> None:
    backend = SmallBackend()
    stream = Watching(Caller(backend))
    stream.create()
    stream.create(b"b", watch_id=7)
    stream.create(b"a", range_end=b"c")
    created = stream.receive()
    assert [(each.watch_id, each.created, each.header.revision) for each in created] == [
        (0, True, 1),
        (7, True, 1),
        (1, True, 1),
    ]
    put(backend, b"a", b"b", b"c")
    assert sorted(stream.receive_revisions()) == [(0, [2]), (1, [2]), (1, [3]), (7, [3])]
    stream.drop(1)
    stream.drop(1)
    (canceled,) = stream.receive()
    assert (canceled.watch_id, canceled.canceled, canceled.header.revision) == (1, True, 4)
    put(backend, b"a")
    assert stream.receive_revisions() == [(0, [5])]


def test_a_rejected_watch_ends_neither_the_stream_nor_its_other_watches() -> None:
    backend = SmallBackend()
    stream = Watching(Caller(backend))
    stream.create(watch_id=3)
    stream.receive()
    stream.create(watch_id=3)
    stream.create(b"b", range_end=b"a")
    assert [(e.watch_id, e.created, e.canceled, e.cancel_reason) for e in stream.receive()] == [
        (-1, True, True, "mvcc: duplicate watch ID provided on the WatchStream"),
        (-1, True, True, "mvcc: watcher range is empty"),
    ]
    put(backend, b"a")
    assert stream.receive_revisions() == [(3, [2])]


def test_a_malformed_message_ends_the_stream_and_its_watches() -> None:
    backend = SmallBackend()
    stream = Watching(Caller(backend))
    stream.create()
    stream.send(b"\x0a\x05")
    text = "grpc: failed to unmarshal the received message: unexpected EOF"
    assert stream.status == (13, text)
    put(backend, b"a")
    assert not backend.kv_machine.hub.has_batches


def test_a_watch_receives_the_history_and_then_new_events() -> None:
    backend = SmallBackend()
    put(backend, b"a", b"b", b"a")
    stream = Watching(Caller(backend))
    stream.create(start_revision=2)
    stream.create(start_revision=6)
    assert stream.receive_revisions() == [(0, []), (0, [2, 4]), (1, [])]
    put(backend, b"a", b"a")
    assert sorted(stream.receive_revisions()) == [(0, [5]), (0, [6]), (1, [6])]


def test_a_compacted_watch_is_cancelled_once_and_keeps_its_id() -> None:
    backend = SmallBackend()
    put(backend, b"a", b"a", b"a")
    backend.kv_machine.store.compacted = 4
    stream = Watching(Caller(backend))
    stream.create(start_revision=2)
    stream.create(start_revision=4)
    created, ended, *others = stream.receive()
    assert created.created
    assert (ended.canceled, ended.compact_revision, ended.header.revision) == (True, 4, 0)
    assert [len(each.events) for each in others] == [0, 1]
    stream.request_progress()  # no response, because the compacted watch is not synced
    stream.create(watch_id=0)
    assert [each.watch_id for each in stream.receive()] == [2]
    stream.drop(0)
    stream.request_progress()
    assert [(each.watch_id, each.canceled) for each in stream.receive()] == [(0, True), (-1, False)]


@pytest.mark.interpreted
def test_a_client_beyond_the_buffer_has_only_a_position(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(blocked, "HELD_BYTES_MAX", 10_000)
    backend = SmallBackend()
    caller = Caller(backend)
    stream = Watching(caller)
    stream.create()
    stream.create(b"a", prev_kv=True)
    stream.receive()
    caller.is_reading = False
    for _ in range(300):
        put(backend, b"a", value=b"x" * 1_000)
    caller.turn()
    (call,) = caller.server._sender.calls.values()
    assert 0 < call.waiting_bytes < 10_000
    assert backend.kv_machine.hub._synced.is_idle
    caller.is_reading = True
    stream.open_window(10_000_000)
    received: dict[int, list[int]] = {0: [], 1: []}
    responses = stream.receive_revisions()
    for id_, revisions in responses:
        received[id_] += revisions
    assert received == {0: list(range(2, 302)), 1: list(range(2, 302))}
    assert len(responses) < 200  # the delayed events came in one response
    put(backend, b"a")
    assert sorted(stream.receive_revisions()) == [(0, [302]), (1, [302])]


@pytest.mark.interpreted
def test_a_client_that_reads_too_late_gets_a_compaction_error(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(blocked, "HELD_BYTES_MAX", 10_000)
    backend = SmallBackend()
    caller = Caller(backend)
    stream = Watching(caller)
    stream.create()
    caller.is_reading = False
    for _ in range(100):
        put(backend, b"a", value=b"x" * 1_000)
    caller.turn()
    backend.kv_machine.store.compacted = 90
    caller.is_reading = True
    stream.open_window(10_000_000)
    *events, last = stream.receive()
    assert (last.canceled, last.compact_revision) == (True, 90)
    revisions = [e.kv.mod_revision for each in events for e in each.events]
    assert revisions == list(range(2, 2 + len(revisions)))


def test_a_progress_response_follows_all_earlier_events() -> None:
    backend = SmallBackend()
    caller = Caller(backend)
    stream = Watching(caller)
    stream.request_progress()
    assert not stream.receive()  # there is no watch
    stream.create(key=b"other")
    others = Watching(caller)
    for number in range(dispatcher.WATCHERS_PER_SLICE * 3):
        others.create(watch_id=number + 1)
    stream.create()
    stream.receive()
    put(backend, b"a")
    stream.request_progress()
    assert stream.receive_revisions() == [(1, [2]), (-1, [])]


@pytest.mark.interpreted
def test_a_backlog_of_revisions_is_batched_into_fewer_responses(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(dispatcher, "WAITING_MAX", 3)
    backend = SmallBackend()
    caller = Caller(backend)
    streams = [Watching(caller) for _ in range(5)]
    for stream in streams:
        stream.create()
        stream.receive()
    put(backend, *[b"a"] * 50)
    for stream in streams:
        received = [revisions for _, revisions in stream.receive_revisions()]
        assert len(received) < 50
        assert list(chain.from_iterable(received)) == list(range(2, 52))


def test_events_queued_for_a_large_watcher_group_are_sent_in_one_response() -> None:
    backend = SmallBackend()
    crowd = 3 * dispatcher.WATCHERS_PER_SLICE
    stream = Watching(Caller(backend))
    for _ in range(crowd):
        stream.create(b"a")
        stream.create(b"b")
    stream.receive()
    put(backend, *[b"a"] * 4, b"b", b"b", *[b"a"] * 3)
    received = defaultdict(list)
    for response in stream.receive():
        assert response.header.revision == response.events[-1].kv.mod_revision
        received[response.watch_id].append([event.kv.mod_revision for event in response.events])
    assert [received[id_] for id_ in range(2 * crowd)] == [
        [[2], [3, 4, 5, 8, 9, 10]],
        [[6, 7]],
    ] * crowd


def test_periodic_progress_goes_only_to_idle_watches_that_requested_it() -> None:
    backend = SmallBackend()
    backend.times = backend.times._replace(progress_s=10.0)
    caller = Caller(backend)
    timers = caller.timers()
    stream = Watching(caller)
    stream.create(progress_notify=True)
    stream.create(b"b")
    stream.receive()
    caller.loop.pass_time(11.0)
    assert stream.receive_revisions() == [(0, [])]
    put(backend, b"a")
    stream.receive()
    caller.loop.pass_time(11.0)
    assert stream.receive_revisions() == []
    caller.loop.pass_time(11.0)
    assert [(each.watch_id, each.header.revision) for each in stream.receive()] == [(0, 2)]
    stream.cancel()
    assert caller.timers() == timers


def test_large_responses_are_fragmented_only_on_request() -> None:
    backend = SmallBackend()
    size = backend.limits.message_bytes
    store = backend.kv_machine.store
    for key in (b"a1", b"a2", b"a3"):
        store.put(key, b"x" * (size // 2), 0)
    store.commit()
    stream = Watching(Caller(backend))
    stream.create(range_end=b"b", start_revision=2)
    stream.create(range_end=b"b", start_revision=2, fragment=True)
    received = [(e.watch_id, e.fragment, len(e.events)) for e in stream.receive() if e.events]
    assert received == [(0, False, 3), (1, True, 1), (1, True, 1), (1, False, 1)]


def test_losing_the_leader_ends_only_streams_that_require_one() -> None:
    backend = SmallBackend()
    caller = Caller(backend)
    plain = Watching(caller)
    strict = Watching(caller, HAS_LEADER)
    for stream in (plain, strict):
        stream.create()
    backend.raft.leader_id = 0
    caller.loop.pass_time(2.5)
    backend.raft.leader_id = 1  # an election
    caller.loop.pass_time(1.0)
    backend.raft.leader_id = 0
    caller.loop.pass_time(2.5)
    assert strict.number not in caller.ended
    caller.loop.pass_time(1.0)
    assert strict.status == (14, "etcdserver: no leader")
    late = Watching(caller, HAS_LEADER)
    late.create()
    assert late.status == (14, "etcdserver: no leader")
    put(backend, b"a")
    assert plain.receive_revisions() == [(0, []), (0, [2])]


def test_watches_continue_after_a_snapshot_is_installed() -> None:
    """No watch gets an event twice or from before its start. Lost history is reported."""
    backend = SmallBackend()
    put(backend, b"a")
    stream = Watching(Caller(backend))
    stream.create()
    stream.create(start_revision=6)
    stream.receive()
    received = Store()
    for _ in range(5):
        received.put(b"a", b"", 0)
        received.commit()
    backend.kv_machine.replace(received)
    assert stream.receive_revisions() == [(0, [3, 4, 5, 6]), (1, [6])]
    later = Store(10)
    later.compacted = 10
    backend.kv_machine.replace(later)
    assert [(each.canceled, each.compact_revision) for each in stream.receive()] == [(True, 10)] * 2


def test_closing_a_stream_releases_its_resources() -> None:
    backend = SmallBackend()
    caller = Caller(backend)
    for start in (0, 1, 99):
        stream = Watching(caller)
        stream.create(start_revision=start)
        stream.cancel()
    assert backend.kv_machine.hub._synced.is_idle
    assert not backend.kv_machine.hub.has_unsynced


@pytest.mark.parametrize("is_requested", [True, False])
def test_progress_does_not_overtake_history_that_is_read_while_it_waits(is_requested: bool) -> None:
    backend = SmallBackend()
    caller = Caller(backend, count().__next__)  # each slice takes a whole event loop iteration
    stream = Watching(caller)
    others = Watching(caller)
    stream.create(b"b", progress_notify=True)
    for _ in range(12 * dispatcher.WATCHERS_PER_SLICE):
        others.create()
    stream.create(watch_id=9)  # the last of the crowd, for which progress must wait
    stream.receive()
    own = caller.server._sender.calls[stream.number.to_bytes(4, "big")].state
    assert isinstance(own, WatchStream)
    put(backend, b"a")
    create = rpc.WatchCreateRequest(key=b"a", start_revision=2, progress_notify=True)
    own.handle_request(rpc.WatchRequest(create_request=create))
    if is_requested:
        own.handle_request(rpc.WatchRequest(progress_request=rpc.WatchProgressRequest()))
    else:
        own._on_progress_timer()
    progress = (-1 if is_requested else 0, list[int]())
    assert stream.receive_revisions() == [(1, []), (9, [2]), (1, [2]), progress]


def test_an_election_is_not_added_to_an_earlier_time_without_a_leader() -> None:
    backend = SmallBackend()
    caller = Caller(backend)
    for leaderless_s, is_ended in ((3.5, True), (1.5, False)):
        backend.raft.leader_id = 1
        stream = Watching(caller, HAS_LEADER)
        stream.create()
        backend.raft.leader_id = 0
        caller.pass_time(leaderless_s)
        assert (stream.number in caller.ended) == is_ended
