"""A slow disk pauses apply without blocking the event loop or keeping it busy."""

import asyncio
import time

import pytest

from etcdpy.mvcc import command as commands
from etcdpy.mvcc.engine.batch import BATCH_BYTES
from etcdpy.pb.requests import PutRequest
from etcdpy.server.engine import writer
from etcdpy.server.replica import replica
from tests.server.engine.simulated_member import Disk, SimulatedMember, in_loop, running

VALUE_BYTES = 300_000


@pytest.fixture(autouse=True)
def _short_queue(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(writer, "QUEUE_BYTES_MAX", BATCH_BYTES)


async def count_applies(member: SimulatedMember, monkeypatch: pytest.MonkeyPatch) -> int:
    """Return how often apply is retried during 100 iterations of the event loop."""
    calls = []
    apply = member.replica.apply
    with monkeypatch.context() as patch:
        patch.setattr(replica, "BLOCKED_RETRY_S", 0.2)
        patch.setattr(member.replica, "apply", lambda entries: calls.append(1) or apply(entries))
        for _ in range(100):
            await asyncio.sleep(0)
    return len(calls)


@pytest.mark.interpreted
@in_loop
async def test_apply_waits_for_a_stalled_writer(monkeypatch: pytest.MonkeyPatch) -> None:
    # With this limit, even applying nothing would count as slow.
    async with running(Disk(), experimental_warning_apply_duration="1ns") as member:
        gate = member.disk.block("write", ".versions")
        try:
            await member.fill(b"a", 4, VALUE_BYTES)
            waiting = member.put(b"b", 10)
            status = member.replica.driver.status
            await member.until(lambda: status.commit > status.applied)
            assert await count_applies(member, monkeypatch) < 50
            assert not waiting.done()
        finally:
            gate.open()
        await member.until(waiting.done)


@pytest.mark.interpreted
@in_loop
async def test_an_entry_waits_for_a_stalled_read(monkeypatch: pytest.MonkeyPatch) -> None:
    async with running(Disk()) as member:
        await member.put(b"a", 1_000)
        await member.snapshot()
        member.keys.store.engine.cache.discard(1)
        member.disk.is_cache_cold, gate = True, member.disk.block("read", ".versions")
        request = PutRequest(b"a", b"new")
        request.prev_kv = True
        try:
            waiting = member.propose(commands.PUT, request)
            await member.until(lambda: gate.is_reached)
            assert await count_applies(member, monkeypatch) < 50
            assert not waiting.done()
        finally:
            gate.open()
        await member.until(waiting.done)


@in_loop
async def test_on_a_slow_disk_the_queue_is_bounded_and_snapshots_complete() -> None:
    disk = Disk()
    sizes = []
    snapshots = set()
    async with running(disk, snapshot_count=5) as member:
        disk.before = lambda _, path: time.sleep(0.01 if path.endswith(".versions") else 0)
        while len(snapshots) < 3 or len(sizes) < 30:
            await member.put(b"%d" % len(sizes), VALUE_BYTES)
            sizes.append(member.keys.store.engine.queue.size_bytes)
            snapshots.add(member.storage.snapshot_meta().index)
            assert len(sizes) < 500
        digest = member.keys.digest()
    assert max(sizes) < BATCH_BYTES + 2 * VALUE_BYTES
    async with running(Disk(disk.files.crash(0.0))) as member:
        assert member.keys.digest() == digest
