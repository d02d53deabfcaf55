"""What a restart does to the version files, and how much space it needs."""

import pytest

from etcdpy.base.errors import FatalError
from etcdpy.base.levels import V3_ENGINE
from etcdpy.mvcc.engine.batch import BATCH_BYTES
from tests.server.engine.rig import VERSIONS, Disk, Rig, discard_gone, in_loop, running


def _contents(disk: Disk) -> dict[str, bytes]:
    return {name: disk.files.peek(f"{VERSIONS}/{name}") for name in disk.files.names(VERSIONS)}


async def _fill_and_write(rig: Rig, prefix: bytes, count: int) -> None:
    await rig.fill(prefix, count, BATCH_BYTES)
    await rig.until(lambda: not rig.keys.store.engine.queue.has_batch, ticks=False)


@in_loop
async def test_a_restart_frees_the_tail_before_it_writes_it_again() -> None:
    disk = Disk()
    async with running(disk) as rig:
        await rig.fill(b"a", 3, 1000)
        await rig.snapshot()
        covered = _contents(disk)
        await _fill_and_write(rig, b"b", 4)
        digest, size_bytes = rig.keys.digest(), sum(map(len, _contents(disk).values()))

    def check_freed(operation: str, path: str) -> None:
        if operation == "create" and path.endswith(".versions"):
            found.append(_contents(disk))

    found: list[dict[str, bytes]] = []
    disk.before = check_freed
    for _ in range(2):
        async with running(disk) as rig:
            await rig.until(lambda: not rig.keys.store.engine.queue.has_batch, ticks=False)
            assert rig.keys.digest() == digest
        assert sum(map(len, _contents(disk).values())) == size_bytes
    assert found == [covered, covered]


@in_loop
async def test_a_restart_does_not_replay_much_that_was_compacted() -> None:
    """No snapshot names the compacted file, so nothing else would ask for one."""
    async with running(Disk()) as rig:
        await _fill_and_write(rig, b"gone", 3)
        await discard_gone(rig)
        index = rig.replica.applier.applied
        await rig.until(lambda: rig.storage.snapshot_meta().index >= index)


@pytest.mark.parametrize("level", [V3_ENGINE - 1, V3_ENGINE])
@in_loop
async def test_a_start_that_is_rejected_leaves_the_version_files_alone(level: int) -> None:
    disk = Disk()
    async with running(disk, level, max_feature_level=level) as rig:
        await _fill_and_write(rig, b"a", 2)
        await rig.snapshot()
        await _fill_and_write(rig, b"b", 2)
        wal_path = rig.start.data_dir.wal_path
    before = _contents(disk)
    (name,) = (name for name in disk.files.names(wal_path) if name.endswith(".segment"))
    disk.files.poke(f"{wal_path}/{name}", b"damaged")
    with pytest.raises(FatalError, match=name):
        async with running(disk, level, max_feature_level=level):
            pass
    assert _contents(disk) == before
