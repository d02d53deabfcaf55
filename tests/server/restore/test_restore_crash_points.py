"""A restore or a directory backup is interrupted at each file operation, by a crash or by ENOSPC.

Afterwards a member finds all of the data or refuses to start, and a restore can be repeated.
"""

import asyncio
import json
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from pathlib import Path

import pytest

from etcdpy.base.errors import ConfigError, FatalError
from etcdpy.base.levels import LATEST
from etcdpy.cli.etcdctl.commands.storage.data_dir import copy_store
from etcdpy.cluster.snapshots.restoring import restore as states_of
from etcdpy.mvcc import machine as keys_machine
from etcdpy.mvcc.digest import digest_of
from etcdpy.server.bootstrap.bootstrap import restorers_of
from etcdpy.server.restore.from_snapshot_file import restore
from etcdpy.server.settings.config import Config
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.directory.layout import FORMAT_NAME, LOCK_NAME, STORE_NAME
from etcdpy.store.storage import Storage
from tests.harness.snapshot_files import history, through_a_file
from tests.server.restore.disks import new_disk
from tests.store.helpers import DATA, SNAPSHOTS, Member, script, simulated, state_of
from tests.store.interruptions import interrupted
from tests.store.simulated_files import SimulatedCrash, SimulatedFiles

COPY = "/copy"


