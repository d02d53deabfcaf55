"""Reading etcd's write-ahead log: overwritten entries, torn writes and damage."""

import random
from pathlib import Path

import pytest

from etcdpy.cli.importing.errors import SourceError
from etcdpy.cli.importing.wal import EtcdLog
from tests.cli.importing.etcd_files import Wal

VALUE = b"x" * 1500


def positions(directory: Path, after: int = 0) -> list[tuple[int, int]]:
    return [(entry.index, entry.term) for entry in EtcdLog(directory).entries_after(after)]


def synced(count: int, value: bytes = VALUE) -> Wal:
    """Return a log in which each entry was written with a hard state that lags behind it."""
    wal = Wal()
    for index in range(1, count + 1):
        wal.entry(index, 1, value)
        wal.commit(index - 1)
    return wal


@pytest.mark.parametrize("seed", range(30))
def test_the_log_equals_a_list_whose_tail_later_leaders_overwrite(tmp_path, seed):
    rng = random.Random(seed)
    wal = Wal()
    expected = []
    term = 1
    for _ in range(60):
        if rng.random() < 0.2:
            term += 1
            del expected[max(0, len(expected) - rng.randrange(8)) :]
        if rng.random() < 0.1:
            wal.cut()
        expected.append((len(expected) + 1, term))
        wal.entry(*expected[-1], b"x" * rng.randrange(20))
    wal.save(tmp_path)
    after = rng.randrange(len(expected) + 1)
    assert positions(tmp_path, after) == expected[after:]
    assert EtcdLog(tmp_path).last == expected[-1]


@pytest.mark.parametrize("later", [[], [(4, 5)]])
def test_a_snapshot_from_the_leader_discards_a_conflicting_tail(tmp_path, later):
    wal = synced(6)
    wal.snapshot(3, 5)
    for index, term in later:
        wal.entry(index, term)
    wal.commit(3, 5)
    wal.save(tmp_path)
    assert (EtcdLog(tmp_path).first_index, positions(tmp_path, 3)) == (4, later)


def test_a_snapshot_from_the_leader_bridges_a_gap(tmp_path):
    wal = synced(2)
    wal.snapshot(50, 2)
    wal.commit(50, 2)
    wal.entry(51, 2)
    wal.save(tmp_path)
    log = EtcdLog(tmp_path)
    assert (log.first_index, log.snapshots, positions(tmp_path, 50)) == (51, [(50, 2)], [(51, 2)])


def test_a_snapshot_that_was_never_committed_is_ignored(tmp_path):
    wal = synced(2)
    wal.snapshot(50, 2)
    wal.entry(3, 1)
    wal.save(tmp_path)
    assert (EtcdLog(tmp_path).snapshots, positions(tmp_path, 2)) == ([], [(3, 1)])


@pytest.mark.parametrize("is_preallocated", [False, True])
def test_a_write_that_stops_at_any_byte_is_a_torn_tail(tmp_path, is_preallocated):
    wal = synced(3)
    wal.entry(4, 1, b"x" * 40)
    (path,) = wal.save(tmp_path)
    whole = bytes(wal.segments[0])
    for end in range(wal.offsets[3] + 1, len(whole.rstrip(b"\0")) - 1):
        path.write_bytes(whole[:end] + bytes(2000 * is_preallocated))
        log = EtcdLog(tmp_path)
        assert log.last.index == 3
        assert log.warnings[0].startswith(f"{path}: offset {wal.offsets[3]}: ignoring an incomp")


def test_a_lost_sector_in_the_last_batch_is_a_torn_tail(tmp_path):
    wal = synced(2)
    for index in (3, 4, 5):
        wal.entry(index, 1, VALUE)
    wal.commit(2)
    sector = wal.offsets[2] // 512 * 512 + 512
    wal.segments[0][sector : sector + 512] = bytes(512)
    wal.save(tmp_path)
    assert positions(tmp_path) == [(1, 1), (2, 1)]


@pytest.mark.parametrize("distance", [0, 512])
def test_a_lost_sector_before_synced_records_is_damage(tmp_path, distance):
    wal = synced(6)
    begin = wal.offsets[2] + distance
    wal.segments[0][begin : begin + 1024] = bytes(1024)
    (path,) = wal.save(tmp_path)
    with pytest.raises(SourceError, match=f"{path}: offset {wal.offsets[2]}: .* log continues"):
        EtcdLog(tmp_path)


def test_no_flipped_bit_changes_or_drops_an_entry_without_an_error(tmp_path):
    wal = synced(2, b"abc")
    wal.cut()
    wal.entry(3, 1, b"abc")
    wal.commit(3)
    paths = wal.save(tmp_path)
    expected = list(EtcdLog(tmp_path).entries_after(0))
    rng = random.Random(1)
    for path, segment in zip(paths, wal.segments, strict=True):
        whole = path.read_bytes()
        for offset in range(len(segment)):
            damaged = bytearray(whole)
            damaged[offset] ^= 1 << rng.randrange(8)
            path.write_bytes(damaged)
            try:
                found = list(EtcdLog(tmp_path).entries_after(0))
            except SourceError as error:
                found = expected if ".wal: offset " in str(error) else error
            assert found == expected, (path.name, offset)
        path.write_bytes(whole)


def three_segments(directory: Path) -> tuple[Wal, list[Path]]:
    wal = Wal()
    for index in range(1, 7):
        wal.entry(index, 1, VALUE)
        if index in (2, 4):
            wal.cut()
    return wal, wal.save(directory)


def test_purged_segments_only_move_the_first_index(tmp_path):
    three_segments(tmp_path)[1][0].unlink()
    assert (EtcdLog(tmp_path).first_index, positions(tmp_path, 4)) == (3, [(5, 1), (6, 1)])


def test_a_full_last_segment_causes_a_warning(tmp_path, monkeypatch):
    monkeypatch.setattr("etcdpy.cli.importing.wal._FULL_SEGMENT_BYTES", 2 * len(VALUE))
    _, paths = three_segments(tmp_path)
    paths[2].unlink()
    assert EtcdLog(tmp_path).warnings[0].startswith(f"{paths[1]} is full, but no segment follows")


def test_a_missing_segment_is_named_by_its_neighbours(tmp_path):
    _, paths = three_segments(tmp_path)
    paths[1].unlink()
    with pytest.raises(SourceError, match=f"missing between {paths[0].name} and {paths[2].name}"):
        EtcdLog(tmp_path)


@pytest.mark.parametrize(("extra", "named"), [(0, 2), (100, 1)])
def test_only_the_last_segment_may_end_early(tmp_path, extra, named):
    wal, paths = three_segments(tmp_path)
    paths[1].write_bytes(wal.segments[1][: wal.offsets[3] + extra])
    with pytest.raises(SourceError, match=f"{paths[named]}: offset"):
        EtcdLog(tmp_path)


@pytest.mark.parametrize(
    ("write", "text"),
    [
        (lambda wal: wal.entry(9, 1), "entry 9 follows entry 2"),
        (lambda wal: wal.entry(3, 1, kind=2), "entry 3 has the unknown type 2"),
        (lambda wal: wal.record(6, b""), "unknown record type 6"),
        (lambda wal: wal.record(1, b"\x08\x01"), "belongs to another member"),
        (lambda wal: wal.commit(3), "ends with entry 2, but entry 3 is committed"),
    ],
)
def test_valid_records_that_do_not_form_a_log_are_rejected(tmp_path, write, text):
    wal = synced(2)
    write(wal)
    wal.save(tmp_path)
    with pytest.raises(SourceError, match=rf"\.wal: offset \d+: .*{text}"):
        EtcdLog(tmp_path)
