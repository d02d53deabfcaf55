"""Which snapshot a restart uses, what it does with the others, and when it fails."""

import msgpack
import pytest

from etcdpy.base.errors import FatalError
from etcdpy.consensus.messages import HardState, SnapshotMeta
from etcdpy.store.findings import SnapshotSkipped
from etcdpy.store.snapshots.directory import RECEIVED_NAME, TAKEN_NAME
from etcdpy.store.wal.record import (
    BATCH,
    decode_segment_header,
    encode_frame,
    encode_segment_header,
)
from etcdpy.store.wal.writer import Limits
from tests.store.helpers import (
    CONF,
    SNAPSHOTS,
    Member,
    entry,
    open_store,
    receive_snapshot,
    save_snapshot,
    segment_paths,
    simulated,
    state_of,
)

KEEP_ALL = Limits(segment_bytes=400, wals_max=0, snapshots_max=0)
PURGE = Limits(segment_bytes=400, wals_max=1, snapshots_max=0)


def with_snapshots(limits: Limits = KEEP_ALL) -> tuple[Member, list[str]]:
    """Return a stopped member with two snapshots, and their paths, older first."""
    member = Member(simulated(), limits)
    member.start()
    for _ in range(2):
        for _ in range(5):
            member.extend(2, size=60)
        member.snapshot()
        member.purge()
    member.extend(1)
    member.stop()
    paths = [f"{SNAPSHOTS}/{name}" for name in member.files.names(SNAPSHOTS)]
    assert len(paths) == 2
    return member, paths


def corrupt(member: Member, path: str, position: int = -20) -> None:
    data = bytearray(member.files.peek(path))
    data[position] ^= 1
    member.files.poke(path, bytes(data))


def test_the_newest_snapshot_is_used() -> None:
    member, _ = with_snapshots()
    member.start()
    assert member.storage.snapshot_meta() == SnapshotMeta(18, 1, CONF)
    assert member.findings == []


@pytest.mark.parametrize(("damaged", "index"), [(1, 8), (2, 0)])
def test_an_older_snapshot_replaces_a_damaged_one_if_the_log_reaches_back(
    damaged: int, index: int
) -> None:
    member, paths = with_snapshots()
    for path in paths[2 - damaged :]:
        corrupt(member, path)
    member.start()
    assert member.storage.snapshot_meta().index == index
    skipped = [note for note in member.findings if isinstance(note, SnapshotSkipped)]
    assert [note.found_path for note in skipped] == paths[::-1][:damaged]
    for note in skipped:
        assert note.path == note.found_path + ".broken"
        assert "damaged block at offset" in note.problem
        assert f"(kept as {note.path})" in str(note)
    member.stop()
    member.start()
    assert len(member.findings) == damaged, "reported once"


def test_a_damaged_snapshot_without_the_log_before_it_prevents_startup() -> None:
    member, paths = with_snapshots(PURGE)
    corrupt(member, paths[1])
    names = member.files.names(SNAPSHOTS)
    with pytest.raises(FatalError) as caught:
        open_store(member.files)
    text = str(caught.value)
    assert f"{paths[1]}: damaged block at offset " in text
    assert f"{paths[0]}: the log begins later, after entry 16" in text
    assert "\n" not in text
    assert member.files.names(SNAPSHOTS) == names, "nothing was changed"


def test_a_lost_snapshot_prevents_startup() -> None:
    member, paths = with_snapshots(PURGE)
    member.files.remove(paths[1])
    with pytest.raises(
        FatalError, match=r"after entry 16, and no usable snapshot covers the gap: .*begins lat"
    ):
        open_store(member.files)


def test_a_snapshot_past_the_end_of_the_log_means_that_the_log_is_truncated() -> None:
    member, paths = with_snapshots()
    for path in segment_paths(member.files)[-2:]:
        member.files.remove(path)
    with pytest.raises(FatalError, match=f"before snapshot {paths[1]}: segments are missing"):
        open_store(member.files)


def test_a_snapshot_whose_term_differs_from_the_log_prevents_startup() -> None:
    member, _ = with_snapshots()
    member.start()
    meta = SnapshotMeta(17, 7, CONF)
    save_snapshot(member.storage, meta, [])
    member.stop()
    newest = f"{SNAPSHOTS}/{1:016x}-{18:016x}.snapshot"
    corrupt(member, newest)
    with pytest.raises(FatalError, match=r"0007-.*: the log has an entry of another term at "):
        open_store(member.files)


