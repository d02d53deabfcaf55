"""The Storage that consensus uses. Its in-memory view never gets ahead of the disk."""

import errno
import os
import random
import subprocess
import sys
from pathlib import Path

import pytest

from etcdpy.base.errors import FatalError
from etcdpy.consensus import interfaces
from etcdpy.consensus.messages import ConfState, Entry, HardState, SnapshotMeta
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.disk.files import OsFiles
from etcdpy.store.snapshots.file_format import FIRST_MACHINE
from etcdpy.store.storage import Storage
from etcdpy.store.wal.writer import Limits
from tests.store.helpers import (
    CONF,
    LOG,
    METADATA,
    SNAPSHOTS,
    Member,
    entries_in,
    entry,
    receive_snapshot,
    save_snapshot,
    segment_paths,
    simulated,
    state_of,
    write_rows,
)


@pytest.fixture
def member() -> Member:
    started = Member(simulated(), Limits())
    started.start()
    return started


def test_storage_implements_the_consensus_interface(member: Member) -> None:
    storage: interfaces.Storage = member.storage
    assert storage.initial_state() == (HardState(), SnapshotMeta())
    assert (storage.first_index(), storage.last_index(), storage.term(0)) == (1, 0, 0)


def test_storage_returns_the_types_of_consensus(member: Member) -> None:
    member.extend(3)
    member.snapshot()
    member.extend(2)
    member.stop()
    member.start()
    hard_state, meta = member.storage.initial_state()
    (first, *_) = member.storage.entries(3, 4, 0)
    assert isinstance(hard_state, HardState)
    assert isinstance(meta, SnapshotMeta)
    assert isinstance(meta.conf, ConfState)
    assert isinstance(first, Entry)


def test_written_entries_are_not_readable_before_they_are_stable(member: Member) -> None:
    batch = (HardState(1, 1, 1), [entry(1), entry(2)])
    member.storage.write(*batch)
    assert member.storage.last_index() == 0
    assert member.storage.initial_state()[0] == HardState()
    member.storage.mark_persisted(*batch)
    assert member.storage.entries(1, 3, 10**6) == batch[1]
    assert member.storage.initial_state()[0] == batch[0]


def test_an_empty_write_does_no_io(member: Member) -> None:
    before = member.files.operation_count
    member.storage.write(None, [])
    member.storage.mark_persisted(None, [])
    assert member.files.operation_count == before


def test_a_rewritten_tail_replaces_the_view(member: Member) -> None:
    member.extend(4)
    member.rewrite(2)
    assert member.storage.last_index() == 2
    assert member.storage.term(1) == 2
    with pytest.raises(LookupError):
        member.storage.entries(1, 4, 10**6)


def test_the_log_is_not_compacted_before_its_snapshot_is_durable(member: Member) -> None:
    member.extend(5)
    member.extend(1)
    with pytest.raises(FatalError, match="will not compact the log to 1: the newest snapshot is"):
        member.storage.compact(1)
    member.snapshot()
    member.storage.compact(4)
    assert member.storage.first_index() == 6
    assert member.storage.term(5) == 1


def test_a_snapshot_of_entries_that_are_not_durable_is_rejected(member: Member) -> None:
    member.extend(2)
    with pytest.raises(FatalError, match="will not take a snapshot at 3: the log ends at 2"):
        save_snapshot(member.storage, SnapshotMeta(3, 1, CONF), [])


@pytest.mark.parametrize("meta", [SnapshotMeta(2, 9, CONF), SnapshotMeta(3, 1, CONF)])
def test_a_snapshot_of_another_log_is_rejected(member: Member, meta: SnapshotMeta) -> None:
    member.extend(2)
    with pytest.raises(FatalError, match="does not match the log"):
        member.storage.snapshot_saved(meta)


def test_an_older_snapshot_does_not_hide_a_newer_one(member: Member) -> None:
    member.extend(3)
    member.extend(1)
    member.snapshot()
    newest = member.storage.snapshot_meta()
    assert newest.index == 3
    member.storage.snapshot_saved(SnapshotMeta(1, 1, CONF))
    assert member.storage.snapshot_meta() == newest


def test_the_newest_snapshot_can_be_sent(member: Member) -> None:
    assert member.storage.open_snapshot() is None
    member.extend(3)
    member.extend(1)
    member.snapshot()
    reader = member.storage.open_snapshot()
    assert reader is not None
    with reader:
        assert reader.meta == (3, 1, CONF)
        assert entries_in(reader.rows()) == list(member.state.entries[:3])


