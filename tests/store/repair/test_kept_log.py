"""A log without a usable snapshot is compared with a peer's snapshot, and then joined to it."""

import pytest

from etcdpy.consensus.messages import HardState, SnapshotMeta
from etcdpy.consensus.terms import UNKNOWN, TermStart, start_of
from etcdpy.store.damage import DamagedStoreError
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.markers.rebuild_marker import REBUILD_NAME, Rebuild, find_rebuild, write_rebuild
from etcdpy.store.repair.kept_log import KeptLog
from etcdpy.store.storage import Storage
from etcdpy.store.wal.writer import Limits
from tests.store.helpers import CONF, DATA, Member, entry, log_of, simulated

LIMITS = Limits(segment_bytes=400, wals_max=0, snapshots_max=0)
#: After a snapshot at entry 5 of term 1. The entries up to 8 are committed.
ENTRIES = [entry(6), entry(7, 2), entry(8, 2), entry(9, 3), entry(10, 3)]
HARD_STATE = HardState(4, 2, 8)
SECOND = start_of(ENTRIES[1])
THIRD = start_of(ENTRIES[3])


@pytest.fixture
def data_dir():
    member = Member(simulated(), LIMITS)
    member.start()
    member.install(5)
    member.append(ENTRIES, HARD_STATE)
    member.stop()
    opened = DataDir.open(member.files, DATA)
    yield opened
    opened.close()


@pytest.mark.parametrize(
    ("index", "term", "hard_state", "kept"),
    [
        (5, 1, HARD_STATE, ENTRIES),
        (7, 2, HARD_STATE, ENTRIES[2:]),
        (9, 3, HardState(4, 2, 9), ENTRIES[4:]),
        (9, 4, HardState(4, 2, 9), []),
        (20, 3, HardState(4, 2, 20), []),
        (20, 5, HardState(5, 0, 20), []),
    ],
    ids=["start", "committed", "uncommitted", "overwritten", "ahead", "later term"],
)
def test_the_vote_and_the_entries_after_the_snapshot_stay(data_dir, index, term, hard_state, kept):
    log = KeptLog(data_dir)
    meta = SnapshotMeta(index, term, CONF)
    assert log.index_min == 5
    log.snapshots.begin_received().finish(meta)
    (finding,) = log.join(meta)
    assert ".snapshot.broken" in str(finding)
    storage = Storage.recover(data_dir, LIMITS).storage
    assert (storage.initial_state(), log_of(storage)) == ((hard_state, meta), kept)
    storage.close()


@pytest.mark.parametrize(
    ("index", "term", "starts", "evidence"),
    [
        (20, 3, [SECOND, THIRD], ""),
        (5, 1, [TermStart(1, 1, 99)], ""),
        (20, 4, [SECOND, TermStart(4, 9, 99)], ""),
        (20, 3, [TermStart(3, 15, UNKNOWN)], ""),
        (20, 3, [SECOND, THIRD._replace(fingerprint=99)], "term 3 starts with different entries"),
        (20, 3, [SECOND, THIRD._replace(index=10)], "term 3 starts with different entries"),
        (20, 4, [SECOND, TermStart(4, 8, 99)], "committed entry 8 in term 2"),
        (7, 1, [], "committed entry 7 in term 2"),
    ],
)
def test_a_conflict_is_found(data_dir, index, term, starts, evidence):
    found = KeptLog(data_dir).find_conflict(SnapshotMeta(index, term, CONF), starts)
    assert (evidence in found, bool(found)) == (True, bool(evidence))


def test_a_log_that_ends_before_a_snapshot_is_not_intact(data_dir):
    path = KeptLog(data_dir).snapshots.path_of(SnapshotMeta(11, 3, CONF))
    data_dir.files.close(data_dir.files.create(path))
    with pytest.raises(DamagedStoreError, match="the log ends before snapshot"):
        KeptLog(data_dir)


def test_a_damaged_marker_still_demands_a_rebuild(data_dir):
    assert find_rebuild(data_dir) is None
    rebuild = Rebuild(7, (1, 2), ("http://a:2380",))
    path = f"{DATA}/{REBUILD_NAME}"
    write_rebuild(data_dir, rebuild)
    assert find_rebuild(data_dir) == rebuild
    written = data_dir.files.peek(path)
    data_dir.files.poke(path, written.replace(data_dir.store_id.hex().encode(), b"00"))
    assert find_rebuild(data_dir) is None
    data_dir.files.poke(path, written[:-5])
    assert find_rebuild(data_dir) == Rebuild()
