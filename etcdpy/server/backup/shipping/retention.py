"""Decides which objects have expired. The functions block.

The *base* of a timeline is its newest intact checkpoint from before the retention period. The
checkpoints and segments before the base have expired, and so have the chunks that were uploaded for
an earlier checkpoint and that no remaining one lists.

This needs no lock. No checkpoint lists a chunk under the name of an expired one, and the chunks of
a checkpoint that is still being uploaded are newer than the base (see `upload`). A deposed leader
whose deletions or uploads arrive late therefore harms nothing that is kept.
"""

from collections import deque
from typing import NamedTuple

from etcdpy.server.backup import objects
from etcdpy.server.backup.archive import Archive
from etcdpy.server.backup.catalog import Catalog
from etcdpy.server.backup.objects import Checkpoint, CheckpointInfo
from etcdpy.server.backup.shipping.inspecting import find_checkpoint, segments_from


class Horizon:
    """Finds the start of the retention period, although the wall clock may jump ahead.

    A time has expired only if the present clock and an earlier reading, plus the monotonic time
    since, agree on that. A real step ahead therefore takes effect after one retention period.
    """

    def __init__(self, retention_ms: int, wall_ms: int, steady_ms: int) -> None:
        """`wall_ms` must come from another source than the present clock, such as the backup."""
        self._retention_ms = retention_ms
        #: Readings of both clocks, oldest first. Only the first may be a retention period old.
        self._readings = deque([(wall_ms, steady_ms)])

    def cutoff_ms(self, wall_ms: int, steady_ms: int) -> int:
        """Return the Unix time from which all moments must stay restorable."""
        readings = self._readings
        readings.append((wall_ms, steady_ms))
        while len(readings) > 1:
            _, second_steady_ms = readings[1]
            if steady_ms - second_steady_ms < self._retention_ms:
                break
            readings.popleft()
        then_wall_ms, then_steady_ms = readings[0]
        expected_wall_ms = then_wall_ms + steady_ms - then_steady_ms
        return min(wall_ms, expected_wall_ms) - self._retention_ms


class Expired(NamedTuple):
    """The objects before `base`, in the order for deletion. Verify its chunks first."""

    base: Checkpoint
    names: list[str]


def find_expired(
    archive: Archive, timeline: str, cutoff_ms: int, now_ms: int, index_end: int | None = None
) -> Expired | None:
    """Return the objects that no moment from `cutoff_ms` on needs, if there are any.

    The base is before the log index `index_end`, if that is given.
    Raises: BackupError, which is a KeyMismatchError if the timeline has another key.
    """
    checkpoints = archive.list_checkpoints(timeline)
    old = _before_cutoff(checkpoints, cutoff_ms, now_ms)
    old = [info for info in old if index_end is None or info.log_index < index_end]
    if not old:
        return None
    chunks = set(archive.list_chunks(timeline))
    for info in reversed(old):
        base = find_checkpoint(archive, info)
        if base is not None and base.chunks <= chunks:
            break
    else:
        return None
    index = base.log_index
    before = [checkpoint for checkpoint in checkpoints if checkpoint.log_index < index]
    unused = _find_unused(archive, chunks, base, checkpoints[len(before) :])
    # Segments that this listing omits expire the next time.
    segments = segments_from(archive, timeline, 0, index + 1)
    names = Catalog(timeline, [*before, info], segments).expired(cutoff_ms)
    names += [objects.chunk_name(timeline, chunk_id) for chunk_id in sorted(unused)]
    return Expired(base, names) if names else None


def _before_cutoff(
    checkpoints: list[CheckpointInfo], cutoff_ms: int, now_ms: int
) -> list[CheckpointInfo]:
    """Return the checkpoints that are certainly old.

    A time in the future must not block the removal, and a time before that of an earlier checkpoint
    must not make a recent one the base.
    """
    old: list[CheckpointInfo] = []
    for info in checkpoints:
        if cutoff_ms < info.time_ms <= now_ms:
            break
        previous_ms = old[-1].time_ms if old else 0
        if previous_ms <= info.time_ms <= cutoff_ms:
            old.append(info)
    return old


def _find_unused(
    archive: Archive, chunks: set[str], base: Checkpoint, kept: list[CheckpointInfo]
) -> set[str]:
    earlier_chunks = {
        chunk_id for chunk_id in chunks if 0 < objects.index_in(chunk_id) < base.log_index
    }
    unused = earlier_chunks - base.chunks
    for info in kept:
        if not unused:
            break
        # A checkpoint that cannot be read cannot be restored, so it needs no chunks.
        if (checkpoint := find_checkpoint(archive, info)) is not None:
            unused -= checkpoint.chunks
    return unused


def is_written_after(archive: Archive, timeline: str, time_ms: int) -> bool:
    """Return whether the end of a timeline is later than `time_ms`. Raises: BackupError."""
    checkpoints = archive.list_checkpoints(timeline)
    if not checkpoints:
        return False
    last_ms = checkpoints[-1].time_ms
    for segment in segments_from(archive, timeline, checkpoints[-1].log_index):
        last_ms = segment.time_ms
    return last_ms > time_ms
