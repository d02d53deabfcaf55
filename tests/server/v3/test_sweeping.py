"""Compacted versions are removed in slices, and waiters are notified at the end."""

from etcdpy.mvcc.command import COMPACT, DELETE_RANGE, PUT, Command
from etcdpy.mvcc.compaction import compact
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.pb.base import V3Request
from etcdpy.pb.requests import CompactionRequest, DeleteRangeRequest, PutRequest
from etcdpy.server.replica.compaction_runner import (
    CHANGES_PER_SLICE,
    PAUSE_S,
    SHRINK_BYTES,
    CompactionRunner,
)
from etcdpy.server.replica.db_size import EMPTY_BYTES
from tests.http.grpc.client import Loop
from tests.server.v3.backend import SmallBackend


def test_compacted_history_is_removed_in_slices() -> None:
    keys = KVStateMachine()
    loop = Loop()
    sweeper = CompactionRunner(keys, loop.call_later)
    notified: list[int] = []
    sweeper.when_done(lambda: notified.append(0))
    sweeper.on_applied()
    assert notified == [0]
    assert not loop.later
    for _ in range(2 * CHANGES_PER_SLICE):
        keys.store.put(b"foo", b"", 0)
        keys.store.commit()
    compact(keys.store, keys.store.revision)
    sweeper.on_applied()
    sweeper.when_done(lambda: notified.append(1))
    assert len(loop.later) == 1
    loop.pass_time(PAUSE_S)
    assert notified == [0]
    loop.pass_time(2 * PAUSE_S)
    assert notified == [0, 1]
    assert not loop.later


def test_a_stop_leaves_the_rest_unswept() -> None:
    keys = KVStateMachine()
    loop = Loop()
    sweeper = CompactionRunner(keys, loop.call_later)
    sweeper.stop()
    for _ in range(2):
        keys.store.put(b"foo", b"", 0)
        keys.store.commit()
    compact(keys.store, 3)
    sweeper.on_applied()
    sweeper.stop()
    loop.pass_time(1.0)
    assert not keys.sweeper.is_done


def test_held_versions_do_not_count_and_are_removed_without_a_new_entry() -> None:
    keys = KVStateMachine()
    loop = Loop()
    sweeper = CompactionRunner(keys, loop.call_later)
    for _ in range(100):
        keys.store.put(b"foo", b"v" * 400, 0)
        keys.store.commit()
    keys.store.pin(2)
    compact(keys.store, keys.store.revision)
    sweeper.on_applied()
    loop.pass_time(1.0)
    assert keys.store.size_bytes > 40_000
    assert sweeper.size.in_use == EMPTY_BYTES
    keys.store.unpin(2)
    sweeper.resume()
    loop.pass_time(1.0)
    assert keys.store.size_bytes < sweeper.size.in_use == EMPTY_BYTES


def test_freed_memory_is_reported_after_a_deletion_and_after_its_compaction() -> None:
    backend = SmallBackend()
    loop = Loop()
    keys = backend.kv_machine
    value = bytes(SHRINK_BYTES // 4)
    sweeper = CompactionRunner(keys, loop.call_later)
    freed: list[int] = []
    sweeper.on_freed = freed.append

    def apply(kind: int, request: V3Request) -> list[int]:
        backend.propose_internal(Command(kind, request))
        sweeper.on_applied()
        loop.pass_time(1.0)
        return [size_bytes // len(value) for size_bytes in freed]

    for key in b"abcde":
        assert apply(PUT, PutRequest(bytes([key]), value)) == []
    for key in b"abc":
        assert apply(DELETE_RANGE, DeleteRangeRequest(bytes([key]))) == []
    assert apply(DELETE_RANGE, DeleteRangeRequest(b"d")) == [4]
    assert apply(COMPACT, CompactionRequest(keys.store.revision)) == [4, 4]
