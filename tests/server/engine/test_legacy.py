"""The engine below feature level 5, and while the level rises."""

import errno

import pytest

from etcdpy.base.levels import LATEST, V3_ENGINE
from etcdpy.server.engine.legacy import SPARE_BYTES
from etcdpy.store.files import ROOM_BYTES_MIN
from tests.server.engine.rig import VERSIONS, Disk, in_loop, running

OLD_LEVEL = V3_ENGINE - 1


async def old_member(max_feature_level: int = OLD_LEVEL) -> tuple[Disk, bytes]:
    """Return the disk and the digest of a member whose snapshot has more than one batch."""
    disk = Disk()
    async with running(disk, OLD_LEVEL, max_feature_level=max_feature_level) as rig:
        await rig.fill(b"a", 4, 300_000)
        await rig.snapshot()
        await rig.until(rig.store_names)
        return disk, rig.keys.digest()


@in_loop
async def test_a_member_without_room_serves_and_announces_the_old_level(
    caplog: pytest.LogCaptureFixture,
) -> None:
    disk, digest = await old_member()
    disk.files.free_bytes = ROOM_BYTES_MIN + SPARE_BYTES
    async with running(disk, OLD_LEVEL) as rig:
        assert (rig.start.level_max, rig.keys.digest()) == (OLD_LEVEL, digest)
        assert "keeps the cluster below feature level 5" in caplog.text
        await rig.put(b"b", 10_000)
        await rig.snapshot()
        digest = rig.keys.digest()
        assert not rig.version_names()
    disk.files.free_bytes = None
    async with running(disk, OLD_LEVEL) as rig:
        assert (rig.start.level_max, rig.keys.digest()) == (LATEST, digest)


@pytest.mark.parametrize("format_version", [OLD_LEVEL, V3_ENGINE])
@in_loop
async def test_scratch_files_are_removed_before_they_are_rebuilt(format_version: int) -> None:
    disk, digest = await old_member(format_version)
    operations = []
    disk.before = lambda name, path: operations.append(name) if VERSIONS in path else None
    async with running(disk, OLD_LEVEL) as rig:
        assert rig.keys.digest() == digest
    assert operations.index("unlink") < operations.index("available_bytes")


@in_loop
async def test_a_failed_write_is_not_fatal_below_the_level(
    caplog: pytest.LogCaptureFixture,
) -> None:
    def fail(operation: str, path: str) -> None:
        if operation == "write" and path.endswith(".index"):
            raise OSError(errno.ENOSPC, "No space left on device")

    disk = Disk()
    async with running(disk, OLD_LEVEL) as rig:
        disk.before = fail
        await rig.fill(b"a", 4, 300_000)
        await rig.until(lambda: "new versions of keys stay in memory" in caplog.text)
        disk.before = None
        await rig.raise_level(V3_ENGINE)
        await rig.snapshot()
        digest = rig.keys.digest()
    async with running(Disk(disk.files.crash(0.0))) as rig:
        assert rig.keys.digest() == digest


@in_loop
async def test_lack_of_room_for_an_old_snapshot_is_not_fatal_once_the_level_has_risen() -> None:
    async with running(Disk(), OLD_LEVEL) as rig:
        rig.disk.files.free_bytes = ROOM_BYTES_MIN + SPARE_BYTES
        gate = rig.disk.block("available_bytes", VERSIONS)
        try:
            await rig.fill(b"a", 4, 300_000)
            await rig.until(lambda: gate.is_reached)
            await rig.raise_level(V3_ENGINE)
        finally:
            gate.open()
        await rig.until(rig.store_names)


@pytest.mark.parametrize("operation", ["write", "fdatasync"])  # before and after its final rows
@in_loop
async def test_the_level_may_rise_during_a_snapshot(operation: str) -> None:
    disk = Disk()
    async with running(disk, OLD_LEVEL, max_feature_level=OLD_LEVEL) as rig:
        await rig.put(b"a", 10_000)
    async with running(disk, OLD_LEVEL) as rig:
        gate = disk.block(operation, "taken.snapshot.tmp")
        try:
            await rig.begin_snapshot()
            await rig.until(lambda: gate.is_reached)
            await rig.raise_level(V3_ENGINE)
        finally:
            gate.open()
        await rig.put(b"b", 10_000)
        await rig.snapshot()
        await rig.until(lambda: set(rig.snapshot_levels()) == {V3_ENGINE})
        digest = rig.keys.digest()
    async with running(Disk(disk.files.crash(0.0))) as rig:
        assert rig.keys.digest() == digest


@in_loop
async def test_max_snapshots_0_keeps_the_old_snapshots() -> None:
    disk, _ = await old_member()
    async with running(disk, max_snapshots=0) as rig:
        await rig.snapshot()
        await rig.snapshot()
        rig.runner.tick()
        await rig.until(lambda: not rig.runner._migration.is_running, ticks=False)
        assert rig.snapshot_levels() == [V3_ENGINE, V3_ENGINE, OLD_LEVEL]


@in_loop
async def test_the_purge_may_find_an_old_snapshot_already_removed() -> None:
    def remove_first(operation: str, path: str) -> None:
        if operation == "unlink" and path.endswith(".snapshot"):
            disk.files.remove(path.replace("/data/snapshots", "/data/member/snapshots"))

    disk, _ = await old_member()
    async with running(disk, max_snapshots=2) as rig:
        await rig.snapshot()
        disk.before = remove_first
        await rig.snapshot()
        assert not rig.failures
        assert rig.snapshot_levels() == [V3_ENGINE, V3_ENGINE]
