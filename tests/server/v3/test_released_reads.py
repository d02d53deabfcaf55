"""Reads that one read index releases obey the read budget, like requests that have just arrived."""

from itertools import count
from time import perf_counter

import pytest

from etcdpy.base.error_texts import RAFT_INTERNAL
from etcdpy.base.errors import EtcdError
from etcdpy.pb import rpc_pb2 as rpc
from tests.server.v3.backend import SmallBackend
from tests.server.v3.caller import Caller

READS = {
    "one key": ("KV/Range", rpc.RangeRequest(key=b"a")),
    "range": ("KV/Range", rpc.RangeRequest(key=b"a", range_end=b"b")),
    "count": ("KV/Range", rpc.RangeRequest(key=b"a", range_end=b"b", count_only=True)),
    "stream": ("KV/RangeStream", rpc.RangeRequest(key=b"a", range_end=b"b")),
    "alarms": ("Maintenance/Alarm", rpc.AlarmRequest()),
    "transaction": ("KV/Txn", rpc.TxnRequest(success=[{"request_range": {"key": b"a"}}])),
}


def hold(method, request):
    """Return ten reads that wait. From then on, each read uses up an iteration's budget."""
    backend = SmallBackend()
    caller = Caller(backend)
    backend.is_held = True
    streams = [caller.open(method, request) for _ in range(10)]
    calls = [waiter.call for waiter in backend.reading]
    assert len(calls) == len(streams)
    caller.server._budget.clock = count(perf_counter() + 1).__next__
    return backend, caller, streams, calls


@pytest.mark.parametrize("name", READS)
def test_released_reads_are_served_in_turns(name):
    backend, caller, streams, calls = hold(*READS[name])
    backend.complete_reads()
    assert sum(call.is_over for call in calls) <= 1
    caller.turn()
    assert [caller.status(stream) for stream in streams] == [(0, "")] * len(streams)


@pytest.mark.parametrize("name", READS)
def test_reads_that_time_out_fail_in_turns(name):
    backend, caller, streams, calls = hold(*READS[name])
    for waiter in backend.reading:
        waiter.set_exception(EtcdError(RAFT_INTERNAL, b"etcdserver: request timed out"))
    assert sum(call.is_over for call in calls) == 1
    caller.turn()
    assert {caller.status(stream) for stream in streams} == {(14, "etcdserver: request timed out")}


def test_a_read_that_is_cancelled_before_its_turn_does_not_run():
    backend, caller, _, calls = hold(*READS["one key"])
    backend.complete_reads()
    for call in calls:
        call.cancel()
    caller.turn()
    assert backend.kv_machine.store.range_count == 1
