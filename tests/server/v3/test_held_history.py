"""The history that a slow reader holds counts against no quota, and has limits of its own."""

import pytest

from etcdpy.http.overload.stalls import STALL_S
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.server.v3 import held_history
from tests.server.v3.caller import Caller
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

READS = [("KV/Range", ALL), ("KV/Txn", TXN), ("Maintenance/Snapshot", rpc.SnapshotRequest())]
PUT = rpc.PutRequest(key=b"a", value=b"v")


def free_space(member: Member) -> None:
    """Do what etcd's documentation says about a full quota."""
    operator = member.crowd.connect("operator")
    everything = rpc.DeleteRangeRequest(key=b"k", range_end=b"l")
    operator.call("KV/DeleteRange", everything, rpc.DeleteRangeResponse)
    compaction = rpc.CompactionRequest(revision=member.store.revision)
    operator.call("KV/Compact", compaction, rpc.CompactionResponse)
    operator.call("Maintenance/Defragment", rpc.DefragmentRequest(), rpc.DefragmentResponse)
    disarm = rpc.AlarmRequest(action="DEACTIVATE", memberID=0xA1, alarm="NOSPACE")
    operator.call("Maintenance/Alarm", disarm, rpc.AlarmResponse)


def read_slowly(member: Member, caller: Caller, stream: int, time_s: int) -> None:
    for _ in range(time_s):
        if stream not in caller.was_reset:
            caller.h2.increment_flow_control_window(2_000, stream)
            caller.h2.increment_flow_control_window(2_000)
            caller.turn()
        member.crowd.pass_time(1.0)


@pytest.mark.parametrize(("method", "request_"), READS)
def test_writes_resume_beside_a_slow_reader_which_then_finishes(method, request_) -> None:
    member = Member()
    member.backend.limits = member.backend.limits._replace(keys_bytes=5 * MIB)
    ((reader, stream),) = member.stall(1, method, request_)
    writer = member.crowd.connect("writer")
    assert "space exceeded" in writer.rejection("KV/Put", PUT)[1]
    free_space(member)
    read_slowly(member, reader, stream, 30)
    writer.call("KV/Put", PUT, rpc.PutResponse)
    assert member.store.readers_count == 1
    size_bytes = member.backend.size.in_use
    open_windows(reader, stream)
    reader.turn()
    assert reader.status(stream) == (0, "")
    if method.startswith("KV"):
        assert read_values(reader, stream, method) == [b"x" * VALUE_BYTES] * KEY_COUNT
    member.backend.after_compaction(lambda: None)
    assert member.store.size_bytes <= member.backend.size.in_use == size_bytes


@pytest.mark.parametrize("shortage", ["own disk", "other disks", "limit"])
@pytest.mark.parametrize(("method", "request_"), READS)
def test_a_slow_reader_is_reset_only_if_its_space_is_needed(
    monkeypatch, shortage, method, request_
) -> None:
    member = Member()
    ((reader, stream),) = member.stall(1, method, request_)
    if shortage == "limit":
        monkeypatch.setattr(held_history, "ALLOWED_BYTES_MIN", 0)
        member.backend.limits = member.backend.limits._replace(keys_bytes=2 * MIB)
    else:
        member.backend.size.is_disk_full = True
        member.backend.size.is_own_disk_full = shortage == "own disk"
    read_slowly(member, reader, stream, 2 * int(STALL_S))
    free_space(member)
    assert member.store.readers_count == 1
    read_slowly(member, reader, stream, int(STALL_S))
    assert member.store.readers_count == (shortage == "other disks")


def test_history_that_a_restored_snapshot_includes_raises_no_alarm() -> None:
    member = Member()
    member.stall(1)
    member.backend.limits = member.backend.limits._replace(keys_bytes=5 * MIB)
    free_space(member)
    member.backend.kv_machine.replace(member.store)  # nothing about it is measured yet
    member.crowd.connect("writer").call("KV/Put", PUT, rpc.PutResponse)
    assert not member.store.alarms.active
