"""The engine below feature level 5, and while the level rises."""

import errno

import pytest

from etcdpy.base.levels import LATEST, V3_ENGINE
from etcdpy.server.engine.legacy import SPARE_BYTES
from etcdpy.store.disk.files import ROOM_BYTES_MIN
from tests.server.engine.simulated_member import VERSIONS, Disk, in_loop, running

OLD_LEVEL = V3_ENGINE - 1


async def old_member(max_feature_level: int = OLD_LEVEL) -> tuple[Disk, bytes]:
    """Return the disk and the digest of a member whose snapshot has more than one batch."""
    disk = Disk()
    async with running(disk, OLD_LEVEL, max_feature_level=max_feature_level) as member:
        await member.fill(b"a", 4, 300_000)
        await member.snapshot()
        await member.until(member.store_names)
        return disk, member.keys.digest()


@in_loop
async def test_a_member_without_room_serves_and_announces_the_old_level(
    caplog: pytest.LogCaptureFixture,
) -> None:
    disk, digest = await old_member()
    disk.files.free_bytes = ROOM_BYTES_MIN + SPARE_BYTES
    async with running(disk, OLD_LEVEL) as member:
        assert (member.start.level_max, member.keys.digest()) == (OLD_LEVEL, digest)
        assert "keeps the cluster below feature level 5" in caplog.text
        await member.put(b"b", 10_000)
        await member.snapshot()
        digest = member.keys.digest()
        assert not member.version_names()
    disk.files.free_bytes = None
    async with running(disk, OLD_LEVEL) as member:
        assert (member.start.level_max, member.keys.digest()) == (LATEST, digest)


@pytest.mark.parametrize("format_version", [OLD_LEVEL, V3_ENGINE])
@in_loop
async def test_scratch_files_are_removed_before_they_are_rebuilt(format_version: int) -> None:
    disk, digest = await old_member(format_version)
    operations = []
    disk.before = lambda name, path: operations.append(name) if VERSIONS in path else None
    async with running(disk, OLD_LEVEL) as member:
        assert member.keys.digest() == digest
    assert operations.index("unlink") < operations.index("available_bytes")


@in_loop
async def test_a_failed_write_is_not_fatal_below_the_level(
    caplog: pytest.LogCaptureFixture,
) -> None:
    def fail(operation: str, path: str) -> None:
        if operation == "write" and path.endswith(".index"):
            raise OSError(errno.ENOSPC, "No space left on device")

    disk = Disk()
    async with running(disk, OLD_LEVEL) as member:
        disk.before = fail
        await member.fill(b"a", 4, 300_000)
        await member.until(lambda: "new versions of keys stay in memory" in caplog.text)
        disk.before = None
        await member.raise_level(V3_ENGINE)
        await member.snapshot()
        digest = member.keys.digest()
    async with running(Disk(disk.files.crash(0.0))) as member:
        assert member.keys.digest() == digest


@in_loop
async def test_lack_of_room_for_an_old_snapshot_is_not_fatal_once_the_level_has_risen() -> None:
    async with running(Disk(), OLD_LEVEL) as member:
        member.disk.files.free_bytes = ROOM_BYTES_MIN + SPARE_BYTES
        gate = member.disk.block("available_bytes", VERSIONS)
        try:
            await member.fill(b"a", 4, 300_000)
            await member.until(lambda: gate.is_reached)
            await member.raise_level(V3_ENGINE)
        finally:
            gate.open()
        await member.until(member.store_names)


@pytest.mark.parametrize("operation", ["write", "fdatasync"])  # before and after its final rows
@in_loop
async def test_the_level_may_rise_during_a_snapshot(operation: str) -> None:
    disk = Disk()
    async with running(disk, OLD_LEVEL, max_feature_level=OLD_LEVEL) as member:
        await member.put(b"a", 10_000)
    async with running(disk, OLD_LEVEL) as member:
        gate = disk.block(operation, "taken.snapshot.tmp")
        try:
            await member.begin_snapshot()
            await member.until(lambda: gate.is_reached)
            await member.raise_level(V3_ENGINE)
        finally:
            gate.open()
        await member.put(b"b", 10_000)
        await member.snapshot()
        await member.until(lambda: set(member.snapshot_levels()) == {V3_ENGINE})
        digest = member.keys.digest()
    async with running(Disk(disk.files.crash(0.0))) as member:
        assert member.keys.digest() == digest


@in_loop
async def test_max_snapshots_0_keeps_the_old_snapshots() -> None:
    disk, _ = await old_member()
    async with running(disk, max_snapshots=0) as member:
        await member.snapshot()
        await member.snapshot()
        member.runner.tick()
        await member.until(lambda: not member.runner._migration.is_running, ticks=False)
        assert member.snapshot_levels() == [V3_ENGINE, V3_ENGINE, OLD_LEVEL]


@in_loop
async def test_the_purge_may_find_an_old_snapshot_already_removed() -> None:
    def remove_first(operation: str, path: str) -> None:
        if operation == "unlink" and path.endswith(".snapshot"):
            disk.files.remove(path.replace("/data/snapshots", "/data/member/snapshots"))

    disk, _ = await old_member()
    async with running(disk, max_snapshots=2) as member:
        await member.snapshot()
        disk.before = remove_first
        await member.snapshot()
        assert not member.failures
        assert member.snapshot_levels() == [V3_ENGINE, V3_ENGINE]
