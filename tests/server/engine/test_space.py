"""Disk space is released after a compaction, also on a nearly full disk and under load."""

import asyncio
import errno
import gc
from collections.abc import Iterator

import pytest

from etcdpy.base.levels import V3_ENGINE
from etcdpy.base.system.daemon_threads import DaemonThreads
from etcdpy.mvcc.store import Store
from etcdpy.server.engine import rewriter, runner
from etcdpy.store.files import ROOM_BYTES_MIN
from tests.server.engine.rig import Disk, add_sparse_file, discard_gone, in_loop, running
from tests.tree import writes


@pytest.fixture
def without_collector() -> Iterator[None]:
    """A member freezes old objects, so files must be released without the garbage collector."""
    gc.disable()
    yield
    gc.enable()


@pytest.mark.usefixtures("without_collector")
@in_loop
async def test_an_idle_member_releases_files_and_then_stays_idle() -> None:
    async with running(Disk()) as rig:
        await add_sparse_file(rig, b"a")
        before = rig.version_names()
        await discard_gone(rig)
        await rig.release_files()
        assert not before & rig.version_names()
        await rig.until(lambda: not rig.is_taking_snapshot)
        applied = rig.replica.applier.applied
        rig.runner.tick()
        await rig.put(b"a", 1)
        assert rig.replica.applier.applied == applied + 1
        assert not [path for path in rig.disk.open_paths if path.rpartition("/")[2] in before]


@in_loop
async def test_the_log_shrinks_with_the_data() -> None:
    disk = Disk()

    def log_bytes() -> int:
        with disk.mutex:
            directory = "/data/member/log"
            names = disk.files.names(directory)
            return sum(len(disk.files._inode(f"{directory}/{name}").cached) for name in names)

    async with running(disk) as rig:
        await rig.fill(b"gone", 9, 500_000)
        await rig.fill(b"kept", 1, 500_000)
        await discard_gone(rig)
        digest = rig.keys.digest()
        await rig.until(lambda: log_bytes() < 500_000)
        newest = rig.storage.snapshots.listing().snapshots[0].path
    disk.files.poke(newest, b"damaged")  # the log still reaches back to the previous snapshot
    async with running(disk) as rig:
        assert rig.keys.digest() == digest


@in_loop
async def test_a_nearly_full_disk_is_freed_one_file_at_a_time() -> None:
    async with running(Disk()) as rig:
        await add_sparse_file(rig, b"a", kept_count=4)
        await add_sparse_file(rig, b"b", kept_count=1)
        cheapest = rig.keys.store.engine.files[1].number
        await discard_gone(rig)
        rig.disk.files.free_bytes = ROOM_BYTES_MIN + 200_000
        await rig.release_files()
        assert cheapest not in [file.number for file in rig.keys.store.engine.files]


