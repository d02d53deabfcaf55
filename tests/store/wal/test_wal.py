"""Appending to, cutting and purging the WAL. After a disk error, it rejects all further writes."""

import errno
import os
from pathlib import Path

import pytest

from etcdpy.base.errors import FatalError
from etcdpy.consensus.messages import HardState
from etcdpy.store.disk.files import OsFiles
from etcdpy.store.wal.record import BATCH, encode_frame
from etcdpy.store.wal.replay import LogEnd, replay
from etcdpy.store.wal.segments import scan
from etcdpy.store.wal.writer import LARGE_FRAME_BYTES, Limits, Wal
from tests.store.helpers import entry, simulated
from tests.store.simulated_files import SimulatedFiles

WAL = "/wal"
STORE_ID = b"store"


def new_log(segment_bytes: int = 250, ahead_bytes: int = 0) -> tuple[SimulatedFiles, Wal]:
    files = simulated()
    files.mkdir(WAL)
    return files, Wal.create(
        files, WAL, STORE_ID, b"meta", Limits(segment_bytes=segment_bytes, ahead_bytes=ahead_bytes)
    )


def fill(wal: Wal, count: int) -> None:
    """Append `count` frames of one entry, all but the last committed."""
    for _ in range(count):
        index = wal.end.index + 1
        wal.append(HardState(1, 1, index - 1), [entry(index, 1, 60)])


def fail_operation(files: SimulatedFiles, operation: str) -> None:
    def on_operation(name: str, path: str) -> None:
        if name == operation:
            raise OSError(errno.EIO, os.strerror(errno.EIO), path)

    files.on_operation = on_operation


def test_one_append_is_one_write_and_one_sync() -> None:
    files, wal = new_log()
    seen: list[str] = []
    files.on_operation = lambda name, _: seen.append(name)
    wal.append(HardState(1, 1, 1), [entry(1), entry(2), entry(3)])
    assert seen == ["write", "fdatasync"]


def test_frames_are_written_over_zeros_and_the_file_grows_seldom() -> None:
    files, wal = new_log(1000, ahead_bytes=300)
    path = f"{WAL}/{files.names(WAL)[0]}"
    sizes = []
    while len(wal.segments) == 1:
        fill(wal, 1)
        data = files.peek(path)
        sizes.append(len(data))
        end = scan(files, WAL, STORE_ID).tail.link.end
        if len(wal.segments) == 1:
            assert not any(data[end:])
            assert end <= len(data) <= max(end, 1000)
    assert len(set(sizes)) == 4
    assert len(sizes) > 8
    assert scan(files, WAL, STORE_ID).tail.torn is None


def test_a_large_frame_preallocates_nothing() -> None:
    files, wal = new_log(10**6, ahead_bytes=300)
    wal.append(None, [entry(1, 1, LARGE_FRAME_BYTES)])
    assert len(files.peek(wal.last_location.path)) == wal.last_location.end


