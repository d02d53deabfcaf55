"""The values in a write's response are loaded as its client reads, like those of a read."""

import pytest

from etcdpy.base.errors import UnreadableVersionError
from etcdpy.base.system import memory as system_memory
from etcdpy.mvcc.store import Store
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.pb.errors import RESPONSE_UNREADABLE
from tests.server.v3.slow_readers import (
    ALL,
    KEY_COUNT,
    MIB,
    VALUE_BYTES,
    Member,
    open_windows,
)

OLD = [b"x" * VALUE_BYTES] * KEY_COUNT
LIST = rpc.RequestOp(request_range=ALL)
DELETE = rpc.DeleteRangeRequest(key=b"k", range_end=b"l", prev_kv=True)


def put(key: bytes, **fields) -> rpc.RequestOp:
    return rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=b"new" * 200, **fields))


def values_of(kvs) -> list[bytes]:
    return [kv.value for kv in kvs]


def finish(caller, stream: int, kind):
    open_windows(caller, stream)
    caller.turn()
    return caller.response_of(kind, stream)


def test_unread_lists_of_writing_transactions_stay_within_the_bound(monkeypatch) -> None:
    monkeypatch.setattr(system_memory, "find_usable_bytes", lambda: 256 * MIB)
    member = Member()
    calls = member.stall(40, "KV/Txn", rpc.TxnRequest(success=[put(b"a"), LIST]))
    assert member.store.revision == 42
    assert 0 < member.disk.read_count * VALUE_BYTES <= member.memory.used_bytes <= 43 * MIB
    for caller, _ in calls:
        caller.server.connection_lost(None)
    member.crowd.turn()
    assert member.memory.used_bytes == member.store.readers_count == 0


@pytest.mark.parametrize("is_replaced", [False, True])
def test_each_list_shows_its_moment_whatever_happens_later(is_replaced) -> None:
    member = Member()
    request = rpc.TxnRequest(success=[LIST, put(b"k00000"), LIST])
    ((caller, stream),) = member.stall(1, "KV/Txn", request)
    member.overwrite_and_compact()
    if is_replaced:
        member.backend.kv_machine.replace(Store(100))
    before, _, after = finish(caller, stream, rpc.TxnResponse).responses
    assert values_of(before.response_range.kvs) == OLD
    assert values_of(after.response_range.kvs) == [b"new" * 200, *OLD[1:]]
    assert member.memory.used_bytes == member.store.readers_count == 0


@pytest.mark.parametrize("fields", [{}, {"sort_target": "VALUE"}])
def test_a_list_of_an_old_revision_survives_its_compaction(fields) -> None:
    member = Member()
    member.fill(b"z")
    old = rpc.RangeRequest(key=b"k", range_end=b"l", revision=2, **fields)
    request = rpc.TxnRequest(success=[put(b"a"), rpc.RequestOp(request_range=old)])
    ((caller, stream),) = member.stall(1, "KV/Txn", request)
    member.overwrite_and_compact()
    read_count = member.disk.read_count
    assert values_of(finish(caller, stream, rpc.TxnResponse).responses[1].response_range.kvs) == OLD
    assert member.disk.read_count > read_count


def test_the_previous_values_of_a_deletion_are_loaded_as_the_client_reads() -> None:
    member = Member()
    ((caller, stream),) = member.stall(1, "KV/DeleteRange", DELETE)
    assert member.disk.read_count * VALUE_BYTES <= member.memory.used_bytes
    member.overwrite_and_compact()
    assert values_of(finish(caller, stream, rpc.DeleteRangeResponse).prev_kvs) == OLD
    assert member.store.readers_count == 0


def test_a_large_value_is_returned_by_each_kind_of_write() -> None:
    member = Member()
    value = b"v" * 200_000
    caller = member.crowd.connect("one")
    for key in (b"a", b"b", b"c"):
        member.store.put(key, value, 0)
    member.store.commit()
    request = rpc.PutRequest(key=b"a", prev_kv=True)
    assert caller.call("KV/Put", request, rpc.PutResponse).prev_kv.value == value
    nested = rpc.RequestOp(request_txn=rpc.TxnRequest(success=[put(b"b", prev_kv=True)]))
    (outer,) = caller.call("KV/Txn", rpc.TxnRequest(success=[nested]), rpc.TxnResponse).responses
    assert outer.response_txn.responses[0].response_put.prev_kv.value == value
    update = rpc.TxnRequest(  # as Kubernetes sends it
        compare=[rpc.Compare(key=b"c", target="MOD", mod_revision=1)],
        success=[put(b"c")],
        failure=[rpc.RequestOp(request_range=rpc.RangeRequest(key=b"c"))],
    )
    (found,) = caller.call("KV/Txn", update, rpc.TxnResponse).responses
    assert values_of(found.response_range.kvs) == [value]


def test_a_damaged_value_fails_the_response_with_a_status_that_no_client_retries() -> None:
    class Damaged:
        def read(self, *_):
            raise UnreadableVersionError("damaged", 2, lambda _: None, may_recover=True)

    member = Member()
    member.store.engine.reader = Damaged()
    status = member.crowd.connect("one").rejection("KV/DeleteRange", DELETE)
    assert status == (RESPONSE_UNREADABLE.status, RESPONSE_UNREADABLE.text)
    assert len(member.store.live) == member.store.readers_count == 0
