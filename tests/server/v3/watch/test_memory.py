"""Watch clients that do not read use bounded memory, block no other client and lose no event."""

import tracemalloc
from collections import defaultdict
from itertools import count
from random import Random

import pytest

from etcdpy.http.http2 import frames
from etcdpy.http.overload.stalls import CHECK_S, STALL_S
from etcdpy.mvcc.watch import unsynced
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.server.v3.backend import RequestLimits
from etcdpy.server.v3.responses import PIECE_BYTES
from etcdpy.server.v3.watch import blocked
from etcdpy.server.v3.watch import memory as watch_memory
from etcdpy.server.v3.watch.blocked import FAR_REVISIONS
from etcdpy.server.v3.watch.dispatcher import GATHER_S
from etcdpy.server.v3.watch.memory import WatchMemory
from tests.server.v3.backend import SmallBackend
from tests.server.v3.caller import Caller
from tests.server.v3.watch.streams import Watching, check_split, compact, put

pytestmark = pytest.mark.interpreted  # the limits are replaced

KB = 1000
REVISIONS = list(range(2, 22))
BATCH_BYTES = len(REVISIONS) * 40 * KB


def stalled_caller() -> tuple[SmallBackend, Caller, WatchMemory]:
    """Return a member with a batch of history, and a client that opens no stream's window."""
    backend = SmallBackend()
    put(backend, *[b"a"] * len(REVISIONS), value=b"v" * 40 * KB)
    caller = Caller(backend, count().__next__)
    caller.is_reading = False
    caller.h2.increment_flow_control_window(1 << 30)
    return backend, caller, caller.watches.memory


def watch_history(caller: Caller) -> Watching:
    stream = Watching(caller)
    stream.create(start_revision=REVISIONS[0])
    return stream


def read_all(stream: Watching) -> list[int]:
    stream.caller.h2.increment_flow_control_window(10 * BATCH_BYTES, stream.number)
    return [revision for _, revisions in stream.receive_revisions() for revision in revisions]


