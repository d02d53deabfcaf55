"""Lists a backup in bounded memory.

A busy cluster ships 600,000 segments a week, whose names alone would take 200 MB. A catalog that is
read here therefore holds *runs*: each describes many consecutive segments as if they were one, and
has the name of the last. The segments themselves are listed again while they are replayed.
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
from etcdpy.server.backup.objects import SegmentInfo
from etcdpy.server.backup.opening import open_target

#: The most segments in a run. A replay may have to skip this many names before its first segment.
RUN_SEGMENTS_MAX: Final = 256
#: A time that goes back by more than this is not explained by small differences between clocks.
SKEW_MS_MAX: Final = 1000


def open_archive(url: str, key_path: str) -> Archive:
    """Return the backup at a URL. `key_path` is empty without encryption. Raises: ConfigError."""
    key = read_key_file(key_path) if key_path else None
    return Archive(open_target(url), key)


def read_catalogs(archive: Archive) -> list[Catalog]:
    """List all timelines, oldest first. Raises: ConfigError if there is none; BackupError."""
    catalogs = [read_catalog(archive, timeline) for timeline in archive.list_timelines()]
    if not catalogs:
        raise ConfigError(
            f"there is no continuous backup at {archive.target.url}: pass the URL that the members"
            " have in --backup-url"
        )
    return catalogs


def read_catalog(archive: Archive, timeline: str) -> Catalog:
    """Return a timeline's checkpoints and runs of segments. Raises: BackupError."""
    # In this order, a checkpoint that is shipped meanwhile cannot appear to follow a gap.
    checkpoints = archive.list_checkpoints(timeline)
    return Catalog(timeline, checkpoints, _merge(list_segments(archive, timeline)))


def list_segments(archive: Archive, timeline: str, first_min: int = 0) -> Iterator[SegmentInfo]:
    """Yield the segments that begin at `first_min` or later, in order. Raises: BackupError."""
    after = objects.segments_from(timeline, first_min)
    for listed in archive.target.list_objects(f"{timeline}/{objects.LOG}", after):
        if (info := objects.read_segment_name(listed.name, listed.size_bytes)) is not None:
            yield info


def find_setbacks(catalog: Catalog) -> list[tuple[SegmentInfo, SegmentInfo]]:
    """Return the pairs of runs between which the time goes back, because a clock was wrong."""
    return [pair for pair in pairwise(catalog.segments) if _is_setback(*pair)]


def _is_setback(before: SegmentInfo, after: SegmentInfo) -> bool:
    return after.last > before.last and after.time_ms < before.time_ms - SKEW_MS_MAX


def _merge(segments: Iterable[SegmentInfo]) -> list[SegmentInfo]:
    runs: list[SegmentInfo] = []
    count, progress = 0, Progress("listing the log", unit="segments")
    for info in segments:
        progress.advance()
        if runs and _is_setback(runs[-1], info):
            runs.append(info)
            count = RUN_SEGMENTS_MAX  # a run of its own keeps its time for `find_setbacks`
            continue
        if not runs or count == RUN_SEGMENTS_MAX or info.first > runs[-1].last + 1:
            runs.append(info)
            count = 1
            continue
        run = runs[-1]
        runs[-1] = info._replace(
            first=run.first,
            last=max(run.last, info.last),
            revision=max(run.revision, info.revision),
            time_ms=max(run.time_ms, info.time_ms),
            size_bytes=run.size_bytes + info.size_bytes,
        )
        count += 1
    return runs
