"""Lists a backup in bounded memory.

A busy cluster ships 600,000 segments a week, whose names alone would take 200 MB. A catalog that is
read here therefore holds *runs*: each describes many consecutive segments as if they were one, and
has the name of the last. The segments themselves are listed again while they are replayed.

A command that reads the backup from some point on does not list the log that is long before it.
"""

from collections.abc import Iterable, Iterator
from itertools import pairwise
from typing import Final

from etcdpy.base.errors import ConfigError
from etcdpy.base.progress import Progress
from etcdpy.server.backup import objects
from etcdpy.server.backup.archive import Archive
from etcdpy.server.backup.catalog import Catalog
from etcdpy.server.backup.envelope import read_key_file
from etcdpy.server.backup.objects import CheckpointInfo, SegmentInfo
from etcdpy.server.backup.opening import open_target
from etcdpy.server.backup.shipping.reading import SEGMENT_ENTRIES_MAX
from etcdpy.server.restore.continuous.choosing import Axis, Point

#: The most segments in a run. A replay may have to skip this many names before its first segment.
RUN_SEGMENTS_MAX: Final = 256
#: A time that goes back by more than this is not explained by small differences between clocks.
SKEW_MS_MAX: Final = 1000

_BEGINNING: Final = Point(Axis.INDEX, 0)


def open_archive(url: str, key_path: str) -> Archive:
    """Return the backup at a URL. `key_path` is empty without encryption. Raises: ConfigError."""
    key = read_key_file(key_path) if key_path else None
    return Archive(open_target(url), key)


def read_catalogs(archive: Archive, since: Point | None = _BEGINNING) -> list[Catalog]:
    """List all timelines, oldest first. Raises: ConfigError if there is none; BackupError.

    Gaps before `since` may be left out. None stands for the newest state.
    """
    catalogs = [read_catalog(archive, timeline, since) for timeline in archive.list_timelines()]
    if not catalogs:
        raise ConfigError(
            f"there is no continuous backup at {archive.target.url}: pass the URL that the members"
            " have in --backup-url"
        )
    return catalogs


def read_catalog(archive: Archive, timeline: str, since: Point | None = _BEGINNING) -> Catalog:
    """Return a timeline's checkpoints and runs of segments. Raises: BackupError."""
    # In this order, a checkpoint that is shipped meanwhile cannot appear to follow a gap.
    checkpoints = archive.list_checkpoints(timeline)
    recent = _read_recent(archive, timeline, checkpoints, since)
    return recent or Catalog(timeline, checkpoints, _merge(list_segments(archive, timeline)))


def _read_recent(
    archive: Archive, timeline: str, checkpoints: list[CheckpointInfo], since: Point | None
) -> Catalog | None:
    """Return a catalog in which one run stands for the old log, or None if all must be listed."""
    starts = [
        checkpoint
        for checkpoint in checkpoints
        if since is None or since.place_of(checkpoint) < since.value
    ]
    if len(starts) < 2 or any(
        later.time_ms < earlier.time_ms for earlier, later in pairwise(checkpoints)
    ):
        return None
    # This includes each segment that reaches beyond the start, and the interval before the start,
    # in which a clock may have gone back without changing the order of the checkpoints' times.
    start = starts[-1].log_index
    first_min = min(starts[-2].log_index, start - SEGMENT_ENTRIES_MAX)
    older = [checkpoint for checkpoint in starts if checkpoint.log_index <= first_min]
    if not older:
        return None
    runs = _merge(list_segments(archive, timeline, first_min))
    if not runs or runs[0].first > start:
        return None
    # If a damaged checkpoint makes a replay start in the old log, the replay finds its gaps.
    old_log = SegmentInfo(
        first=0,
        last=runs[0].first - 1,
        revision=older[-1].revision,
        time_ms=older[-1].time_ms,
        name="",
        size_bytes=0,
    )
    catalog = Catalog(timeline, checkpoints, [old_log, *runs])
    return None if find_setbacks(catalog) else catalog


def list_runs(
    archive: Archive, timeline: str, runs: list[SegmentInfo], end: int
) -> Iterable[SegmentInfo]:
    """List the segments of `runs` at least up to the log index `end`. Raises: BackupError."""
    needed = [run for run in runs if run.first <= end]
    if not needed:
        return ()
    if len(needed) < len(runs):
        # The tilde makes this limit sort just after the name of the last needed segment.
        before = f"{needed[-1].name}~"
        segments = list(list_segments(archive, timeline, runs[0].first, before))
        # A server that does not sort may omit segments from a listing that ends early.
        if sum(info.size_bytes for info in segments) == sum(run.size_bytes for run in needed):
            return segments
    return list_segments(archive, timeline, runs[0].first)


def list_segments(
    archive: Archive, timeline: str, first_min: int = 0, before: str = ""
) -> Iterator[SegmentInfo]:
    """Yield the segments that begin at `first_min` or later, in order. Raises: BackupError."""
    after = objects.segments_from(timeline, first_min)
    for listed in archive.target.list_objects(f"{timeline}/{objects.LOG}", after, before):
        if (info := objects.read_segment_name(listed.name, listed.size_bytes)) is not None:
            yield info


def find_setbacks(catalog: Catalog) -> list[tuple[SegmentInfo, SegmentInfo]]:
    """Return the pairs of runs between which the time goes back, because a clock was wrong."""
    return [
        (before, after)
        for before, after in pairwise(catalog.segments)
        if _is_setback(before.last, before.time_ms, after)
    ]


def _is_setback(last: int, time_ms: int, after: SegmentInfo) -> bool:
    return after.last > last and after.time_ms < time_ms - SKEW_MS_MAX


def _merge(segments: Iterable[SegmentInfo]) -> list[SegmentInfo]:
    runs: list[SegmentInfo] = []
    progress = Progress("listing the log", unit="segments")
    # The segments of the next run, and their highest index and time.
    members: list[SegmentInfo] = []
    last = time_ms = 0
    is_alone = False
    for info in segments:
        is_setback = _is_setback(last, time_ms, info)
        is_full = len(members) == RUN_SEGMENTS_MAX
        if members and (is_setback or is_full or is_alone or info.first > last + 1):
            runs.append(_run_of(members))
            progress.advance(len(members))
            members = []
            last = 0
            time_ms = 0
        # The segment after a setback forms its own run, so that `find_setbacks` sees its time.
        is_alone = is_setback
        members.append(info)
        last = max(last, info.last)
        time_ms = max(time_ms, info.time_ms)
    return [*runs, _run_of(members)] if members else runs


def _run_of(segments: list[SegmentInfo]) -> SegmentInfo:
    firsts, lasts, revisions, times_ms, names, sizes = zip(*segments, strict=True)
    return SegmentInfo(firsts[0], max(lasts), max(revisions), max(times_ms), names[-1], sum(sizes))
