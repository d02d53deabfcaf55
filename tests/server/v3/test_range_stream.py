"""RangeStream: its messages, merged, are the response of Range at one revision.

Source: spec/v3/newer-releases.md. No etcd that has it is available to compare with.
"""

from itertools import count, product
from random import Random

import pytest

from etcdpy.mvcc.compaction import compact
from etcdpy.mvcc.range_cursor import PART_BYTES, RangeCursor
from etcdpy.mvcc.store import Store
from etcdpy.mvcc.work_budget import KEYS_PER_SLICE
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.pb.requests import RangeRequest
from tests.mvcc.disk import MemoryDisk
from tests.server.v3.backend import SmallBackend
from tests.server.v3.caller import Caller

METHOD = "KV/RangeStream"
ALL = {"key": b"k", "range_end": b"l"}
COMPACTED = 11, "etcdserver: mvcc: required revision has been compacted"


def fill(store: Store, keys: int, value: bytes) -> int:
    for number in range(keys):
        store.put(b"k%05d" % number, value, 0)
    store.commit()
    return store.revision


def parts_of(caller: Caller, stream: int) -> list[rpc.RangeResponse]:
    return [
        rpc.RangeStreamResponse.FromString(data).range_response for data in caller.messages(stream)
    ]


def merged(caller: Caller, stream: int) -> rpc.RangeResponse:
    assert caller.status(stream) == (0, "")
    parts = parts_of(caller, stream)
    whole = rpc.RangeResponse()
    for part in parts[:-1]:
        assert part.kvs
        assert (part.HasField("header"), part.count, part.more) == (False, 0, False)
    assert parts[-1].HasField("header")
    for part in parts:
        whole.MergeFrom(part)
    return whole


def begin(backend: SmallBackend, turns: int, **fields) -> tuple[Caller, int]:
    """Start a stream in which each slice takes a whole event loop iteration, and run some."""
    caller = Caller(backend, count().__next__)
    stream = caller.begin(f"/etcdserverpb.{METHOD}")
    caller.send(stream, rpc.RangeRequest(**ALL, **fields).SerializeToString())
    caller.send_out()
    for _ in range(turns):
        caller.loop.turn()
    assert stream not in caller.ended
    return caller, stream


def test_the_merged_messages_are_the_response_of_range() -> None:
    backend = SmallBackend()
    store = backend.kv_machine.store
    caller = Caller(backend)
    old = fill(store, 40, b"o" * 20_000)
    fill(store, 30, b"n" * 20_000)
    caller.call("KV/DeleteRange", rpc.DeleteRangeRequest(key=b"k00003"), rpc.DeleteRangeResponse)
    intervals = ALL, {"key": b"k00002"}, {"key": b"x"}, {"key": b"l", "range_end": b"k"}
    options = {}, {"keys_only": True}, {"count_only": True}, {"sort_order": "ASCEND"}
    for interval, option, limit, revision in product(
        intervals, options, (-1, 0, 1, 14, 39, 40), (0, old)
    ):
        request = rpc.RangeRequest(**interval, **option, limit=limit, revision=revision)
        expected = caller.call("KV/Range", request, rpc.RangeResponse)
        assert merged(caller, caller.open(METHOD, request)) == expected, request


