"""Checks that the end of a timeline can be restored. Everything here blocks."""

from collections.abc import Container, Iterator
from typing import NamedTuple

from etcdpy.backup import objects
from etcdpy.backup.archive import Archive, DamagedObjectError
from etcdpy.backup.objects import Checkpoint, CheckpointInfo, SegmentInfo
from etcdpy.backup.shipping.reading import SEGMENT_ENTRIES_MAX
from etcdpy.backup.target import MissingObjectError


class Inspection(NamedTuple):
    """The newest checkpoint of a timeline, and the log after it."""

    newest_index: int = 0  # of any checkpoint, even an unusable one
    checkpoint: Checkpoint | None = None  # None if there is none or it is unusable
    missing_index: int = 0  # of the last entry after it that no segment has, 0 if there is none
    log_bytes: int = 0  # stored size of the segments after it


def inspect(archive: Archive, timeline: str, log_end: int) -> Inspection:
    """Inspect a timeline whose log should reach the index `log_end`. Raises: BackupError."""
    checkpoints = archive.list_checkpoints(timeline)
    if not checkpoints:
        return Inspection()
    index = end = checkpoints[-1].log_index
    checkpoint = find_usable(archive, checkpoints[-1], archive.list_chunks(timeline))
    if checkpoint is None:
        return Inspection(index)
    missing_index = log_bytes = 0
    for segment in segments_from(archive, timeline, max(0, index - SEGMENT_ENTRIES_MAX)):
        if segment.first > log_end:
            break
        if segment.last > end:
            missing_index = segment.first - 1 if segment.first > end + 1 else missing_index
            log_bytes += segment.size_bytes
            end = segment.last
    return Inspection(index, checkpoint, log_end if end < log_end else missing_index, log_bytes)


def find_usable(
    archive: Archive, info: CheckpointInfo, chunks: Container[str]
) -> Checkpoint | None:
    """Return a checkpoint if it is intact and `chunks` has all its chunks. Raises: BackupError."""
    try:
        checkpoint = archive.get_checkpoint(info)
    except (DamagedObjectError, MissingObjectError):
        return None
    is_complete = all(one in chunks for file in checkpoint.files for one in file.chunks)
    return checkpoint if is_complete else None


def segments_from(archive: Archive, timeline: str, index: int) -> Iterator[SegmentInfo]:
    """Yield the segments that begin at `index` or later, listing only as far as they are read."""
    after = objects.segments_from(timeline, index)
    for listed in archive.target.list_objects(f"{timeline}/{objects.LOG}", after):
        if (info := objects.read_segment_name(listed.name, listed.size_bytes)) is not None:
            yield info