def test_preallocation_pauses_while_the_recent_frames_are_large() -> None:
    files, wal = new_log(10**6, ahead_bytes=300)

    def has_zeros() -> bool:
        return len(files.peek(wal.last_location.path)) > wal.last_location.end

    for index in range(1, 9):
        wal.append(None, [entry(index, 1, LARGE_FRAME_BYTES // 2)])
    assert not has_zeros()
    fill(wal, 1)
    assert not has_zeros()
    fill(wal, 8)
    assert has_zeros()


def test_a_frame_that_needs_preallocation_is_not_written_asynchronously() -> None:
    files, wal = new_log(10**6, ahead_bytes=300)
    before = files.operation_count
    assert wal.begin_append(None, [entry(1)]) is None
    assert files.operation_count == before
    fill(wal, 1)
    assert wal.begin_append(None, [entry(2)]) is not None


@pytest.mark.skipif(not Path("/proc/self/io").exists(), reason="needs Linux's I/O accounting")
def test_a_small_append_counts_as_a_few_pages_written(tmp_path: Path) -> None:
    def written_bytes() -> int:
        return int(Path("/proc/self/io").read_text().split("write_bytes:")[1].split()[0])

    wal = Wal.create(OsFiles(), str(tmp_path), STORE_ID, b"", Limits())
    fill(wal, 1)
    before = written_bytes()
    fill(wal, 50)
    wal.close()
    assert written_bytes() - before <= 50 * 4 * os.sysconf("SC_PAGE_SIZE")


def test_a_reopened_log_reuses_its_preallocated_zeros() -> None:
    files, wal = new_log(1000, ahead_bytes=300)
    fill(wal, 1)
    path = f"{WAL}/{files.names(WAL)[0]}"
    for count in (1, 2):
        size = len(files.peek(path))
        wal.close()
        wal = Wal.resume(
            files,
            WAL,
            scan(files, WAL, STORE_ID),
            wal.end,
            Limits(segment_bytes=1000, ahead_bytes=300),
        )
        fill(wal, 1)
        assert len(files.peek(path)) == size
        assert wal.end.index == 1 + count


def test_an_asynchronous_append_writes_the_same_bytes_and_counts_once_synced() -> None:
    files, wal = new_log(10**6)
    others, other = new_log(10**6)
    path = f"{WAL}/{files.names(WAL)[0]}"
    for index in (1, 2):
        batch = HardState(1, 1, index - 1), [entry(index, 1, 60)]
        handle = wal.begin_append(*batch)
        assert handle is not None
        assert wal.end.index == index - 1
        files.fdatasync(handle)
        wal.end_append(None)
        other.append(*batch)
        assert wal.end.index == other.end.index == index
    assert files.peek(path) == others.peek(path)


def test_no_frame_follows_a_failed_sync() -> None:
    files, wal = new_log(10**6)
    path = f"{WAL}/{files.names(WAL)[0]}"
    size = len(files.peek(path))
    wal.begin_append(None, [entry(1)])
    reason = rf"^cannot write \d+ bytes at offset {size} of {path}: no space left on device$"
    with pytest.raises(FatalError, match=reason):
        wal.end_append(OSError(errno.ENOSPC, os.strerror(errno.ENOSPC)))
    with pytest.raises(FatalError, match=reason):
        wal.begin_append(None, [entry(1)])
    assert wal.end.index == 0


def test_a_frame_that_needs_a_new_segment_is_not_written_asynchronously() -> None:
    files, wal = new_log()
    fill(wal, 3)
    before = files.operation_count
    while wal.begin_append(None, [entry(wal.end.index + 1, 1, 60)]) is not None:
        wal.end_append(None)
    assert len(wal.segments) == 2
    assert files.operation_count == before + 1
    fill(wal, 1)
    assert len(wal.segments) == 3


def test_an_invalid_asynchronous_append_is_rejected_too() -> None:
    _, wal = new_log()
    with pytest.raises(FatalError, match="will not write to the log"):
        wal.begin_append(None, [entry(3)])


def test_segments_are_cut_past_their_limit_and_named_by_their_first_entry() -> None:
    files, wal = new_log()
    fill(wal, 7)
    assert len(wal.segments) == len(files.names(WAL)) == 4
    heads = [segment.header for segment in scan(files, WAL, STORE_ID).segments]
    assert [header.last_index for header in heads] == [0, 2, 4, 6]
    assert files.names(WAL)[1] == "0000000000000002-0000000000000003.segment"
    assert heads[-1].hard_state == (1, 1, 5)
    assert {header.metadata for header in heads} == {b"meta"}
    assert len({header.salt for header in heads}) == 4


@pytest.mark.parametrize("operation", ["write", "fdatasync"])
def test_nothing_is_retried_after_a_disk_error(operation: str) -> None:
    files, wal = new_log(10**6)
    fill(wal, 2)
    path = f"{WAL}/{files.names(WAL)[0]}"
    size = len(files.peek(path))
    fail_operation(files, operation)
    reason = rf"^cannot write \d+ bytes at offset {size} of {path}: input/output error$"
    with pytest.raises(FatalError, match=reason):
        fill(wal, 1)
    files.on_operation = None
    before = files.operation_count
    for call in (
        lambda: fill(wal, 1),
        lambda: wal.install((2, 0, 9), 9, 2),
        lambda: wal.purge(1, 1),
    ):
        with pytest.raises(FatalError, match=reason):
            call()
    assert files.operation_count == before
    assert wal.end.index == 2


@pytest.mark.parametrize("operation", ["create", "write", "fdatasync", "rename", "fsync_dir"])
def test_a_failed_cut_stops_the_log_and_loses_nothing(operation: str) -> None:
    files, wal = new_log()
    fill(wal, 2)
    fail_operation(files, operation)
    with pytest.raises(FatalError, match=r"cannot create a segment in /wal: input/output error"):
        fill(wal, 1)
    files.on_operation = None
    with pytest.raises(FatalError, match="cannot create a segment in"):
        fill(wal, 1)


def test_a_failed_creation_names_the_directory() -> None:
    files = simulated()
    with pytest.raises(FatalError, match=r"cannot create a write-ahead log in /wal: no such file"):
        Wal.create(files, WAL, STORE_ID, b"", Limits(segment_bytes=100))


@pytest.mark.parametrize("operation", ["unlink", "fsync_dir"])
def test_a_failed_purge_stops_the_log(operation: str) -> None:
    files, wal = new_log()
    fill(wal, 7)
    fail_operation(files, operation)
    with pytest.raises(FatalError, match=r"cannot remove /wal/0000000000000001-.*: input/output"):
        wal.purge(6, 1)


@pytest.mark.parametrize(
    ("snapshot_index", "segments_max", "left"),
    [(6, 1, 1), (6, 2, 2), (6, 4, 4), (6, 0, 4), (5, 1, 2), (3, 1, 3), (1, 1, 4), (0, 1, 4)],
)
def test_purge_keeps_the_needed_segments_and_the_configured_number(
    snapshot_index: int, segments_max: int, left: int
) -> None:
    files, wal = new_log()
    fill(wal, 7)
    names = files.names(WAL)
    removed = wal.purge(snapshot_index, segments_max)
    assert removed == [f"{WAL}/{name}" for name in names[: 4 - left]]
    assert files.names(WAL) == names[4 - left :]
    assert len(wal.segments) == left


@pytest.mark.parametrize(
    ("hard_state", "entries"),
    [
        (None, [entry(5)]),
        (None, [entry(4), entry(6)]),
        (None, [entry(2)]),
        ((1, 2, 2), []),
        ((0, 0, 2), []),
        ((1, 1, 4), []),
    ],
)
def test_an_invalid_append_is_rejected_before_it_is_written(
    hard_state: tuple[int, int, int] | None, entries: list[tuple[int, int, int, bytes]]
) -> None:
    files, wal = new_log(10**6)
    fill(wal, 3)
    before = files.operation_count
    with pytest.raises(FatalError, match=r"^will not write to the log in /wal: "):
        wal.append(hard_state, entries)
    assert files.operation_count == before
    fill(wal, 1)


@pytest.mark.parametrize(
    ("hard_state", "index"),
    [((2, 0, 2), 2), ((2, 0, 8), 9), ((2, 0, 10), 9), ((0, 0, 9), 9), ((1, 2, 9), 9)],
)
def test_an_invalid_install_is_rejected(hard_state: tuple[int, int, int], index: int) -> None:
    files, wal = new_log(10**6)
    fill(wal, 3)
    before = files.operation_count
    with pytest.raises(FatalError, match=f"^will not restart the log in /wal .* {index}: "):
        wal.install(hard_state, index, 1)
    assert files.operation_count == before


def test_a_closed_log_rejects_writes_and_closes_only_once() -> None:
    files, wal = new_log()
    wal.close()
    wal.close()
    with pytest.raises(FatalError, match="the write-ahead log is closed"):
        fill(wal, 1)
    assert files.names(WAL)


def test_a_failed_resume_names_the_segment() -> None:
    files, wal = new_log()
    fill(wal, 1)
    wal.close()
    found = scan(files, WAL, STORE_ID)
    fail_operation(files, "fdatasync")
    with pytest.raises(FatalError, match=r"cannot persist /wal/.*: input/output error"):
        Wal.resume(files, WAL, found, LogEnd(1, 1, (1, 1, 0)), Limits(segment_bytes=300))


def test_an_intact_but_invalid_frame_is_not_taken_for_a_torn_write() -> None:
    files, wal = new_log()
    fill(wal, 1)
    wal.close()
    found = scan(files, WAL, STORE_ID)
    path = found.segments[0].path
    end = found.tail.link.end
    frame, _ = encode_frame(found.segments[0].header.salt, BATCH, end, b"\x01")
    files.poke(path, files.peek(path) + frame)
    assert scan(files, WAL, STORE_ID).tail.torn is None


def test_a_resumed_log_makes_the_name_of_its_last_segment_durable() -> None:
    """The process may have been killed between naming a new segment and syncing the directory."""
    files, wal = new_log()
    wal.close()
    found = scan(files, WAL, STORE_ID)
    seen = []
    files.on_operation = lambda name, path: seen.append((name, path))
    Wal.resume(files, WAL, found, LogEnd(0, 0, (0, 0, 0)), Limits())
    assert ("fsync_dir", WAL) in seen


def test_a_segment_whose_header_does_not_continue_the_log_is_not_replayed() -> None:
    files, wal = new_log()
    fill(wal, 8)
    first, second, *_ = scan(files, WAL, STORE_ID).segments
    second = second._replace(header=second.header._replace(last_term=9))
    with pytest.raises(FatalError, match="its header does not continue the log"):
        replay(files, [first, second], 0, 1 << 20)