def test_stalled_streams_share_a_limit_and_miss_nothing(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(watch_memory, "TOTAL_SENDING_BYTES_MAX", 3 * BATCH_BYTES)
    monkeypatch.setattr(watch_memory, "TOTAL_HELD_BYTES_MAX", BATCH_BYTES)
    backend, caller, memory = stalled_caller()
    streams = [watch_history(caller) for _ in range(10)]
    assert memory.sending.size_bytes < 2 * BATCH_BYTES
    assert 0 < memory.held.size_bytes < 2 * BATCH_BYTES
    assert read_all(watch_history(caller)) == REVISIONS  # without any delay
    caller.pass_time(2 * CHECK_S)
    assert memory.held.size_bytes == 0
    assert [read_all(stream) for stream in streams] == [REVISIONS] * 10
    assert (memory.sending.size_bytes, memory.users) == (0, {})
    assert backend.kv_machine.metrics.blocked_count == 0


def test_a_stalled_stream_is_reset_only_when_others_need_its_memory(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(watch_memory, "TOTAL_SENDING_BYTES_MAX", BATCH_BYTES)
    backend, caller, memory = stalled_caller()
    stalled = watch_history(caller)
    small = Watching(caller)
    caller.pass_time(60)
    assert not caller.was_reset
    waiting = watch_history(caller)
    small.create(b"b")
    put(backend, b"b")
    assert small.receive_revisions()[-1] == (0, [REVISIONS[-1] + 1])
    assert read_all(waiting) == []
    caller.pass_time(STALL_S - CHECK_S)
    assert not caller.was_reset
    caller.pass_time(3 * CHECK_S)
    assert memory.resets.count == 1
    assert caller.was_reset == {stalled.number: frames.INTERNAL_ERROR}
    assert read_all(waiting) == REVISIONS
    assert (memory.sending.size_bytes, memory.users, memory.waiting) == (0, {}, {})


def test_an_abandoned_stream_is_reset_although_its_connection_is_read(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(watch_memory, "TOTAL_SENDING_BYTES_MAX", BATCH_BYTES)
    _, caller, _ = stalled_caller()
    slow = Watching(caller)
    abandoned = Watching(caller)
    waiting = Watching(caller)
    slow.create(start_revision=REVISIONS[-3])
    abandoned.create(start_revision=REVISIONS[0])
    waiting.create(start_revision=REVISIONS[0])
    for _ in range(int(STALL_S / CHECK_S) + 2):
        slow.open_window(KB)
        caller.pass_time(CHECK_S)
    assert caller.was_reset == {abandoned.number: frames.INTERNAL_ERROR}
    assert read_all(waiting) == REVISIONS


def test_one_stalled_connection_delays_no_other(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watch_memory, "TOTAL_SENDING_BYTES_MAX", 3 * BATCH_BYTES)
    monkeypatch.setattr(watch_memory, "CONNECTION_SENDING_BYTES_MAX", BATCH_BYTES)
    backend, caller, memory = stalled_caller()
    streams = [watch_history(caller) for _ in range(30)]
    other = Caller(backend)
    other.methods.update(caller.methods)
    healthy = Watching(other)
    healthy.create(b"b")
    put(backend, b"b", value=b"v" * 20 * KB)
    caller.turn()
    assert read_all(healthy) == [REVISIONS[-1] + 1]
    received = [read_all(stream) for stream in streams]
    assert received == [REVISIONS] * len(streams)
    assert (memory.sending.size_bytes, memory.sending.parts, memory.waiting) == (0, {}, {})


def test_a_piece_never_ends_within_a_revision(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watch_memory, "TOTAL_SENDING_BYTES_MAX", 3 * BATCH_BYTES)
    backend, caller, _ = stalled_caller()
    backend.limits = RequestLimits(write_bytes=1 << 20)
    watch_history(caller)
    keys = [b"b%d" % number for number in range(3)]
    puts = [{"request_put": {"key": key, "value": b"v" * 70 * KB}} for key in keys]
    deletion = [{"request_delete_range": {"key": b"b", "range_end": b"c"}}]
    for operations in (puts, deletion, puts):
        caller.call("KV/Txn", rpc.TxnRequest(success=operations), rpc.TxnResponse)
    stream = Watching(caller)
    first = REVISIONS[-1] + 1
    caller.is_reading = True
    stream.create(b"b", range_end=b"c", start_revision=first, prev_kv=True)
    assert [
        (each.header.revision, [event.kv.mod_revision for event in each.events])
        for each in stream.receive()[1:]
    ] == [(first + step, [first + step] * 3) for step in range(3)]


@pytest.mark.parametrize("watch_count", [1, 3])
def test_a_busy_client_gets_the_events_that_are_compacted_meanwhile(watch_count: int) -> None:
    backend, caller, memory = stalled_caller()
    stream = Watching(caller)
    first = REVISIONS[-1] + 1
    for number in range(watch_count):
        stream.create(prev_kv=number == 1)
    stream.receive()
    put(backend, *[b"a"] * 100, value=b"v" * 4 * KB)
    compact(backend, first + 99)
    caller.pass_time(60)
    assert backend.kv_machine.metrics.blocked_count == watch_count
    stream.open_window(10 * BATCH_BYTES)
    put(backend, b"a")
    received: dict[int, list[int]] = {}
    for id_, revisions in stream.receive_revisions():
        received.setdefault(id_, []).extend(revisions)
    assert received == {id_: list(range(first, first + 101)) for id_ in range(watch_count)}
    assert (memory.held.size_bytes, memory.users) == (0, {})
    assert backend.kv_machine.metrics.blocked_count == 0


def test_progress_does_not_overtake_buffered_events() -> None:
    backend, caller, _ = stalled_caller()
    stream = Watching(caller)
    stream.create(progress_notify=True)
    put(backend, *[b"a"] * 200, value=b"v" * 4 * KB)
    compact(backend, REVISIONS[-1])
    stream.request_progress()
    for _ in range(20):
        caller.pass_time(1)
        stream.open_window(100 * KB)
    last = REVISIONS[-1]
    for response in stream.receive():
        last += len(response.events)
        assert response.header.revision == last
    assert last == REVISIONS[-1] + 200


def test_a_stream_that_fills_the_memory_costs_no_other_its_buffer(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(watch_memory, "TOTAL_HELD_BYTES_MAX", 2 * BATCH_BYTES)
    backend, caller, memory = stalled_caller()
    other = Caller(backend)
    other.is_reading = False
    other.methods.update(caller.methods)
    greedy = Watching(caller)
    modest = Watching(other)
    first = REVISIONS[-1] + 1
    greedy.create(b"b")
    modest.create()
    put(backend, *[b"a"] * 100, *[b"b"] * 600, value=b"v" * 4 * KB)
    compact(backend, first + 100)
    caller.pass_time(10 * CHECK_S)
    assert 0 < memory.held.size_bytes < BATCH_BYTES
    modest.open_window(BATCH_BYTES)
    assert read_all(modest) == list(range(first, first + 100))


def test_one_stalled_connection_leaves_room_for_the_buffer_of_another(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(watch_memory, "CONNECTION_HELD_BYTES_MAX", BATCH_BYTES)
    monkeypatch.setattr(watch_memory, "TOTAL_HELD_BYTES_MAX", 2 * BATCH_BYTES)
    backend, caller, memory = stalled_caller()
    other = Caller(backend)
    other.is_reading = False
    other.methods.update(caller.methods)
    greedy = Watching(caller)
    modest = Watching(other)
    first = REVISIONS[-1] + 601
    greedy.create(b"b")
    modest.create()
    put(backend, *[b"b"] * 600, *[b"a"] * 100, value=b"v" * 4 * KB)
    compact(backend, first + 99)
    caller.turn()
    caller.pass_time(10 * CHECK_S)
    assert memory.held.size_bytes < BATCH_BYTES
    modest.open_window(BATCH_BYTES)
    assert read_all(modest) == list(range(first, first + 100))


@pytest.mark.parametrize("stream_count", [1, 20])
def test_small_buffered_events_are_counted_with_their_overhead(
    stream_count: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    limit_bytes = 200 * KB
    monkeypatch.setattr(watch_memory, "TOTAL_HELD_BYTES_MAX", limit_bytes)
    backend, caller, _ = stalled_caller()
    for _ in range(stream_count):
        Watching(caller).create()
    put(backend, b"a", value=b"v" * 70 * KB)
    caller.turn()
    tracemalloc.start()
    try:
        for _ in range(500):
            put(backend, b"a")
            caller.turn()
        traces = tracemalloc.take_snapshot().filter_traces([tracemalloc.Filter(True, "*/watch/*")])
    finally:
        tracemalloc.stop()
    assert limit_bytes // 8 < sum(trace.size for trace in traces.traces) < 1.2 * limit_bytes


def test_new_events_do_not_starve_a_watch_that_waits_for_the_history() -> None:
    backend, caller, _ = stalled_caller()
    put(backend, b"b", *[b"c"] * FAR_REVISIONS)
    stream = Watching(caller)
    stream.create()
    stream.create(b"b", start_revision=2)
    put(backend, *[b"a"] * 20, value=b"v" * 100 * KB)
    caller.pass_time(1)
    for _ in range(40):  # the client reads as fast as events arrive, so the buffer never empties
        put(backend, b"a", value=b"v" * 100 * KB)
        stream.open_window(100 * KB)
    stream.open_window(10 * BATCH_BYTES)
    assert stream.receive_revisions().index((1, [REVISIONS[-1] + 1])) < 40


def catch_up(caller: Caller, streams: list[Watching], owners: list[blocked.BlockedWatches]) -> None:
    for _ in range(3):
        caller.pass_time(CHECK_S)
        while any(one.call.waiting_bytes and not one.call.is_over for one in owners):
            for stream in streams:
                stream.open_window(60 * KB)


def check_accounts(memory: WatchMemory, streams: list[blocked.BlockedWatches]) -> None:
    """Check the counted memory against what the streams really buffer."""
    held = set()
    holder_count = 0
    for stream in streams:
        deliveries = {each for backlog in stream._buffered.values() for each in backlog}
        sizes = [[one.size_bytes for one in blocked._allocations_of(each)] for each in deliveries]
        assert stream.memory.held_bytes == sum(map(sum, sizes))
        assert (stream.memory in memory.users) == bool(deliveries or stream.memory._sending)
        held.update(one for each in deliveries for one in blocked._allocations_of(each))
        holder_count += sum(map(len, sizes))
    overhead_bytes = holder_count * watch_memory._HOLDER_BYTES
    assert memory.held.size_bytes == sum(one.size_bytes for one in held) + overhead_bytes
    sending = {one for stream in streams for one, _ in stream.memory._sending}
    assert memory.sending.size_bytes == sum(one.size_bytes for one in sending)


@pytest.mark.slow
@pytest.mark.parametrize("stream_bytes", [400 * KB, 20 * KB])
def test_slow_clients_miss_nothing_and_all_memory_is_counted_and_returned(
    stream_bytes: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watch_memory, "TOTAL_SENDING_BYTES_MAX", 150 * KB)
    monkeypatch.setattr(watch_memory, "TOTAL_HELD_BYTES_MAX", 200 * KB)
    monkeypatch.setattr(watch_memory, "STALL_S", 1_000)
    monkeypatch.setattr(watch_memory, "PIECE_BYTES_MIN", PIECE_BYTES + 1)
    monkeypatch.setattr(blocked, "HELD_BYTES_MAX", stream_bytes)
    monkeypatch.setattr(unsynced, "REVISIONS_MAX", 8)
    owners: list[blocked.BlockedWatches] = []
    create = blocked.BlockedWatches.__init__
    monkeypatch.setattr(
        blocked.BlockedWatches, "__init__", lambda *args: owners.append(args[0]) or create(*args)
    )
    random = Random(stream_bytes)
    backend, caller, memory = stalled_caller()
    store = backend.kv_machine.store
    keys = [b"x", b"y", b"z"]
    streams = [Watching(caller) for _ in range(3)]
    responses = defaultdict(list)
    watches, written = {}, defaultdict(list)  # the key, first revision and revision at creation
    for step in range(1, 1_501):
        stream = random.choice(streams)
        key = random.choice(keys)
        draw = random.random()
        id_ = random.randrange(1, 4)
        if draw < 0.45:
            put(backend, key, value=bytes(random.choice([1] * 6 + [3 * KB] * 3 + [40 * KB])))
            written[key].append(store.revision)
        elif draw < 0.65:
            stream.open_window(random.choice([1, 3 * KB, 30 * KB]))
        elif draw < 0.9:
            caller.pass_time(random.choice([0, 0, GATHER_S, CHECK_S]))
        elif draw < 0.91:
            stream.cancel()
            streams[streams.index(stream)] = Watching(caller)
        elif (stream, id_) not in watches:
            since = max(2, store.revision + 1 - random.choice([0, 0, 10, 60]))
            stream.create(key, start_revision=since, watch_id=id_)
            watches[stream, id_] = (key, since, store.revision)
        owners[:] = [one for one in owners if one.memory in memory.users or not one.call.is_over]
        check_accounts(memory, owners)
        if step % 100 == 0:  # the clients catch up, and then stall again
            catch_up(caller, streams, owners)
            assert (memory.users, memory.waiting) == ({}, {})
            assert backend.kv_machine.metrics.blocked_count == 0
            for stream in streams:
                responses[stream] += [one for one in stream.receive() if not one.created]
            for (stream, id_), (key, since, created) in watches.items():
                if stream in streams:
                    own = [one for one in responses[stream] if one.watch_id == id_]
                    check_split(own, [revision for revision in written[key] if revision >= since])
                    old = [one for one in own if one.events[0].kv.mod_revision <= created]
                    assert all(len(one.events) <= unsynced.REVISIONS_MAX for one in old)


def test_an_event_that_streams_share_counts_once() -> None:
    backend, caller, memory = stalled_caller()
    streams = [Watching(caller) for _ in range(5)]
    for stream in streams:
        stream.create()
    put(backend, b"a", value=b"v" * 200 * KB)
    caller.turn()
    assert 200 * KB < memory.sending.size_bytes < 201 * KB
    for stream in streams:
        stream.cancel()
    assert (memory.sending.size_bytes, memory.users) == (0, {})


def test_the_limits_shrink_with_the_memory_limit(monkeypatch):
    monkeypatch.setattr("etcdpy.base.system.memory.find_usable_bytes", lambda: 1 << 28)
    monkeypatch.setattr(watch_memory, "TOTAL_SENDING_BYTES_MAX", 8 * 3 * BATCH_BYTES)
    monkeypatch.setattr(watch_memory, "TOTAL_HELD_BYTES_MAX", 8 * BATCH_BYTES)
    _, caller, memory = stalled_caller()
    streams = [watch_history(caller) for _ in range(10)]
    assert memory.sending.size_bytes < 2 * BATCH_BYTES
    assert memory.held.size_bytes < 2 * BATCH_BYTES
    assert [read_all(stream) for stream in streams] == [REVISIONS] * 10