@pytest.mark.usefixtures("without_collector")
@in_loop
async def test_a_failed_rewrite_leaves_no_file_and_is_retried(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def fail(operation: str, path: str) -> None:
        if operation == "write" and path.endswith(".index"):
            raise OSError(errno.ENOSPC, "No space left on device")

    threads = DaemonThreads("test")  # as in an embedded member, whose futures keep tracebacks
    loop = asyncio.get_running_loop()
    monkeypatch.setattr(rewriter, "to_thread", lambda *work: loop.run_in_executor(threads, *work))
    async with running(Disk()) as rig:
        await add_sparse_file(rig, b"a")
        await discard_gone(rig)
        rig.disk.before = fail
        await rig.until(lambda: "is not released yet" in caplog.text)
        await rig.until(lambda: rig.version_names() == rig.store_names())
        rig.disk.before, rig.runner.rewriter._retry_s = None, 0.0
        await rig.release_files()
    threads.shutdown()


@in_loop
async def test_frequent_compactions_do_not_starve_rewrites() -> None:
    async with running(Disk()) as rig:
        await add_sparse_file(rig, b"a")
        await discard_gone(rig)
        for _ in range(2_000):
            await rig.put(b"a", 1)
            await rig.compact()
            if not rig.keys.sweeper.is_done:
                rig.runner.tick()
            if rig.runner.rewriter.rewritten_bytes:
                break
        assert rig.runner.rewriter.rewritten_bytes


@in_loop
async def test_writes_compactions_and_snapshots_continue_during_a_rewrite() -> None:
    disk = Disk()
    async with running(disk) as rig:
        await add_sparse_file(rig, b"a", kept_count=2)
        await discard_gone(rig)
        gate = disk.block("read", ".index")
        try:
            await rig.until(lambda: gate.is_reached)
            await rig.delete(b"kepta000")  # which is being copied
            await rig.put(b"new", 10_000)
            await rig.compact()
            await rig.snapshot()
        finally:
            gate.open()
        await rig.release_files()
        digest = rig.keys.digest()
    async with running(Disk(disk.files.crash(0.0))) as rig:
        assert rig.keys.digest() == digest


@in_loop
async def test_a_large_v2_tree_is_not_written_for_every_snapshot_count() -> None:
    async with running(Disk(), snapshot_count=10) as rig:
        for at in range(6):
            writes.set_(rig.replica.tree, b"/1/%d" % at, value=bytes(1 << 20), now_ns=0)
        await rig.snapshot()
        index = rig.storage.snapshot_meta().index
        await rig.fill(b"small", 50, 100)
        assert not rig.is_taking_snapshot
        assert rig.storage.snapshot_meta().index == index
        for at in range(8):
            await rig.put(b"large%d" % at, 300_000)
        await rig.until(lambda: rig.storage.snapshot_meta().index > index)


@pytest.mark.usefixtures("without_collector")
@pytest.mark.parametrize(("operation", "part"), [("read", ".index"), ("write", ".versions")])
@in_loop
async def test_a_store_that_is_replaced_during_a_job_releases_its_files(
    operation: str, part: str
) -> None:
    async with running(Disk()) as rig:
        await add_sparse_file(rig, b"a")
        gate = rig.disk.block(operation, part)
        try:
            if operation == "read":  # by the rewriter
                await discard_gone(rig)
            else:
                await rig.fill(b"b", 4, 300_000)
            await rig.until(lambda: gate.is_reached)
            rig.keys.replace(Store())
            rig.runner.on_installed(rig.replica.applier.applied, V3_ENGINE)
            await rig.fill(b"c", 4, 300_000)
        finally:
            gate.open()
        await rig.until(lambda: rig.store_names() and rig.version_names() == rig.store_names())


@pytest.mark.parametrize("job", ["rewrite", "snapshot"])
@in_loop
async def test_a_physical_compaction_waits_for_a_job_that_delays_its_sweep(job: str) -> None:
    async with running(Disk()) as rig:
        await add_sparse_file(rig, b"a")
        await rig.put(b"b", 50_000)
        sizes: list[int] = []
        gate = rig.disk.block("write", ".versions")
        try:
            await (discard_gone(rig) if job == "rewrite" else rig.begin_snapshot())
            await rig.until(lambda: gate.is_reached)
            await asyncio.gather(*map(rig.delete, (b"b", b"gone", b"kept")))
            await rig.compact()
            rig.replica.compaction_runner.when_done(lambda: sizes.append(rig.keys.store.size_bytes))
        finally:
            gate.open()
        await rig.until(lambda: sizes)
        assert sizes[0] < 50_000


@in_loop
async def test_many_versions_make_a_snapshot_due(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runner, "REPLAYED_VERSIONS_MAX", 20)
    async with running(Disk()) as rig:
        await rig.fill(b"a", 20, 100)
        rig.runner.tick()
        assert not rig.is_taking_snapshot
        await rig.put(b"b", 100)
        await rig.until(
            lambda: rig.storage.snapshot_meta().index > 0 and not rig.is_taking_snapshot
        )
        index = rig.storage.snapshot_meta().index
        await rig.fill(b"c", 20, 100)
        rig.runner.tick()
        assert not rig.is_taking_snapshot
        assert rig.storage.snapshot_meta().index == index