def test_a_snapshot_file_with_the_wrong_name_is_not_used() -> None:
    member, paths = with_snapshots()
    member.files.poke(paths[1], member.files.peek(paths[0]))
    member.start()
    assert member.storage.snapshot_meta().index == 8
    assert "its name does not match its index and term" in str(member.findings[0])


def test_unfinished_and_unknown_files_are_cleared_and_reported() -> None:
    member, _ = with_snapshots()
    unfinished = f"{3:016x}-{40:016x}.snapshot.tmp"
    for name in (
        unfinished,
        TAKEN_NAME,
        RECEIVED_NAME,
        "b.tmp",
        "0000000000000001-0000000000000001.snapshot.broken",
        "README",
    ):
        member.files.close(member.files.create(f"{SNAPSHOTS}/{name}"))
    member.start()
    assert [str(note) for note in member.findings] == [
        f"found {SNAPSHOTS}/{name}, which is not an etcdpy file: ignored"
        for name in ("README", "b.tmp")
    ]
    assert unfinished not in member.files.names(SNAPSHOTS)


def test_a_received_snapshot_that_was_not_installed_is_forgotten() -> None:
    member, paths = with_snapshots()
    member.start()
    entries = [entry(index) for index in range(1, 41)]
    receive_snapshot(member.storage, SnapshotMeta(40, 3, CONF), entries)
    member.stop()
    member.start()
    assert member.storage.snapshot_meta().index == 18
    (note,) = member.findings
    assert str(note).endswith("(removed): it had not been installed yet when the process exited")
    assert member.files.names(SNAPSHOTS) == [path.rpartition("/")[2] for path in paths]


def test_a_damaged_received_snapshot_that_was_installed_prevents_startup() -> None:
    member, _ = with_snapshots()
    member.start()
    member.install(20)
    member.stop()
    newest = f"{SNAPSHOTS}/{member.files.names(SNAPSHOTS)[-1]}"
    corrupt(member, newest)
    with pytest.raises(FatalError, match=f"{newest}: damaged block at offset"):
        open_store(member.files)


def test_a_snapshot_proves_its_commit_index() -> None:
    """The commit index may be written later than the snapshot that followed it."""
    member = Member(simulated(), KEEP_ALL)
    member.start()
    member.append([entry(1), entry(2), entry(3)], HardState(1, 1, 0))
    meta = SnapshotMeta(2, 1, CONF)
    save_snapshot(member.storage, meta, member.state.entries[:2])
    member.stop()
    _, recovered = open_store(member.files, KEEP_ALL)
    assert recovered.storage.initial_state() == (HardState(1, 1, 2), meta)
    assert state_of(recovered).entries == member.state.entries


def test_a_log_compacted_to_a_snapshot_is_readable_before_its_commit_index_is_stored() -> None:
    member = Member(simulated(), KEEP_ALL)
    member.start()
    member.append([entry(1, size=400), entry(2)], HardState(1, 1, 0))
    save_snapshot(member.storage, SnapshotMeta(2, 1, CONF), member.state.entries)
    member.stop()
    member.state = member.next_state = member.state._replace(hard_state=HardState(1, 1, 2))
    member.start()
    assert len(member.storage._wal.segments) == 1
    member.append([entry(3)])
    assert len(member.storage._wal.segments) == 2
    member.stop()
    member.start()
    assert member.storage.last_index() == 3


def test_intact_but_inconsistent_frames_prevent_startup() -> None:
    member, _ = with_snapshots()
    path = segment_paths(member.files)[-1]
    data = member.files.peek(path).rstrip(b"\0")
    head, _ = decode_segment_header(data, path)
    for body, reason in (
        (msgpack.packb((None, [entry(100)])), "1 entries 100 to 100 leave a gap after entry 21"),
        (b"\xc1", "it is not msgpack"),
    ):
        frame, _ = encode_frame(head.salt, BATCH, len(data), body)
        member.files.poke(path, data + frame)
        with pytest.raises(FatalError) as caught:
            open_store(member.files)
        assert str(caught.value) == (
            f"{path}: the frame at offset {len(data)} has a valid checksum, "
            f"but is invalid: {reason}"
        )


def test_a_header_that_does_not_continue_the_log_prevents_startup() -> None:
    """The checksums and links are valid, so only a program could have written this log."""
    member = Member(simulated(), KEEP_ALL)
    member.start()
    member.extend(1, size=400)
    member.extend(1)
    member.stop()
    path = segment_paths(member.files)[-1]
    head, _ = decode_segment_header(member.files.peek(path), path)
    member.files.poke(path, encode_segment_header(head._replace(last_term=9)))
    with pytest.raises(
        FatalError, match=f"{path}: its header does not continue the log at offset 0"
    ):
        open_store(member.files)
