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
    if not any(after[1] < before[1] - SKEW_MS_MAX for before, after in pairwise(ends)):
        return None
    # A checkpoint counts only where the log does not reach, because its time is less precise.
    marks = [
        (span.checkpoints[0].time_ms, span.checkpoints[0].log_index) for span in catalog.ranges()
    ]
    best = max((mark for mark in marks if mark[0] <= time_ms), default=(0, 0))
    previous_ms = last = 0
    for info in list_segments(archive, catalog.timeline):
        if info.last <= last:
            continue
        if info.time_ms <= time_ms:
            best = _nearer(best, (info.time_ms, info.last))
        elif not time_ms < previous_ms <= info.time_ms:  # its first entries may be early enough
            with suppress(*OBJECT_ERRORS):  # the replay reports it, if it is needed
                for mark in archive.get_segment(info).marks:
                    best = _nearer(best, mark) if mark[0] <= time_ms else best
        previous_ms = info.time_ms
        last = info.last
    for span in catalog.ranges():
        # The end of a range says nothing about later times.
        end = span.last_index + (best[0] == time_ms)
        if span.checkpoints[0].log_index <= best[1] < end:
            return best[1]
    return None


def _nearer(best: tuple[int, int], mark: tuple[int, int]) -> tuple[int, int]:
    """Choose between two times with their indexes. Within the clock skew, the log decides."""
    if abs(mark[0] - best[0]) <= SKEW_MS_MAX:
        return mark if mark[1] > best[1] else best
    return max(best, mark)
