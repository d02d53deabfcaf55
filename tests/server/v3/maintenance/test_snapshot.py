"""A backup or hash covers one state, even if a snapshot arrives or a compaction runs meanwhile.

Source: spec/v3/lessons.md, 36 and 37.
"""

from collections.abc import Callable
from itertools import count

import pytest

from etcdpy.base.go.grpc_codes import Code
from etcdpy.mvcc.compaction import compact
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.mvcc.store import Store
from etcdpy.mvcc.work_budget import KEYS_PER_SLICE
from etcdpy.pb.generated import rpc_pb2
from etcdpy.server.v3.held_history import PAUSE_S_MAX
from tests.server.v3.backend import SmallBackend
from tests.server.v3.caller import Caller


def receive(keys: KVStateMachine) -> None:
    keys.replace(Store(keys.store.revision + 1))


def forget(keys: KVStateMachine) -> None:
    compact(keys.store, keys.store.revision)
    keys.sweeper.sweep(1_000_000)


def disturbed_call(
    method: str, turns: int, disturb: Callable[[KVStateMachine], None]
) -> tuple[list[bytes], bool]:
    """Disturb a call after `turns` slices. Return its response and whether it was still running."""
    backend = SmallBackend()
    for number in range(3 * KEYS_PER_SLICE):
        backend.kv_machine.store.put(b"%d" % (number % 7), b"", 0)
        backend.kv_machine.store.commit()
    caller = Caller(backend, count().__next__)  # each slice takes a whole event loop iteration
    stream = caller.begin(f"/etcdserverpb.Maintenance/{method}")
    caller.send(stream, b"")
    caller.send_out()
    for _ in range(turns):
        caller.loop.turn()
    is_running = bool(caller.loop.due)
    disturb(backend.kv_machine)
    caller.turn()
    assert caller.status(stream) == (0, "")
    return caller.messages(stream), is_running


@pytest.mark.slow
@pytest.mark.parametrize("disturb", [receive, forget])
@pytest.mark.parametrize("method", ["Snapshot", "Hash", "HashKV"])
def test_a_maintenance_call_reports_the_state_at_its_start(
    method: str, disturb: Callable[[KVStateMachine], None]
) -> None:
    expected, is_running = disturbed_call(method, 0, lambda _: None)
    turns = 0
    while is_running:
        found, is_running = disturbed_call(method, turns, disturb)
        assert found == expected, turns
        turns += 1 + turns // 2
    assert turns > 3


def stalled_backup() -> tuple[KVStateMachine, Caller, int]:
    """Begin a backup whose client keeps its connection alive but opens no window."""
    backend = SmallBackend()
    for _ in range(20):
        backend.kv_machine.store.put(b"key", bytes(100_000), 0)
        backend.kv_machine.store.commit()
    caller = Caller(backend)
    caller.is_reading = False
    return backend.kv_machine, caller, caller.open("Maintenance/Snapshot", b"")


def resume_reading(caller: Caller, stream: int, size_bytes: int) -> None:
    caller.h2.increment_flow_control_window(size_bytes)
    caller.h2.increment_flow_control_window(size_bytes, stream)
    caller.turn()


@pytest.mark.parametrize("disturb", [receive, forget])
def test_a_stalled_backup_is_aborted_once_it_keeps_history_from_being_freed(
    disturb: Callable[[KVStateMachine], None],
) -> None:
    keys, caller, stream = stalled_backup()
    store = keys.store
    disturb(keys)
    caller.pass_time(PAUSE_S_MAX - 1)
    assert store.readers_count == 1
    caller.pass_time(2)
    assert store.readers_count == 0
    resume_reading(caller, stream, 10_000_000)
    code, text = caller.status(stream)
    assert code == Code.ABORTED
    assert "the client stopped reading" in text


def test_other_responses_on_its_connection_do_not_excuse_an_abandoned_backup() -> None:
    keys, caller, _ = stalled_backup()
    forget(keys)
    for _ in range(3):
        assert keys.store.readers_count == 1
        other = caller.open("KV/Range", rpc_pb2.RangeRequest(key=b"key"))
        resume_reading(caller, other, 200_000)
        assert caller.status(other) == (0, "")
        caller.pass_time(PAUSE_S_MAX / 3 + 1)
    assert keys.store.readers_count == 0


def test_a_backup_may_stall_without_a_compaction_and_be_slow_with_one() -> None:
    keys, caller, stream = stalled_backup()
    for _ in range(3):
        caller.pass_time(PAUSE_S_MAX)
    resume_reading(caller, stream, 400_000)
    forget(keys)
    while stream not in caller.ended:
        caller.pass_time(PAUSE_S_MAX - 1)
        resume_reading(caller, stream, 400_000)
    assert caller.status(stream) == (0, "")
    assert keys.store.readers_count == 0
