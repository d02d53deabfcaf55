"""A write waits for the previous versions that synced watchers need, and for no others."""

from random import Random

import pytest

from etcdpy.base.levels import V3_ENGINE
from etcdpy.base.machine import UNFINISHED, EntryPosition
from etcdpy.mvcc import command
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.mvcc.watch.groups import WITH_PREV_KV, Watcher
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.pb.interval import KeyInterval
from etcdpy.pb.requests import DeleteRangeRequest, PutRequest
from etcdpy.pb.txn import read_txn
from tests.mvcc.disk import MemoryDisk

COUNT = 100
VALUES = [b"%0600d" % number for number in range(COUNT)]
DELETION = command.Command(command.DELETE_RANGE, DeleteRangeRequest(b"k", b"l"))
POSITION = EntryPosition(1, 1, V3_ENGINE)


def on_disk() -> tuple[KVStateMachine, MemoryDisk]:
    """Return a state machine at revision 2 whose values are all on disk and not cached."""
    keys = KVStateMachine()
    disk = MemoryDisk(Random(1), miss_probability=1, cache_bytes=1 << 20)
    for number, value in enumerate(VALUES):
        keys.store.put(b"k%03d" % number, value, 0)
    keys.store.commit()
    disk.flush(keys.store.engine)
    return keys, disk


def watch(keys: KVStateMachine, options: int) -> Watcher:
    watcher = Watcher(KeyInterval(b"k", b"l"), 0, options)
    keys.hub.watch(watcher, keys.store)
    return watcher


def previous_values(keys: KVStateMachine) -> dict[Watcher, list[bytes]]:
    while keys.hub.has_unsynced:
        keys.hub.catch_up(keys.store)
    found: dict[Watcher, list[bytes]] = {}
    for batch in keys.hub.take_batches():
        events = rpc.WatchResponse.FromString(b"".join(batch.events)).events
        for watcher in batch.watchers:
            found.setdefault(watcher, []).extend(event.prev_kv.value for event in events)
    return found


def test_previous_versions_are_read_together_and_a_watcher_may_join_meanwhile() -> None:
    keys, _ = on_disk()
    watchers = [watch(keys, WITH_PREV_KV)]
    while keys.apply(DELETION, POSITION) is UNFINISHED:
        assert (keys.store.revision, keys.hub.has_batches) == (2, False)
        watchers.append(watch(keys, WITH_PREV_KV))
    assert 2 < len(watchers) < COUNT // 10
    assert previous_values(keys) == dict.fromkeys(watchers, VALUES)


def test_a_write_continues_when_the_watcher_that_it_waits_for_leaves() -> None:
    keys, _ = on_disk()
    leaving = watch(keys, WITH_PREV_KV)
    staying = watch(keys, 0)
    assert keys.apply(DELETION, POSITION) is UNFINISHED
    keys.hub.leave(leaving)
    assert keys.apply(DELETION, POSITION) is not UNFINISHED
    assert previous_values(keys) == {staying: [b""] * COUNT}


def test_a_received_store_ends_the_wait() -> None:
    (keys, _), (received, _) = on_disk(), on_disk()
    watcher = watch(keys, WITH_PREV_KV)
    assert keys.apply(DELETION, POSITION) is UNFINISHED
    keys.replace(received.store)
    put = command.Command(command.PUT, PutRequest(b"k005", b"new"))
    while keys.apply(put, POSITION) is UNFINISHED:
        pass
    assert (len(keys.store.live), previous_values(keys)) == (COUNT, {watcher: [VALUES[5]]})


@pytest.mark.parametrize("is_awaited", [False, True])
def test_only_the_member_that_responds_reads_values_for_the_response(is_awaited: bool) -> None:
    keys, disk = on_disk()
    watch(keys, 0)
    request = rpc.TxnRequest(
        compare=[{"key": b"k", "range_end": b"l", "target": "VERSION", "version": 1}],
        success=[
            {"request_range": {"key": b"k000"}},
            {"request_put": {"key": b"k001", "prev_kv": True, "ignore_lease": True}},
            {"request_delete_range": {"key": b"k002", "range_end": b"l", "prev_kv": True}},
        ],
    )
    txn = command.Command(command.TXN, read_txn(request.SerializeToString()))
    while keys.apply(txn, EntryPosition(1, 1, V3_ENGINE, is_awaited)) is UNFINISHED:
        pass
    assert (len(keys.store.live), disk.read_count) == (2, COUNT if is_awaited else 0)
