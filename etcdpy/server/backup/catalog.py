"""Derives from a timeline's object names what can be restored and what has expired. No I/O.

Segments may overlap, because a new leader can ship entries again. A *gap* is a run of entries that
no segment has; only a checkpoint makes the entries after it usable.
"""

from collections.abc import Iterable
from typing import NamedTuple

from etcdpy.server.backup.objects import CheckpointInfo, SegmentInfo


class Range(NamedTuple):
    """A run of restorable moments, from the first checkpoint to the end of the log after it."""

    checkpoints: list[CheckpointInfo]  # in log order, never empty
    segments: list[SegmentInfo]  # sorted by their first entries
    last_index: int
    last_revision: int
    last_time_ms: int


class Catalog:
    """The checkpoints and segments of one timeline, in log order."""

    def __init__(
        self, timeline: str, checkpoints: Iterable[CheckpointInfo], segments: Iterable[SegmentInfo]
    ) -> None:
        self.timeline = timeline
        self.checkpoints = sorted(checkpoints)
        self.segments = sorted(segments)

    @property
    def highest_revision(self) -> int:
        """The highest revision in any object, whether or not it can be restored."""
        return max((info.revision for info in self._all()), default=0)

    @property
    def last_time_ms(self) -> int:
        """The time of the last object in the log, whether or not it can be restored.

        An earlier object can have a later time, if a clock was wrong.
        """
        ends = [(info.log_index, info.time_ms) for info in self.checkpoints]
        ends += [(info.last, info.time_ms) for info in self.segments]
        _, time_ms = max(ends, default=(0, 0))
        return time_ms

    def _all(self) -> list[CheckpointInfo | SegmentInfo]:
        return [*self.checkpoints, *self.segments]

    def ranges(self) -> list[Range]:
        """Return the restorable ranges, oldest first."""
        ranges: list[Range] = []
        at = 0
        for checkpoint in self.checkpoints:
            if ranges and checkpoint.log_index <= ranges[-1].last_index:
                ranges[-1].checkpoints.append(checkpoint)
                continue
            end, revision, time_ms, _ = checkpoint
            segments = []
            while at < len(self.segments) and self.segments[at].first <= end + 1:
                segment = self.segments[at]
                at += 1
                if segment.last > checkpoint.log_index:
                    segments.append(segment)
                    end, time_ms = max((end, time_ms), (segment.last, segment.time_ms))
                    revision = max(revision, segment.revision)
            ranges.append(Range([checkpoint], segments, end, revision, time_ms))
        return ranges

    def expired(self, cutoff_ms: int) -> list[str]:
        """Return the names of the objects that no moment from `cutoff_ms` on needs.

        The checkpoints come first, so that an interrupted deletion leaves none without its log. The
        newest state of the timeline never expires.
        """
        old = [checkpoint for checkpoint in self.checkpoints if checkpoint.time_ms <= cutoff_ms]
        if not old:
            return []
        index = old[-1].log_index
        names = [checkpoint.name for checkpoint in self.checkpoints if checkpoint.log_index < index]
        return names + [segment.name for segment in self.segments if segment.last <= index]
