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
