"""The migration of an old directory loses nothing, wherever it is interrupted or refused."""

from contextlib import closing
from functools import partial
from pathlib import Path
from typing import NamedTuple

import pytest

from etcdpy.base.errors import ConfigError, FatalError
from etcdpy.base.levels import LATEST
from etcdpy.cluster.snapshots import term_rows
from etcdpy.consensus.messages import Entry, HardState, SnapshotMeta
from etcdpy.consensus.terms import UNKNOWN
from etcdpy.mvcc.machine import NUMBER as KEYS
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.server.bootstrap.bootstrap import reopen
from etcdpy.server.engine.loading import read_manifest
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.disk.files import make_dirs, write_whole
from etcdpy.store.wal.writer import Limits
from tests.harness.old_directories import write_old_directory
from tests.harness.process import Kind, Member
from tests.integration.archives import unpack
from tests.store.helpers import DATA, SNAPSHOTS, create_store, log_of, simulated
from tests.store.interruptions import interrupted
from tests.store.simulated_files import SimulatedFiles

VERSIONS = f"{DATA}/member/versions"


class Loaded(NamedTuple):
    """All that a start finds, which determines the member's data."""

    hard_state: HardState
    meta: SnapshotMeta
    level: int
    tree_digest: bytes
    keys_digest: bytes
    entries: list[Entry]


def copy_to_simulated_disk(directory: Path) -> SimulatedFiles:
    files = simulated(page_bytes=4096)
    for path in sorted(directory.rglob("*")):
        target = f"{DATA}/{path.relative_to(directory)}"
        if path.is_dir():
            make_dirs(files, target)
        else:
            make_dirs(files, target.rpartition("/")[0])
            write_whole(files, target, path.read_bytes())
    return files


def unpack_to_simulated_disk(version: int, directory: Path) -> SimulatedFiles:
    unpack(f"format{version}-one", directory)
    return copy_to_simulated_disk(directory / "m1")


@pytest.fixture(scope="module")
def large_directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a directory of format 4 whose versions are written while its snapshot is read."""
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("large")) as member:
        write_old_directory(member)
    return member.data_dir


def open_only(files: SimulatedFiles, wal_dir: str = "") -> None:
    with closing(DataDir.open(files, DATA, wal_dir)) as data_dir:
        reopen(data_dir, Limits()).storage.close()


def load(files: SimulatedFiles) -> Loaded:
    """Open the directory as a member does, and check that nothing old or unused is left."""
    with closing(DataDir.open(files, DATA)) as data_dir:
        start = reopen(data_dir, Limits())
        with closing(start.storage) as storage:
            assert data_dir.format_version == LATEST
            assert set(files.names(DATA)) == {"LOCK", "etcdpy.format", "member"}
            assert all(name.endswith(".snapshot") for name in files.names(SNAPSHOTS))
            with storage.open_snapshot() as reader:
                named = {state.number for state in read_manifest(reader)}
            assert data_dir.versions.list_numbers() == named
            keys = KVStateMachine()
            keys.replace(start.states[KEYS])
            hard_state, meta = storage.initial_state()
            digests = (start.tree.digest(), keys.digest())
            return Loaded(hard_state, meta, start.level, *digests, log_of(storage))


def check_each_interruption(old: SimulatedFiles) -> None:
    expected = load(old.crash(1.0))
    for fault, files in interrupted(partial(old.crash, 1.0), open_only, skips_reads=True):
        assert load(files) == expected, fault
        if not fault.startswith("power loss"):
            # The second attempt must not rely on what the first has left in the page cache.
            assert load(files.crash(0.0)) == expected, fault


@pytest.mark.slow
@pytest.mark.parametrize(
    "version", [4, *(pytest.param(version, marks=pytest.mark.soak) for version in (1, 2, 3, 5))]
)
def test_a_crash_or_a_full_disk_at_each_step_loses_nothing(tmp_path: Path, version: int) -> None:
    """`tests/integration/upgrade/test_archives.py` compares the result with the recordings."""
    check_each_interruption(unpack_to_simulated_disk(version, tmp_path))


@pytest.mark.soak
def test_an_interruption_between_batches_of_versions_loses_nothing(large_directory: Path) -> None:
    check_each_interruption(copy_to_simulated_disk(large_directory))


def test_a_migrated_snapshot_keeps_its_level_and_knows_no_start_of_its_term(tmp_path: Path) -> None:
    files = unpack_to_simulated_disk(4, tmp_path)
    with closing(DataDir.open(files, DATA)) as data_dir:
        start = reopen(data_dir, Limits())
        start.storage.close()
    assert start.level == 4
    assert [term.fingerprint for term in start.states[term_rows.NUMBER]] == [UNKNOWN]


def test_a_second_start_does_not_migrate_again(tmp_path: Path) -> None:
    files = unpack_to_simulated_disk(4, tmp_path)
    open_only(files)
    before = files.contents(SNAPSHOTS) | files.contents(VERSIONS)
    open_only(files)
    assert files.contents(SNAPSHOTS) | files.contents(VERSIONS) == before


@pytest.mark.parametrize("snapshots_max", [5, 0])
def test_the_older_snapshots_are_removed_unless_all_are_to_be_kept(
    tmp_path: Path, snapshots_max: int
) -> None:
    """Each of them holds all values, also those that have been deleted since."""
    files = unpack_to_simulated_disk(4, tmp_path)
    before = sorted(files.names(f"{DATA}/snapshots"))
    assert len(before) > 1
    with closing(DataDir.open(files, DATA)) as data_dir:
        reopen(data_dir, Limits(snapshots_max=snapshots_max)).storage.close()
    assert sorted(files.names(SNAPSHOTS)) == (before[-1:] if snapshots_max else before)


def test_the_files_of_an_earlier_attempt_make_room_for_the_next(large_directory: Path) -> None:
    files = copy_to_simulated_disk(large_directory)
    assert files.names(VERSIONS)
    operations = []

    def record(operation: str, path: str) -> None:
        if path.startswith(f"{VERSIONS}/"):
            operations.append(operation)

    files.on_operation = record
    open_only(files)
    assert operations.index("unlink") < operations.index("create")


def test_a_full_disk_is_reported_with_the_remedy(large_directory: Path) -> None:
    files = copy_to_simulated_disk(large_directory)
    expected = load(files.crash(1.0))
    files.free_bytes = 100_000
    for _ in range(2):
        with pytest.raises(FatalError, match="no space left on device; no data is lost: free disk"):
            open_only(files)
    files.free_bytes = None
    assert load(files) == expected


def test_a_start_with_a_damaged_log_leaves_the_version_files_alone(large_directory: Path) -> None:
    """They may hold the only copy of the values that the log had."""
    files = copy_to_simulated_disk(large_directory)
    before = files.contents(VERSIONS)
    (segment,) = (path for path in files.contents(f"{DATA}/wal") if path.endswith(".segment"))
    files.poke(segment, b"damaged")
    with pytest.raises(FatalError, match=r"\.segment"):
        open_only(files)
    assert files.contents(VERSIONS) == before


def test_a_start_with_the_log_of_another_store_migrates_nothing(tmp_path: Path) -> None:
    files = unpack_to_simulated_disk(4, tmp_path)
    with closing(DataDir.open(files, "/other", "/fast")) as other:
        create_store(other).close()
    expected = load(files.crash(1.0))
    before = files.contents(DATA)
    with pytest.raises(ConfigError, match=r"belongs to another .* check --wal-dir"):
        open_only(files, "/fast")
    assert files.contents(DATA) == before | {f"{DATA}/LOCK": b""}
    assert load(files) == expected
