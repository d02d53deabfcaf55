"""Responses share one bound on memory, and clients take turns at it."""

from itertools import count

import pytest

from etcdpy.base.system import memory as system_memory
from etcdpy.http.grpc.server import BULK_BYTES_MAX
from etcdpy.http.overload.read_slots import LONG_BYTES_PER_S, SLOTS_MAX
from etcdpy.http.overload.stalls import CHECK_S, STALL_S
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.server.v3.held_history import PAUSE_S_MAX
from tests.server.v3.slow_readers import (
    ALL,
    KEY_COUNT,
    MIB,
    TXN,
    VALUE_BYTES,
    Member,
    open_windows,
    read_values,
)

FEW = rpc.RangeRequest(key=b"k", range_end=b"l", limit=10)
LISTS = [("KV/Range", ALL), ("KV/Txn", TXN), ("KV/RangeStream", ALL)]
#: More unread lists than fit into the memory for responses.
CROWD_COUNT = 100


@pytest.fixture(autouse=True)
def small_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(system_memory, "find_usable_bytes", lambda: 256 * MIB)


@pytest.mark.slow
@pytest.mark.parametrize("noisy_count", [20, 200])
@pytest.mark.parametrize(("method", "request_"), LISTS)
def test_the_values_loaded_do_not_grow_with_the_clients(noisy_count, method, request_) -> None:
    member = Member()
    member.stall(noisy_count, method, request_)
    member.crowd.pass_time(STALL_S)
    assert 0 < member.disk.read_count * VALUE_BYTES <= member.memory.used_bytes <= 43 * MIB


def test_unread_lookups_are_bounded_too() -> None:
    member = Member()
    member.store.put(b"large", bytes(30_000), 0)
    member.store.commit()
    caller = member.crowd.connect("noisy")
    caller.is_reading = False
    for _ in range(300):
        caller.open("KV/Range", rpc.RangeRequest(key=b"large"))
    assert member.memory.small.waiting_count
    assert caller.server._sender.buffered_bytes <= member.memory.used_bytes + MIB // 8


@pytest.mark.slow
@pytest.mark.parametrize("name", ["bystander", "noisy"])
def test_a_small_list_passes_the_large_ones(name: str) -> None:
    member = Member()
    member.stall(200)
    assert len(member.crowd.connect(name).call("KV/Range", FEW, rpc.RangeResponse).kvs) == 10


def test_a_large_list_of_another_client_does_not_wait() -> None:
    member = Member()
    member.stall(CROWD_COUNT)
    response = member.crowd.connect("bystander").call("KV/Range", ALL, rpc.RangeResponse)
    assert len(response.kvs) == KEY_COUNT


@pytest.mark.slow
@pytest.mark.parametrize(("method", "request_"), LISTS)
def test_a_compaction_affects_neither_a_waiting_list_nor_a_begun_one(method, request_) -> None:
    member = Member()
    first, *others, last = member.stall_until_full(method, request_)
    member.overwrite_and_compact()
    for caller, _ in others:
        caller.server.connection_lost(None)
    calls = [first, last]
    for caller, stream in calls:
        open_windows(caller, stream)
        caller.turn()
    # A stream that has begun is documented to end at a compaction.
    for caller, stream in calls[-1:] if method == "KV/RangeStream" else calls:
        assert read_values(caller, stream, method) == [b"x" * VALUE_BYTES] * KEY_COUNT
    assert member.memory.used_bytes == member.store.readers_count == 0


@pytest.mark.parametrize("fields", [{}, {"sort_target": "VALUE"}, {"revision": 2}])
def test_a_response_larger_than_the_bound_finishes(monkeypatch, fields) -> None:
    monkeypatch.setattr(system_memory, "find_usable_bytes", lambda: MIB)
    member = Member()
    member.fill(b"x")
    member.disk.miss_probability = 0.1
    caller = member.crowd.connect("one")
    stream = caller.open("KV/Range", rpc.RangeRequest(key=b"k", range_end=b"l", **fields))
    assert read_values(caller, stream, "KV/Range") == [b"x" * VALUE_BYTES] * KEY_COUNT
    assert member.memory.used_bytes == member.store.readers_count == 0


def test_a_stalled_reader_is_reset_only_if_others_wait() -> None:
    member = Member()
    ((caller, stream),) = member.stall(1)
    member.crowd.pass_time(2 * PAUSE_S_MAX)
    assert not caller.was_reset
    member.stall_until_full()
    member.crowd.pass_time(STALL_S)
    assert stream in caller.was_reset


@pytest.mark.slow
def test_a_slow_reader_is_not_reset() -> None:
    member = Member()
    ((caller, stream),) = member.stall(1)
    for _ in range(3 * int(STALL_S)):
        member.stall_until_full()
        caller.h2.increment_flow_control_window(2_000, stream)
        caller.h2.increment_flow_control_window(2_000)
        caller.turn()
        member.crowd.pass_time(CHECK_S)
    assert not caller.was_reset


@pytest.mark.parametrize(("method", "request_"), LISTS)
def test_lists_that_wait_for_their_clients_do_not_delay_the_next(method, request_) -> None:
    member = Member()
    calls = member.stall(25, method, request_)
    assert all(caller.data[stream] for caller, stream in calls)
    assert member.memory.used_bytes < len(calls) * MIB * 0.6


