"""Describes what a backup's timelines can restore. No I/O."""

from typing import NamedTuple

from etcdpy.server.backup.catalog import Catalog, Range
from etcdpy.server.restore.continuous.times import format_time_ms


class Moment(NamedTuple):
    """The state after the entry at `log_index`, which was applied by `time_ms`."""

    log_index: int
    revision: int
    time_ms: int

    def __str__(self) -> str:
        return f"revision {self.revision} at {format_time_ms(self.time_ms)}"


class Gap(NamedTuple):
    """Moments that cannot be restored: those after `before`, and before `after`.

    If the gap `is_open`, no checkpoint follows it, and `after` is the last moment that was shipped.
    The entries from `before.log_index + 1` to `missing_last` are in no segment.
    """

    before: Moment
    after: Moment
    missing_last: int
    is_open: bool


def first_of(span: Range) -> Moment:
    """Return the first moment of a range."""
    first = span.checkpoints[0]
    return Moment(first.log_index, first.revision, first.time_ms)


def last_of(span: Range) -> Moment:
    """Return the last moment of a range."""
    return Moment(span.last_index, span.last_revision, span.last_time_ms)


def gaps_of(catalog: Catalog) -> list[Gap]:
    """Return the gaps after a timeline's first restorable moment, oldest first."""
    gaps = []
    ranges = catalog.ranges()
    for at, span in enumerate(ranges):
        later = [info for info in catalog.segments if info.first > span.last_index]
        is_open = at + 1 == len(ranges)
        if not is_open:
            after = first_of(ranges[at + 1])
        elif later:
            tip = max(later, key=lambda info: info.last)
            after = Moment(tip.last, tip.revision, tip.time_ms)
        else:
            break
        missing_last = min(after.log_index, later[0].first - 1) if later else after.log_index
        gaps.append(Gap(last_of(span), after, missing_last, is_open))
    return gaps


def describe_gap(url: str, timeline: str, gap: Gap) -> str:
    """Say which entries are missing, and which moments that costs."""
    end = "up to and including" if gap.is_open else "and before"
    return (
        f"{url}/{timeline}/log has no segment with entries {gap.before.log_index + 1} to"
        f" {gap.missing_last}, so the moments after {gap.before} {end} {gap.after} cannot be"
        " restored"
    )


def describe_timelines(catalogs: list[Catalog]) -> str:
    """Return an indented line for each restorable range, each after a line break."""
    lines = []
    for catalog in catalogs:
        spans = [f"from {first_of(span)} to {last_of(span)}" for span in catalog.ranges()]
        lines += [f"\n  {catalog.timeline}: {text}" for text in spans or ["no checkpoint"]]
    return "".join(lines)


def flags_for(timeline: str, moment: Moment) -> str:
    """Return the flags that restore exactly this moment."""
    return f"--timeline {timeline} --to-index {moment.log_index}"