def test_a_missing_snapshot_is_named_in_the_error(member: Member) -> None:
    member.extend(3)
    member.extend(1)
    member.snapshot()
    path = f"{SNAPSHOTS}/{member.files.names('/data/member/snapshots')[0]}"
    member.files.remove(path)
    with pytest.raises(FatalError, match=f"snapshot {path}: cannot open it: no such file"):
        member.storage.open_snapshot()


def test_reading_rows_of_a_missing_snapshot_names_it(member: Member) -> None:
    member.extend(3)
    member.extend(1)
    member.snapshot()
    member.stop()
    data_dir = DataDir.open(member.files, "/data")
    recovered = Storage.recover(data_dir)
    path = f"{SNAPSHOTS}/{member.files.names('/data/member/snapshots')[0]}"
    member.files.remove(path)
    with pytest.raises(FatalError, match=f"snapshot {path}: cannot open it"):
        list(recovered.rows)


def test_an_installed_snapshot_replaces_log_and_view(member: Member) -> None:
    member.extend(3)
    member.install(10)
    storage = member.storage
    assert (storage.first_index(), storage.last_index()) == (11, 10)
    assert storage.initial_state() == (HardState(2, 0, 10), SnapshotMeta(10, 2, CONF))
    member.extend(2)
    member.stop()
    member.start()
    assert member.storage.last_index() == 12


def test_a_received_snapshot_can_be_read_before_it_is_installed(member: Member) -> None:
    member.extend(3)
    meta = SnapshotMeta(9, 2, CONF)
    receive_snapshot(member.storage, meta, [entry(9)])
    with member.storage.snapshots.open(meta, is_received=True) as reader:
        assert reader.meta == meta
        assert entries_in(reader.rows()) == [entry(9)]
    assert member.storage.snapshot_meta() == SnapshotMeta()
    assert member.storage.open_snapshot() is None
    member.stop()
    member.start()  # finds exactly the acknowledged state


def test_a_received_snapshot_cannot_be_read_before_it_is_complete(member: Member) -> None:
    meta = SnapshotMeta(9, 2, CONF)
    write_rows(member.storage.snapshots.begin_received(), FIRST_MACHINE, [entry(9)])
    with pytest.raises(FatalError, match=r"snapshot /data/.*\.received: cannot open it"):
        member.storage.snapshots.open(meta, is_received=True)


def test_a_snapshot_that_was_not_received_cannot_be_installed(member: Member) -> None:
    with pytest.raises(FatalError, match=f"cannot persist {SNAPSHOTS}/.*: no such file"):
        member.storage.install(SnapshotMeta(9, 1, CONF), HardState(1, 0, 9))


def test_an_ignored_snapshot_does_not_displace_the_fallback() -> None:
    member = Member(simulated(), Limits(snapshots_max=2))
    member.start()
    member.extend(3)
    member.extend(3)
    member.snapshot()
    (fallback,) = member.files.names(SNAPSHOTS)
    receive_snapshot(member.storage, SnapshotMeta(4, 1, CONF), [entry(4)])
    member.extend(3)
    member.snapshot()
    member.storage.purge()
    names = member.files.names(SNAPSHOTS)
    assert len(names) == 2
    assert fallback in names


def test_retention_removes_the_oldest_and_keeps_what_recovery_needs() -> None:
    member = Member(simulated(), Limits(segment_bytes=300, wals_max=2, snapshots_max=2))
    member.start()
    removed = []
    for _ in range(6):
        for _ in range(3):
            member.extend(2, size=60)
        member.snapshot()
        removed += member.storage.purge()
    names = member.files.names(SNAPSHOTS)
    assert [int(name[17:33], 16) for name in names] == [28, 34]
    assert len(segment_paths(member.files)) == len(member.storage._wal.segments) == 2
    assert len([path for path in removed if "/snapshots/" in path]) == 4
    member.stop()
    member.start()


def test_retention_of_0_keeps_all() -> None:
    member = Member(simulated(), Limits(segment_bytes=300, wals_max=0, snapshots_max=0))
    member.start()
    for _ in range(6):
        for _ in range(3):
            member.extend(2, size=60)
        member.snapshot()
        assert member.storage.purge() == []
    assert len(member.files.names(SNAPSHOTS)) == 6


