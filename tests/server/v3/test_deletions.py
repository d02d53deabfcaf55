"""The record of a large deletion whose client never gets the response."""

from etcdpy.base.error_texts import RAFT_INTERNAL
from etcdpy.base.errors import EtcdError
from etcdpy.base.go.grpc_codes import Code
from etcdpy.pb import rpc_pb2 as rpc
from tests.server.v3.backend import SmallBackend
from tests.server.v3.caller import Caller


def hold_deletion():
    """Return a backend with two keys, and the waiter of their deletion, which is not applied."""
    backend = SmallBackend()
    caller = Caller(backend)
    for key in (b"a1", b"a2"):
        caller.call("KV/Put", rpc.PutRequest(key=key), rpc.PutResponse)
    backend.is_held = True
    caller.open("KV/DeleteRange", rpc.DeleteRangeRequest(key=b"a", range_end=b"b"))
    ((_, waiter),) = backend.proposed
    return backend, waiter


def recorded(backend):
    return [(one.key, one.keys_count, one.revision) for one in backend.deletions.select(0, 2**62)]


def test_a_deletion_is_recorded_after_its_call_has_ended():
    backend, waiter = hold_deletion()
    waiter.call.fail(Code.CANCELED, "context canceled")
    backend.apply()
    assert recorded(backend) == [(b"a", 2, 4)]


def test_a_deletion_that_times_out_is_recorded_without_a_result():
    backend, waiter = hold_deletion()
    waiter.set_exception(EtcdError(RAFT_INTERNAL, b"etcdserver: request timed out"))
    assert recorded(backend) == [(b"a", 0, 0)]
    assert waiter.call.is_over


def test_keys_that_are_deleted_one_at_a_time_are_one_deletion():
    backend = SmallBackend()
    caller = Caller(backend)
    now_ms = [10**12]
    backend.deletions.now_ms = lambda: now_ms[0]
    keys = [b"/registry/%b/shop/%d" % (kind, n) for kind in (b"a", b"b") for n in range(6)]
    others = [b"/registry/a/other/1", b"/registry/a/shop/later"]
    for key in keys + others:
        caller.call("KV/Put", rpc.PutRequest(key=key), rpc.PutResponse)
    for key in [*keys[:6], others[0], b"/registry/a/shop/missing"]:
        caller.call("KV/DeleteRange", rpc.DeleteRangeRequest(key=key), rpc.DeleteRangeResponse)
    assert recorded(backend) == []
    for key in keys[6:]:  # as Kubernetes deletes
        compare = {"key": key, "target": "MOD", "result": "GREATER", "mod_revision": 1}
        txn = rpc.TxnRequest(compare=[compare], success=[{"request_delete_range": {"key": key}}])
        caller.call("KV/Txn", txn, rpc.TxnResponse)
    assert recorded(backend) == [(keys[0], 12, 16)]
    now_ms[0] += 60_000
    caller.call("KV/DeleteRange", rpc.DeleteRangeRequest(key=others[1]), rpc.DeleteRangeResponse)
    assert recorded(backend) == [(keys[0], 12, 16)]
    assert backend.deletions.select(0, 2**62)[0].range_end == keys[-1] + b"\0"
