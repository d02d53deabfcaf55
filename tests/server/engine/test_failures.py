"""Failed writes, damaged files, and stopping in the middle of each job."""

import asyncio
import errno
import os

import pytest

from etcdpy.mvcc.engine.version_file import versions_name
from tests.server.engine.simulated_member import (
    VERSIONS,
    Disk,
    add_sparse_file,
    discard_gone,
    in_loop,
    running,
)


@pytest.mark.parametrize("part", [".versions", ".index"])
@pytest.mark.parametrize("operation", ["create", "write"])
@in_loop
async def test_a_full_disk_postpones_the_versions_and_the_snapshot(
    operation: str, part: str, caplog: pytest.LogCaptureFixture
) -> None:
    def fail(name: str, path: str) -> None:
        if name == operation and path.endswith(part):
            raise OSError(errno.ENOSPC, "No space left on device")

    disk = Disk()
    async with running(disk) as member:
        await member.put(b"a", 10_000)
        disk.before = fail
        await member.begin_snapshot()
        await member.until(lambda: "postponed the snapshot" in caplog.text)
        await member.put(b"b", 10_000)
        disk.before = None
        member.replica.snapshotter._retry_s = 0.0
        await member.snapshot()
        digest = member.keys.digest()
    async with running(Disk(disk.files.crash(0.0))) as member:
        assert member.keys.digest() == digest


@pytest.mark.parametrize(
    ("operation", "number"),
    [("create", errno.EIO), ("write", errno.EIO), ("fdatasync", errno.ENOSPC)],
)
@in_loop
async def test_a_failed_write_stops_the_member_and_loses_nothing(
    operation: str, number: int
) -> None:
    def fail(name: str, path: str) -> None:
        if name == operation and path.startswith(VERSIONS):
            raise OSError(number, os.strerror(number))

    disk = Disk()
    async with running(disk) as member:
        await member.put(b"a", 10_000)
        digest = member.keys.digest()
        disk.before = fail
        await member.begin_snapshot()
        await member.until(lambda: member.failures)
    assert VERSIONS in str(member.failures[0])
    assert disk.list_names("/data/member/snapshots") == []
    assert not disk.open_paths
    async with running(Disk(disk.files)) as member:
        assert member.keys.digest() == digest


@pytest.mark.parametrize(
    ("operation", "part"),
    [("read", ".index"), ("write", ".versions"), ("write", ".tmp"), ("unlink", ".versions")],
)
@in_loop
async def test_a_stop_waits_for_the_job_in_progress(operation: str, part: str) -> None:
    disk = Disk()
    async with running(disk) as member:
        await add_sparse_file(member, b"a")
        await discard_gone(member)
        digest = member.keys.digest()
        gate = disk.block(operation, part)
        await member.until(lambda: gate.is_reached)
        asyncio.get_running_loop().call_later(0.01, gate.open)
    assert not member.failures
    assert not disk.open_paths
    assert asyncio.all_tasks() == {asyncio.current_task()}
    assert all(name.endswith(".snapshot") for name in disk.list_names("/data/member/snapshots"))
    async with running(Disk(disk.files)) as member:
        assert member.keys.digest() == digest


@pytest.mark.parametrize("is_snapshot_damaged", [True, False])
@in_loop
async def test_a_restart_falls_back_to_the_previous_snapshot(is_snapshot_damaged: bool) -> None:
    disk = Disk()
    async with running(disk) as member:
        await add_sparse_file(member, b"a")
        previous = member.storage.snapshot_meta()
        before = member.version_names()
        await discard_gone(member)
        member.runner.rewriter.check()
        await member.until(lambda: member.runner.rewriter.rewritten_bytes, ticks=False)
        await member.snapshot()
        digest = member.keys.digest()
        path = member.storage.snapshots.listing().snapshots[0].path
        if not is_snapshot_damaged:
            path = f"{VERSIONS}/{versions_name(member.keys.store.engine.files[0].number)}"
    async with running(disk) as member:  # a restart keeps the files of both snapshots
        assert before < member.version_names()
    disk.files.poke(path, b"damaged")
    async with running(disk) as member:
        assert (member.storage.snapshot_meta(), member.keys.digest()) == (previous, digest)
        await member.snapshot()
    async with running(disk) as member:
        assert member.keys.digest() == digest
