"""A kill and a power cut before every file operation that changes the disk.

Each scenario runs once, and copies the disk at each of those operations. A member is then started
on each copy. It must have every acknowledged write, and no file that nothing needs.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import NamedTuple

import pytest

from etcdpy.server.engine import log_shrinking
from tests.server.engine.simulated_member import Disk, SimulatedMember, in_loop, running
from tests.store.simulated_files import SimulatedFiles

pytestmark = pytest.mark.slow

CHANGES = ("create", "write", "truncate", "fdatasync", "fsync_dir", "rename", "unlink", "mkdir")


class Crash(NamedTuple):
    name: str
    files: SimulatedFiles
    acknowledged_count: int  # the number of digests that were acknowledged


class Recording:
    """The digest after each command, and the disk before each operation."""

    def __init__(self, member: SimulatedMember, survival: float | None, *, is_kill: bool) -> None:
        self.digests = [member.keys.digest()]
        self.crashes: list[Crash] = []
        self._member = member
        self._survival = survival
        self._is_kill = is_kill
        member.disk.files.on_operation = self._copy

    def _copy(self, operation: str, path: str) -> None:
        if operation in CHANGES:
            disk = self._member.disk
            count = len(self.digests)
            files = disk.killed() if self._is_kill else disk.files.crash(self._survival)
            self.crashes.append(Crash(f"{operation} {path}", files, count))

    async def do(self, command: Awaitable[object]) -> None:
        await command
        self.digests.append(self._member.keys.digest())

    def has(self, operation: str, suffix: str) -> bool:
        names = [crash.name for crash in self.crashes]
        return any(name.startswith(operation) and name.endswith(suffix) for name in names)


@pytest.fixture(autouse=True)
def _shrink_any_log(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(log_shrinking, "WAL_BYTES_MIN", 0)


async def write_and_snapshot(member: SimulatedMember, recording: Recording) -> None:
    for key in (b"a", b"b"):  # the second snapshot appends to the file of the first
        await recording.do(member.put(key, 10_000))
        await member.snapshot()
    assert recording.has("write", ".versions")
    assert recording.has("rename", "taken.snapshot.tmp")


async def rewrite_and_remove(member: SimulatedMember, recording: Recording) -> None:
    await recording.do(member.delete(b"gone"))
    await recording.do(member.put(b"a", 100))
    await recording.do(member.compact())
    await member.release_files()
    assert recording.has("create", ".versions")
    assert recording.has("unlink", ".versions")
    await member.until(lambda: recording.has("unlink", ".segment"))


async def check_restart(crash: Crash, digests: list[bytes], *, cuts_power: bool) -> None:
    disk = Disk(crash.files)
    async with running(disk) as member:
        digest = member.keys.digest()
        count = crash.acknowledged_count
        assert digest in digests[count - 1 : count + 1], crash.name
        await member.until(lambda: not member.runner.writer.job.is_running, ticks=False)
        assert member.version_names() <= member.store_names() | member.snapshot_names(), crash.name
        names = member.storage.snapshots.files.list_names(member.storage.snapshots.directory)
        assert all(name.endswith(".snapshot") for name in names), (crash.name, names)
    assert not disk.open_paths
    if cuts_power:  # the restart must not have relied on anything that was only in the page cache
        async with running(Disk(disk.files.crash(0.0))) as member:
            assert member.keys.digest() == digest, crash.name


@pytest.mark.parametrize("scenario", [write_and_snapshot, rewrite_and_remove])
@pytest.mark.parametrize(
    ("is_kill", "survival"),
    [
        pytest.param(True, None, id="kill", marks=pytest.mark.soak),
        pytest.param(False, 0.0, id="all unsynced data is lost"),
        pytest.param(False, 0.5, id="some is lost", marks=pytest.mark.soak),
    ],
)
@in_loop
async def test_a_crash_loses_nothing_and_leaks_no_file(
    scenario: Callable[[SimulatedMember, Recording], Awaitable[None]],
    is_kill: bool,
    survival: float | None,
) -> None:
    disk = Disk()
    async with running(disk) as member:
        await asyncio.gather(member.fill(b"gone", 3, 100_000), member.fill(b"kept", 3, 2_000))
        await member.snapshot()
    async with running(disk) as member:
        recording = Recording(member, survival, is_kill=is_kill)
        await scenario(member, recording)
    disk.files.on_operation = None
    while recording.crashes:
        await check_restart(recording.crashes.pop(), recording.digests, cuts_power=is_kill)
