"""Finds the log index for a time, in a timeline whose times go back because a clock was wrong.

The first or the last entry before that time may be next to the wrong clock's entries. The entry
whose time is nearest is right whether the clock was ahead or behind.
"""

from contextlib import suppress
from itertools import pairwise

from etcdpy.server.backup.archive import Archive
from etcdpy.server.backup.catalog import Catalog
from etcdpy.server.restore.continuous.choosing import Axis, Point
from etcdpy.server.restore.continuous.downloads import OBJECT_ERRORS
from etcdpy.server.restore.continuous.listing import SKEW_MS_MAX, list_segments


def find_exact_points(archive: Archive, catalogs: list[Catalog], time_ms: int) -> dict[str, Point]:
    """Return the points for a time, by timeline, where a clock was wrong. Raises: BackupError."""
    indexes = {catalog.timeline: _find_index(archive, catalog, time_ms) for catalog in catalogs}
    return {timeline: Point(Axis.INDEX, index) for timeline, index in indexes.items() if index}


def _find_index(archive: Archive, catalog: Catalog, time_ms: int) -> int | None:
    """Return the index to restore, or None if the usual search applies."""
    checkpoints = [(info.log_index, info.time_ms) for info in catalog.checkpoints]
    ends = sorted(checkpoints + [(run.last, run.time_ms) for run in catalog.segments])
    times_ms = [end_ms for _, end_ms in ends]
    if not any(after_ms < before_ms - SKEW_MS_MAX for before_ms, after_ms in pairwise(times_ms)):
        return None
    # A checkpoint counts only where the log does not reach, because its time is less precise.
    marks = [
        (span.checkpoints[0].time_ms, span.checkpoints[0].log_index) for span in catalog.ranges()
    ]
    best = max(((mark_ms, index) for mark_ms, index in marks if mark_ms <= time_ms), default=(0, 0))
    previous_ms = last = 0
    for info in list_segments(archive, catalog.timeline):
        if info.last <= last:
            continue
        if info.time_ms <= time_ms:
            best = _nearer(best, (info.time_ms, info.last))
        elif not time_ms < previous_ms <= info.time_ms:  # its first entries may be early enough
            with suppress(*OBJECT_ERRORS):  # the replay reports it, if it is needed
                for mark_ms, index in archive.get_segment(info).marks:
                    if mark_ms <= time_ms:
                        best = _nearer(best, (mark_ms, index))
        previous_ms = info.time_ms
        last = info.last
    best_ms, best_index = best
    for span in catalog.ranges():
        # The last entry of a range says nothing about later times, so it must match exactly.
        end = span.last_index + 1 if best_ms == time_ms else span.last_index
        if span.checkpoints[0].log_index <= best_index < end:
            return best_index
    return None


def _nearer(best: tuple[int, int], mark: tuple[int, int]) -> tuple[int, int]:
    """Choose between two times with their indexes. Within the clock skew, the log decides."""
    best_ms, best_index = best
    mark_ms, mark_index = mark
    if abs(mark_ms - best_ms) <= SKEW_MS_MAX:
        return mark if mark_index > best_index else best
    return max(best, mark)