@pytest.mark.parametrize("value_bytes", [3_000, PART_BYTES - 100, PART_BYTES + 100])
def test_a_message_ends_with_the_key_that_fills_it(value_bytes: int) -> None:
    backend = SmallBackend()
    fill(backend.kv_machine.store, 5 * PART_BYTES // value_bytes, b"v" * value_bytes)
    caller = Caller(backend)
    parts = parts_of(caller, caller.open(METHOD, rpc.RangeRequest(**ALL)))
    assert len(parts) >= 3
    assert max(part.ByteSize() for part in parts) < PART_BYTES + value_bytes + 100


@pytest.mark.interpreted
def test_a_client_that_does_not_read_stops_the_stream_until_it_does(monkeypatch) -> None:
    backend = SmallBackend()
    sizes = []
    next_part = RangeCursor.next_part

    def measured(cursor: RangeCursor, store: Store) -> list[bytes]:
        part = next_part(cursor, store)
        sizes.extend(map(len, part))
        return part

    monkeypatch.setattr(RangeCursor, "next_part", measured)
    fill(backend.kv_machine.store, 100, b"v" * 30_000)
    caller = Caller(backend)
    caller.is_reading = False
    stream = caller.open(METHOD, rpc.RangeRequest(**ALL))
    assert stream not in caller.ended
    assert not caller.loop.due
    assert sum(sizes) < len(caller.data[stream]) + PART_BYTES + 31_000
    caller.is_reading = True
    caller.h2.acknowledge_received_data(len(caller.data[stream]), stream)
    caller.turn()
    assert len(merged(caller, stream).kvs) == 100


def test_writes_during_the_stream_are_not_seen() -> None:
    backend = SmallBackend()
    revision = fill(backend.kv_machine.store, 3000, b"old")
    caller, stream = begin(backend, 2)
    assert caller.loop.due
    backend.kv_machine.store.delete(b"k02900")
    fill(backend.kv_machine.store, 2800, b"new")
    backend.kv_machine.store.put(b"k9", b"new", 0)
    backend.kv_machine.store.commit()
    compact(backend.kv_machine.store, revision)
    backend.kv_machine.sweeper.sweep(1_000_000)
    caller.turn()
    whole = merged(caller, stream)
    assert (whole.header.revision, whole.count, len(whole.kvs)) == (revision, 3000, 3000)
    assert {kv.value for kv in whole.kvs} == {b"old"}


def test_a_compaction_past_the_revision_ends_the_stream() -> None:
    backend = SmallBackend()
    fill(backend.kv_machine.store, 3000, b"old")
    caller, stream = begin(backend, 2)
    compact(backend.kv_machine.store, fill(backend.kv_machine.store, 1, b"new"))
    # The stream pins nothing.
    assert backend.kv_machine.store.floor == backend.kv_machine.store.compacted
    caller.turn()
    assert caller.status(stream) == COMPACTED


def test_the_stream_continues_in_a_received_snapshot() -> None:
    backend = SmallBackend()
    received = Store()
    fill(backend.kv_machine.store, 3000, b"old")
    fill(received, 3000, b"old")
    fill(received, 3100, b"new")
    caller, stream = begin(backend, 2)
    backend.kv_machine.replace(received)
    caller.turn()
    assert [kv.value for kv in merged(caller, stream).kvs] == [b"old"] * 3000


@pytest.mark.parametrize("is_replaced", [False, True])
def test_versions_on_disk_are_waited_for(is_replaced: bool) -> None:
    backend = SmallBackend()
    disk = MemoryDisk(Random(0))
    store = backend.kv_machine.store
    caller = Caller(backend)
    old = fill(store, 200, b"old" * 200)
    fill(store, 200 if is_replaced else 1, b"new")
    disk.flush(store.engine)
    whole = merged(caller, caller.open(METHOD, rpc.RangeRequest(**ALL, revision=old)))
    assert (whole.count, [kv.value for kv in whole.kvs]) == (200, [b"old" * 200] * 200)
    assert disk.miss_count


def test_a_slice_reads_a_bounded_number_of_keys_also_when_it_only_counts() -> None:
    store = Store()
    request = RangeRequest(b"k", b"l")
    request.revision = fill(store, 4 * KEYS_PER_SLICE, b"")
    request.limit = 1
    fill(store, 1, b"")
    cursor = RangeCursor(store, request)
    while not cursor.is_done:
        before = cursor.count
        cursor.next_part(store)
        assert cursor.count - before <= KEYS_PER_SLICE
    assert (cursor.count, cursor.more) == (4 * KEYS_PER_SLICE, True)


@pytest.mark.parametrize(
    ("fields", "status"),
    [
        ({"key": b""}, (3, "etcdserver: key is not provided")),
        ({"sort_order": 3}, (3, "etcdserver: invalid sort option")),
        ({"sort_order": "DESCEND"}, (12, "RangeStream does not support custom sort orders")),
        ({"sort_target": "MOD"}, (12, "RangeStream does not support custom sort orders")),
        *(
            ({f"{end}_{kind}_revision": 1}, (12, "RangeStream does not support revision filters"))
            for end, kind in product(("min", "max"), ("mod", "create"))
        ),
        ({"revision": 9}, (11, "etcdserver: mvcc: required revision is a future revision")),
        ({"revision": 1}, COMPACTED),
    ],
)
def test_rejected_requests(fields, status) -> None:
    backend = SmallBackend()
    compact(backend.kv_machine.store, fill(backend.kv_machine.store, 1, b""))
    assert Caller(backend).rejection(METHOD, rpc.RangeRequest(**ALL | fields)) == status


def test_only_a_serializable_stream_starts_without_a_quorum() -> None:
    backend = SmallBackend()
    backend.is_held = True
    caller = Caller(backend)
    waiting = caller.open(METHOD, rpc.RangeRequest(**ALL))
    local = caller.open(METHOD, rpc.RangeRequest(**ALL, serializable=True))
    assert (merged(caller, local).count, waiting in caller.ended) == (0, False)
    fill(backend.kv_machine.store, 2, b"")
    backend.complete_reads()
    caller.turn()
    assert merged(caller, waiting).count == 2


def test_a_learner_rejects_even_a_serializable_stream() -> None:
    backend = SmallBackend()
    backend.is_learner = True
    status = Caller(backend).rejection(METHOD, rpc.RangeRequest(**ALL, serializable=True))
    assert status == (14, "etcdserver: rpc not supported for learner")
