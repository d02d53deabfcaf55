"""An import reads etcd's log only from the entry that its snapshot and its database end with."""

import random
from pathlib import Path

import pytest

from etcdpy.cli.importing.errors import SourceError
from etcdpy.cli.importing.wal import EtcdLog
from etcdpy.cli.importing.wal_records import SegmentReader
from etcdpy.pb import v2_log
from etcdpy.pb.wire import MalformedError
from tests.cli.importing.etcd_files import (
    Wal,
    fingerprint,
    message,
    put,
    save_database,
    save_snap,
)
from tests.cli.importing.running import imported, rejected
from tests.cli.verify.checking import verify

SNAPSHOT = 450
LAST = 460


def save_long_directory(path: Path, applied: int = SNAPSHOT) -> tuple[Wal, list[Path]]:
    """Write five segments of 100 entries. Odd entries set a v2 key, and even ones a v3 key."""
    wal = Wal()
    for index in range(1, LAST + 1):
        v2_write = message({2: b"PUT", 3: b"/1/%d" % index, 4: b"v", 5: 0})
        wal.entry(index, 1, v2_write if index % 2 else put(b"%d" % index))
        wal.commit(index)
        if index - 2 in (250, SNAPSHOT):  # etcd saves a snapshot while it appends further entries
            wal.snapshot(index - 2, 1)
        if index % 100 == 0:
            wal.cut()
    save_database(path / "member/snap/db", applied)
    for index in (250, SNAPSHOT):
        save_snap(path, index, f"at {index}")
    return wal, wal.save(path / "member/wal")


def damage(wal: Wal, paths: list[Path], index: int, distance: int = 24) -> Path:
    """Change a byte in the frame of an entry, and return its segment."""
    path = paths[(index - 1) // 100]
    data = bytearray(path.read_bytes())
    data[wal.offsets[index - 1] + distance] ^= 0x40
    path.write_bytes(data)
    return path


@pytest.mark.parametrize("applied", [SNAPSHOT, 455, 350])
def test_the_records_before_the_snapshot_are_not_decoded(tmp_path, monkeypatch, applied):
    save_long_directory(tmp_path / "old", applied)
    decode = SegmentReader._decode
    decoded = []
    monkeypatch.setattr(SegmentReader, "_decode", lambda *all_: decoded.append(1) or decode(*all_))
    with imported(tmp_path / "old", tmp_path / "new") as (store, tree):
        assert len(store.live) == (LAST - applied + 1) // 2
        assert set(tree.find_node(b"/1").children) == {b"k", b"451", b"453", b"455", b"457", b"459"}
    assert len(decoded) < 2 * (LAST - min(applied, SNAPSHOT)) + 50  # the log has 920 records


@pytest.mark.parametrize("index", [50, 410])
def test_damage_before_the_snapshot_matters_only_to_verify(tmp_path, index):
    path = damage(*save_long_directory(tmp_path / "old"), index)
    with imported(tmp_path / "old", tmp_path / "new") as (store, _):
        assert len(store.live) == 5
    checked = verify(tmp_path / "old")
    assert (checked.code, f"{path}: offset" in checked.out + checked.err) == (1, True)


@pytest.mark.parametrize("distance", [0, 1, 9, 12, 20, 24])
@pytest.mark.parametrize(("applied", "index"), [(455, 451), (455, LAST), (350, 351)])
def test_damage_in_the_needed_part_is_rejected(tmp_path, applied, index, distance):
    path = damage(*save_long_directory(tmp_path / "old", applied), index, distance)
    before = fingerprint(tmp_path / "old")
    assert f"{path}: offset" in rejected(tmp_path / "old", tmp_path / "new")
    assert fingerprint(tmp_path / "old") == before


@pytest.mark.parametrize(("lost", "first"), [([SNAPSHOT], 251), ([250, SNAPSHOT], 1)])
def test_more_of_the_log_is_read_if_the_newest_snap_file_is_damaged(tmp_path, lost, first):
    save_long_directory(tmp_path / "old")
    for index in lost:
        save_snap(tmp_path / "old", index, "").write_bytes(b"")
    with imported(tmp_path / "old", tmp_path / "new") as (_, tree):
        names = set(tree.find_node(b"/1").children) - {b"k"}
    assert names == {b"%d" % index for index in range(first, LAST, 2)}


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(30))
def test_a_part_of_the_log_equals_the_end_of_the_whole(tmp_path, seed):
    """Later leaders overwrite entries on both sides of the place where the reading begins."""
    rng = random.Random(seed)
    wal = Wal()
    index = 0
    term = 1
    for _ in range(60):
        if rng.random() < 0.2:
            index = max(0, index - rng.randrange(8))
            term = term + 1
        if rng.random() < 0.1:
            wal.cut()
        index += 1
        wal.entry(index, term, b"x" * rng.randrange(20))
    wal.save(tmp_path)
    whole = EtcdLog(tmp_path)
    entries = list(whole.entries_after(0))
    for after in range(index + 1):
        part = EtcdLog(tmp_path, after=after)
        assert list(part.entries_after(after)) == entries[after:]
        assert (part.last, part.member_id) == (whole.last, whole.member_id)


def test_an_entry_that_changes_after_it_was_checked_is_rejected(tmp_path):
    wal, paths = save_long_directory(tmp_path)
    log = EtcdLog(paths[0].parent, after=SNAPSHOT)
    paths[-1].write_bytes(paths[-1].read_bytes().replace(b"/1/455", b"/1/555"))
    with pytest.raises(SourceError, match=f"offset {wal.offsets[454]}: entry 455: it has changed"):
        list(log.entries_after(SNAPSHOT))


def test_the_fast_decoder_of_v2_requests_agrees_with_the_general_one():
    rng = random.Random(1)
    matched = 0
    numbers = [0, 1, 300, 2**62, 2**64 - 1]
    texts = [b"", b"a", b'"(\0', b"x" * 127, b"x" * 200]
    for _ in range(2000):
        fields = {number: rng.randrange(2) for number in range(1, 18)}
        fields |= {number: rng.choice(numbers) for number in (1, 7, 9, 15)}
        fields |= {number: rng.choice(texts) for number in (3, 4, 6)}
        fields |= {2: rng.choice([b"PUT", b"POST", b"DELETE", b"QGET", b"SYNC"]), 11: 0}
        for optional in rng.sample([8, 17], rng.randrange(3)):
            del fields[optional]
        data = bytearray(message(fields))
        if rng.random() < 0.5:
            data[rng.randrange(len(data))] = rng.randrange(256)
        try:
            found = v2_log._match_v2_request(bytes(data))
        except MalformedError:
            with pytest.raises(MalformedError):
                v2_log._read(bytes(data), "Request", v2_log._REQUEST)
            continue
        if found is not None:
            matched += 1
            general = v2_log._read(bytes(data), "Request", v2_log._REQUEST)
            assert found == v2_log.V2Request(**general)
    assert matched > 1000