def test_retention_ignores_snapshots_newer_than_the_one_in_use() -> None:
    """A snapshot that is renamed but not yet verified must not displace the one in use."""
    member = Member(simulated(), Limits(snapshots_max=1))
    member.start()
    member.extend(3)
    member.extend(3)
    member.snapshot()
    save_snapshot(member.storage, SnapshotMeta(5, 1, CONF), member.state.entries[:5])
    assert member.storage.purge() == []
    assert len(member.files.names(SNAPSHOTS)) == 2


def test_a_failed_removal_of_a_snapshot_names_it() -> None:
    member = Member(simulated(), Limits(snapshots_max=1))
    member.start()
    for _ in range(3):
        member.extend(3)
        member.snapshot()

    def on_operation(name: str, path: str) -> None:
        if name == "unlink":
            raise OSError(errno.EIO, os.strerror(errno.EIO), path)

    member.files.on_operation = on_operation
    with pytest.raises(FatalError, match=f"cannot remove {SNAPSHOTS}/.*: input/output error"):
        member.storage.purge()


@pytest.mark.parametrize(
    ("operation", "text"),
    [
        ("list_names", "cannot read /data/member/snapshots: input/output error"),
        ("fsync_dir", "cannot clean up /data/member/snapshots: input/output error"),
    ],
)
def test_an_error_in_the_snapshot_directory_prevents_startup(operation: str, text: str) -> None:
    member = Member(simulated())
    member.start()
    member.stop()

    def on_operation(name: str, path: str) -> None:
        if name == operation and path == SNAPSHOTS:
            raise OSError(errno.EIO, os.strerror(errno.EIO), path)

    member.files.on_operation = on_operation
    with pytest.raises(FatalError, match=f"^{text}$"):
        member.start()


def test_an_error_in_the_log_directory_prevents_startup() -> None:
    member = Member(simulated())
    member.start()
    member.stop()
    data_dir = DataDir.open(member.files, "/data")

    def on_operation(name: str, path: str) -> None:
        if name == "list_names" and path == LOG:
            raise OSError(errno.EIO, os.strerror(errno.EIO), path)

    member.files.on_operation = on_operation
    with pytest.raises(FatalError, match=f"^cannot read {LOG}: input/output error$"):
        Storage.recover(data_dir)


def test_a_log_that_vanishes_meanwhile_prevents_startup() -> None:
    member = Member(simulated())
    member.start()
    member.stop()
    data_dir = DataDir.open(member.files, "/data")
    for name in member.files.names(LOG):
        member.files.remove(f"{LOG}/{name}")
    with pytest.raises(FatalError, match=f"^no write-ahead log segment in {LOG}$"):
        Storage.recover(data_dir)


WRITER = """
import sys
from etcdpy.consensus.messages import Entry, HardState
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.disk.files import OsFiles
from etcdpy.store.wal.writer import Limits
from tests.store.helpers import create_store, entry
data_dir = DataDir.open(OsFiles(), sys.argv[1])
storage = create_store(data_dir, Limits(segment_bytes=3000))
for index in range(1, 10**9):
    storage.write(HardState(1, 1, index - 1), [entry(index)])
    print(index, flush=True)
"""


def test_writes_acknowledged_by_a_killed_process_survive(tmp_path: Path) -> None:
    """This runs on the real file system, over several segments."""
    path = str(tmp_path / "data")
    writer = subprocess.Popen(
        [sys.executable, "-c", WRITER, path], stdout=subprocess.PIPE, text=True
    )
    count = random.randint(100, 200)
    with writer:
        assert writer.stdout is not None
        for _ in range(count):
            acknowledged = int(writer.stdout.readline())
        writer.kill()
        acknowledged = max([acknowledged, *map(int, writer.stdout.read().split())])
    data_dir = DataDir.open(OsFiles(), path)
    recovered = Storage.recover(data_dir)
    storage: Storage = recovered.storage
    found = state_of(recovered)
    assert len(found.entries) in (acknowledged, acknowledged + 1)
    assert list(found.entries) == [entry(index + 1) for index in range(len(found.entries))]
    assert len(storage._wal.segments) > 2
    assert recovered.metadata == METADATA
    storage.close()
    data_dir.close()
