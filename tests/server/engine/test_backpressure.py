"""A slow disk pauses apply without blocking the event loop or keeping it busy."""

import asyncio
import time

import pytest

from etcdpy.mvcc import command as commands
from etcdpy.mvcc.engine.batch import BATCH_BYTES
from etcdpy.pb.requests import PutRequest
from etcdpy.server.engine import writer
from etcdpy.server.member import replica
from tests.server.engine.rig import Disk, Rig, in_loop, running

VALUE_BYTES = 300_000


@pytest.fixture(autouse=True)
def _short_queue(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(writer, "QUEUE_BYTES_MAX", BATCH_BYTES)


async def count_applies(rig: Rig, monkeypatch: pytest.MonkeyPatch) -> int:
    """Return how often apply is retried during 100 iterations of the event loop."""
    calls = []
    apply = rig.replica.apply
    with monkeypatch.context() as patch:
        patch.setattr(replica, "BLOCKED_RETRY_S", 0.2)
        patch.setattr(rig.replica, "apply", lambda entries: calls.append(1) or apply(entries))
        for _ in range(100):
            await asyncio.sleep(0)
    return len(calls)


@pytest.mark.interpreted
@in_loop
async def test_apply_waits_for_a_stalled_writer(monkeypatch: pytest.MonkeyPatch) -> None:
    # With this limit, even applying nothing would count as slow.
    async with running(Disk(), experimental_warning_apply_duration="1ns") as rig:
        gate = rig.disk.block("write", ".versions")
        try:
            await rig.fill(b"a", 4, VALUE_BYTES)
            waiting, status = rig.put(b"b", 10), rig.replica.driver.status
            await rig.until(lambda: status.commit > status.applied)
            assert await count_applies(rig, monkeypatch) < 50
            assert not waiting.done()
        finally:
            gate.open()
        await rig.until(waiting.done)


@pytest.mark.interpreted
@in_loop
async def test_an_entry_waits_for_a_stalled_read(monkeypatch: pytest.MonkeyPatch) -> None:
    async with running(Disk()) as rig:
        await rig.put(b"a", 1_000)
        await rig.snapshot()
        rig.keys.store.engine.cache.discard(1)
        rig.disk.is_cache_cold, gate = True, rig.disk.block("read", ".versions")
        request = PutRequest(b"a", b"new")
        request.prev_kv = True
        try:
            waiting = rig.propose(commands.PUT, request)
            await rig.until(lambda: gate.is_reached)
            assert await count_applies(rig, monkeypatch) < 50
            assert not waiting.done()
        finally:
            gate.open()
        await rig.until(waiting.done)


@in_loop
async def test_on_a_slow_disk_the_queue_is_bounded_and_snapshots_complete() -> None:
    disk, sizes, snapshots = Disk(), [], set()
    async with running(disk, snapshot_count=5) as rig:
        disk.before = lambda _, path: time.sleep(0.01 if path.endswith(".versions") else 0)
        while len(snapshots) < 3 or len(sizes) < 30:
            await rig.put(b"%d" % len(sizes), VALUE_BYTES)
            sizes.append(rig.keys.store.engine.queue.size_bytes)
            snapshots.add(rig.storage.snapshot_meta().index)
            assert len(sizes) < 500
        digest = rig.keys.digest()
    assert max(sizes) < BATCH_BYTES + 2 * VALUE_BYTES
    async with running(Disk(disk.files.crash(0.0))) as rig:
        assert rig.keys.digest() == digest