def test_very_long_lists_begin_about_as_fast_as_they_could_finish() -> None:
    member = Member()
    long = rpc.TxnRequest(success=[rpc.RequestOp(request_range=ALL)] * 3)
    calls = member.stall(3 * SLOTS_MAX, "KV/Txn", long)
    for wave in range(1, 4):
        assert sum(bool(caller.data[stream]) for caller, stream in calls) == wave * SLOTS_MAX
        member.crowd.pass_time(3 * KEY_COUNT * VALUE_BYTES / LONG_BYTES_PER_S + 0.02)


@pytest.mark.parametrize(("method", "request_"), LISTS[:2])
def test_the_oldest_lists_finish_first_if_their_clients_keep_up(method, request_) -> None:
    member = Member()
    callers = [member.crowd.connect("noisy") for _ in range(3 * SLOTS_MAX)]
    for caller in callers:
        caller.send(stream := caller.begin(f"/etcdserverpb.{method}"), request_.SerializeToString())
        open_windows(caller, stream)
        caller.send_out()
    sizes = [0] * len(callers)
    while sizes[0] < KEY_COUNT * VALUE_BYTES:
        member.crowd.loop.turn()
        sizes = [size + len(one.wire.read()) for size, one in zip(sizes, callers, strict=True)]
    assert sum(sizes[-SLOTS_MAX:]) < sizes[0]


def test_the_lists_of_clients_that_have_exited_end_at_once() -> None:
    member = Member()
    calls = member.stall(CROWD_COUNT)
    assert member.memory.large.waiting_count
    for caller, _ in calls:
        if not caller.server.eof_received():
            caller.wire.close()
    member.crowd.pass_time(0)
    assert member.memory.used_bytes == member.store.readers_count == 0
    assert all(caller.wire.is_closed for caller, _ in calls)


def test_no_response_is_reset_while_its_connection_makes_progress() -> None:
    member = Member()
    caller = member.crowd.connect("steady")
    caller.is_reading = False
    page = rpc.RangeRequest(key=b"k", range_end=b"l", limit=8)
    streams = [caller.open("KV/Range", page) for _ in range(200)]
    for _ in range(3 * int(STALL_S)):
        while member.memory.small._next is None:
            member.stall(1, request=rpc.RangeRequest(key=b"k", range_end=b"l", limit=50))
        caller.h2.increment_flow_control_window(20_000)
        caller.turn()
        member.crowd.pass_time(CHECK_S)
    caller.h2.increment_flow_control_window(100 * MIB)
    member.crowd.pass_time(2 * STALL_S)
    caller.turn()
    assert all(caller.status(stream) == (0, "") for stream in streams)


def test_a_stalled_reader_does_not_keep_compacted_history() -> None:
    member = Member()
    ((caller, stream),) = member.stall(1)
    member.overwrite_and_compact()
    member.crowd.pass_time(PAUSE_S_MAX + 2)
    assert stream in caller.was_reset
    assert not member.store.readers_count


def test_nothing_is_loaded_for_a_client_that_has_left_or_timed_out() -> None:
    member = Member()
    calls = member.stall_until_full()
    late = member.crowd.connect("noisy")
    stream = late.open("KV/Range", ALL, ("grpc-timeout", "100m"))
    read_count = member.disk.read_count
    member.crowd.pass_time(0.3)
    assert late.status(stream)[0] == 4
    for caller, _ in calls:
        caller.server.connection_lost(None)
    late.turn()
    assert member.disk.read_count == read_count
    assert member.memory.used_bytes == member.store.readers_count == 0
    assert not member.memory.list_waits()


def test_scans_finish_a_few_at_a_time_and_a_small_list_passes_them() -> None:
    member = Member(count().__next__)  # each step takes a whole event loop iteration
    scan = rpc.RangeRequest(key=b"k", range_end=b"l", limit=1, sort_target="MOD", sort_order=2)
    scans = member.backend.kv_machine.metrics.ranges
    callers = [member.crowd.connect("noisy") for _ in range(40)]
    bystander = member.crowd.connect("bystander")
    for caller in callers:
        caller.send(caller.begin("/etcdserverpb.KV/Range"), scan.SerializeToString())
        caller.send_out()
    bystander.send(bystander.begin("/etcdserverpb.KV/Range"), FEW.SerializeToString())
    bystander.send_out()
    for _ in range(6):
        member.crowd.loop.turn()
    assert sum(scans.counts) == 1
    for _ in range(40 + SLOTS_MAX * 12):
        member.crowd.loop.turn()
    assert 1 + SLOTS_MAX <= sum(scans.counts) < 20


def test_all_connections_share_a_budget_for_sending() -> None:
    member = Member()
    page = rpc.RangeRequest(key=b"k", range_end=b"l", limit=60)
    calls = member.stall(20, request=page)
    for caller, stream in calls:
        open_windows(caller, stream)
        caller.send_out()
    before = member.crowd.grpc.sent_bytes
    member.crowd.loop.turn()
    assert 0 < member.crowd.grpc.sent_bytes - before < 1.5 * BULK_BYTES_MAX
    member.crowd.pass_time(0)
    assert all(caller.status(stream) == (0, "") for caller, stream in calls)