@pytest.fixture(scope="module")
def backup(tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("backup") / "backup.db"
    assert len(through_a_file(history(5), path).store.live) > 0
    return path


@pytest.fixture(scope="module")
def runner() -> Iterator[asyncio.Runner]:
    with asyncio.Runner() as made:
        yield made


def restorer(
    runner: asyncio.Runner, backup: Path, wal_path: str = ""
) -> Callable[[SimulatedFiles], None]:
    config = Config(data_dir=DATA, wal_dir=wal_path)

    def run(files: SimulatedFiles) -> None:
        with closing(DataDir.open(files, DATA, wal_path, is_for_restore=True)) as data_dir:
            runner.run(restore(config, data_dir, backup, verify_hash=False, bump=0))

    return run


def find_keys(files: SimulatedFiles, wal_path: str = "") -> bytes | None:
    """Return the digest of the keys that a member starts with, None if it would bootstrap."""
    with closing(DataDir.open(files, DATA, wal_path)) as data_dir:
        if data_dir.is_fresh:
            return None
        recovered = Storage.recover(data_dir)
        recovered.storage.close()
        assert data_dir.format_version == recovered.level == LATEST
        data_dir.versions.list_numbers()
        states = states_of(recovered.rows, restorers_of(data_dir))
        return digest_of(states[keys_machine.NUMBER])


def repeat_if_unfinished(
    files: SimulatedFiles, run: Callable[[SimulatedFiles], None], wal_path: str = ""
) -> str:
    """Complete an interrupted restore, and return the state that it was found in."""
    try:
        if find_keys(files, wal_path) is not None:
            return "complete"
        assert set(files.names(DATA)) <= {LOCK_NAME}
        state = "untouched"
    except ConfigError as error:
        if "is incomplete" not in str(error):
            raise
        state = "refused"
    if FORMAT_NAME in files.names(DATA):
        # Earlier releases accept these two states and no other.
        assert json.loads(files.peek(f"{DATA}/{FORMAT_NAME}"))["state"] not in ("creating", "ready")
    run(files)
    return state


@pytest.mark.slow
@pytest.mark.parametrize(
    ("wal_path", "stride"),
    [("", 3), *(pytest.param(path, 1, marks=pytest.mark.soak) for path in ("", "/log"))],
)
def test_an_interrupted_restore_never_starts_and_can_be_repeated(
    runner: asyncio.Runner, backup: Path, wal_path: str, stride: int
) -> None:
    run = restorer(runner, backup, wal_path)
    whole = new_disk()
    run(whole)
    expected = find_keys(whole.crash(0.0), wal_path)
    states = set()
    assert expected is not None
    for fault, files in interrupted(new_disk, run, stride):
        states.add(repeat_if_unfinished(files, run, wal_path))
        assert find_keys(files.crash(0.0), wal_path) == expected, fault
        assert len(files.names(SNAPSHOTS)) == 1, fault
    assert states == {"untouched", "refused", "complete"}


@pytest.mark.slow
@pytest.mark.parametrize("stride", [7, pytest.param(1, marks=pytest.mark.soak)])
def test_the_repetition_of_a_restore_can_be_interrupted_too(
    runner: asyncio.Runner, backup: Path, stride: int
) -> None:
    run = restorer(runner, backup)
    whole = new_disk()
    paths: list[str] = []
    whole.on_operation = lambda _, path: paths.append(path)
    run(whole)
    # The restore is complete once the store file is in place.
    last = paths.index(f"{DATA}/{STORE_NAME}.tmp")
    expected = find_keys(whole.crash(0.0))
    marked = new_disk()
    DataDir.open(marked, DATA).begin_restore()
    for first in range(last, marked.operation_count, -10 * stride):
        disk = new_disk(first)
        disk.crash_at = first
        with pytest.raises(SimulatedCrash):
            run(disk)
        for fault, files in interrupted(lambda disk=disk: disk.crash(1.0), run, stride):
            assert repeat_if_unfinished(files, run) != "untouched", fault
            assert find_keys(files) == expected, fault


def test_a_restore_onto_a_disk_without_a_free_byte_never_starts(
    runner: asyncio.Runner, backup: Path
) -> None:
    run = restorer(runner, backup)
    files = new_disk()
    files.free_bytes = 0
    with pytest.raises(FatalError, match="no space left on device"):
        run(files)
    files.free_bytes = None
    assert repeat_if_unfinished(files, run) == "refused"


def test_the_restore_of_a_damaged_backup_never_starts(
    runner: asyncio.Runner, backup: Path, tmp_path: Path
) -> None:
    files = new_disk()
    damaged = tmp_path / "damaged.db"
    damaged.write_bytes(backup.read_bytes()[:5000])
    with pytest.raises(ConfigError, match="can't be restored"):
        restorer(runner, damaged)(files)
    assert repeat_if_unfinished(files, restorer(runner, backup)) == "refused"


@pytest.mark.parametrize("damage", ["flipped", "truncated", "removed"])
def test_a_restored_member_refuses_to_start_without_its_snapshot(
    runner: asyncio.Runner, backup: Path, damage: str
) -> None:
    files = new_disk()
    restorer(runner, backup)(files)
    (path,) = (f"{SNAPSHOTS}/{name}" for name in files.names(SNAPSHOTS))
    whole = files.peek(path)
    if damage == "removed":
        files.remove(path)
    else:
        middle = len(whole) // 2
        rest = bytes([whole[middle] ^ 1]) + whole[middle + 1 :] if damage == "flipped" else b""
        files.poke(path, whole[:middle] + rest)
    before = files.names(SNAPSHOTS)
    with pytest.raises(FatalError, match="no usable snapshot covers the gap"):
        find_keys(files)
    assert files.names(SNAPSHOTS) == before


def back_up(files: SimulatedFiles) -> None:
    with closing(DataDir.open(files, DATA)) as data_dir:
        copy_store(data_dir, COPY)


def test_an_interrupted_directory_backup_is_complete_or_rejected() -> None:
    member = Member(simulated())
    states = set()
    script(member)
    for fault, files in interrupted(lambda: member.files.crash(1.0), back_up):
        try:
            copy = DataDir.open(files, COPY)
        except ConfigError as error:
            states.add("refused" if "is incomplete" in str(error) else str(error))
            continue
        if copy.is_fresh:
            assert files.names(COPY) == [LOCK_NAME], fault
            states.add("untouched")
        else:
            assert state_of(Storage.recover(copy)) == member.state, fault
            states.add("complete")
    assert states == {"untouched", "refused", "complete"}


def test_a_directory_backup_has_the_snapshot_that_a_crashed_member_was_installing() -> None:
    member = Member(simulated())
    member.start()
    member.extend(2)

    def crash_before_it_is_renamed(operation: str, path: str) -> None:
        if operation == "rename" and path.endswith(".received"):
            raise SimulatedCrash(path)

    member.files.on_operation = crash_before_it_is_renamed
    with suppress(SimulatedCrash):
        member.install(3)
    member.files.on_operation = None
    member.files.kill()
    assert member.files.names(SNAPSHOTS)[0].endswith(".received")
    back_up(member.files)
    assert state_of(Storage.recover(DataDir.open(member.files, COPY))) == member.next_state
