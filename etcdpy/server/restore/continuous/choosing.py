"""Decides from a backup's listing where a restore starts and stops. No I/O."""

from collections.abc import Mapping
from enum import Enum
from typing import NamedTuple

from etcdpy.base.errors import ConfigError
from etcdpy.server.backup.catalog import Catalog, Range
from etcdpy.server.backup.objects import CheckpointInfo, begin_ms_of
from etcdpy.server.restore.continuous.timelines import (
    Moment,
    describe_gap,
    describe_timelines,
    first_of,
    flags_for,
    gaps_of,
    last_of,
)
from etcdpy.server.restore.continuous.times import format_time_ms


class Axis(Enum):
    """What a point is measured in. The values are the names of the fields of `Moment`."""

    INDEX = "log_index"
    REVISION = "revision"
    TIME = "time_ms"


class Point(NamedTuple):
    """The moment to restore."""

    axis: Axis
    value: int
    is_future: bool = False  # by this machine's clock, which need not be the backup's

    def place_of(self, moment: Moment | CheckpointInfo) -> int:
        """Return the number of a moment that is comparable with `value`."""
        place: int = getattr(moment, self.axis.value)
        return place

    def __str__(self) -> str:
        if self.axis is Axis.TIME:
            return format_time_ms(self.value)
        return f"{'revision' if self.axis is Axis.REVISION else 'log index'} {self.value}"


class Route(NamedTuple):
    """The ways to `point`: from any of `checkpoints`, newest first, along the range's segments.

    `earlier` is the last moment of the timeline's previous range, if it has one.
    """

    timeline: str
    point: Point
    span: Range
    checkpoints: list[CheckpointInfo]
    earlier: Moment | None


def choose_route(
    url: str,
    catalogs: list[Catalog],
    timeline: str,
    point: Point | None,
    exact: Mapping[str, Point] | None = None,
) -> Route:
    """Return the route to a point, or else to the newest state. `timeline` may be empty.

    `exact` replaces the point in the timelines that it names.
    Raises: ConfigError, with the alternatives, if the point is not restorable or is ambiguous.
    """
    catalogs = select_timeline(url, catalogs, timeline)
    if point is None:
        catalog = choose_newest(catalogs)
        point = _end_of(url, catalog, catalogs)
        catalogs = [catalog]
    exact_points = exact or {}
    routes: list[Route] = []
    for catalog in catalogs:
        route = _find_route(catalog, exact_points.get(catalog.timeline, point))
        if route:
            routes.append(route)
    if not routes:
        raise ConfigError(_explain_miss(url, catalogs, point))
    if len(routes) > 1:
        fitting = {route.timeline for route in routes}
        listed = describe_timelines(
            [catalog for catalog in catalogs if catalog.timeline in fitting]
        )
        raise ConfigError(f"several timelines have {point}; choose one with --timeline:{listed}")
    return routes[0]


def select_timeline(url: str, catalogs: list[Catalog], timeline: str) -> list[Catalog]:
    """Return the named timeline alone, or all if the name is empty. Raises: ConfigError."""
    named = [catalog for catalog in catalogs if not timeline or catalog.timeline == timeline]
    if not named:
        raise ConfigError(
            f"{url} has no timeline {timeline}; it has:{describe_timelines(catalogs)}"
        )
    return named


def choose_newest(catalogs: list[Catalog]) -> Catalog:
    """Return the timeline that was written last, if it clearly succeeds all others."""
    newest = max(catalogs, key=lambda catalog: (catalog.last_time_ms, catalog.timeline))
    others = [catalog for catalog in catalogs if catalog is not newest]
    if not newest.checkpoints:
        return newest
    if any(other.highest_revision > newest.highest_revision for other in others):
        doubt = "has a lower revision than another, as if the cluster had lost its data"
    elif any(_extent_of(other) > _extent_of(newest) for other in others):
        doubt = "has a shorter log than another, as if the cluster had lost its data"
    elif any(other.last_time_ms > _begin_ms(newest) for other in others):
        doubt = "was written at the same time as another, as if two clusters shared this URL"
    else:
        return newest
    raise ConfigError(
        f"the newest timeline, {newest.timeline}, {doubt}; choose one with"
        f" --timeline:{describe_timelines(catalogs)}"
    )


def _extent_of(catalog: Catalog) -> tuple[int, int]:
    """Return the highest revision and log index. The revision stays at 1 if only v2 is used."""
    indexes = [info.log_index for info in catalog.checkpoints]
    indexes += [info.last for info in catalog.segments]
    return catalog.highest_revision, max(indexes, default=0)


def _begin_ms(catalog: Catalog) -> int:
    """Return a time by which a timeline had begun. Its first checkpoint may be an older state."""
    return max(catalog.checkpoints[0].time_ms, begin_ms_of(catalog.timeline) + 1000)


def _end_of(url: str, catalog: Catalog, catalogs: list[Catalog]) -> Point:
    """Return the last point that a timeline has shipped. Raises: ConfigError if it is cut off."""
    ranges = catalog.ranges()
    gaps = gaps_of(catalog)
    if not ranges:
        problem = f"{url}/{catalog.timeline} has no checkpoint, so it cannot be restored"
        if usable := [other for other in catalogs if other.checkpoints]:
            problem += f"; choose an older timeline with --timeline:{describe_timelines(usable)}"
        raise ConfigError(problem)
    if gaps and gaps[-1].is_open:
        problem = describe_gap(url, catalog.timeline, gaps[-1])
        raise ConfigError(f"{problem}\n{advise_earlier(catalog.timeline, gaps[-1].before)}")
    return Point(Axis.INDEX, ranges[-1].last_index)


def advise_earlier(timeline: str, moment: Moment) -> str:
    """Return the last line of an error message: the best point that is left."""
    return f"To restore the last state before that, {moment}, use: {flags_for(timeline, moment)}"


def _find_route(catalog: Catalog, point: Point) -> Route | None:
    earlier = None
    for span in catalog.ranges():
        if point.place_of(first_of(span)) <= point.value <= point.place_of(last_of(span)):
            return Route(catalog.timeline, point, span, _starts_for(span, point), earlier)
        earlier = last_of(span)
    return None


def _starts_for(span: Range, point: Point) -> list[CheckpointInfo]:
    # A checkpoint at the wanted revision may be later than the moment that created that revision.
    place_max = point.value - 1 if point.axis is Axis.REVISION else point.value
    starts = [info for info in span.checkpoints if point.place_of(info) <= place_max]
    return starts[::-1] or span.checkpoints[:1]


class _End(NamedTuple):
    """The first or last moment of a range. `place` is comparable with a point's value."""

    place: int
    moment: Moment
    timeline: str


def _explain_miss(url: str, catalogs: list[Catalog], point: Point) -> str:
    lines = [f"{point} cannot be restored"]
    ends: list[_End] = []
    for catalog in catalogs:
        for span in catalog.ranges():
            ends += [
                _End(point.place_of(edge), edge, catalog.timeline)
                for edge in (first_of(span), last_of(span))
            ]
        for gap in gaps_of(catalog):
            if point.place_of(gap.before) < point.value <= point.place_of(gap.after):
                lines.append(describe_gap(url, catalog.timeline, gap))
    if not ends:
        return f"{lines[0]}, because there is no checkpoint:{describe_timelines(catalogs)}"
    nearest = {
        "earlier": max((end for end in ends if end.place < point.value), default=None),
        "later": min((end for end in ends if end.place > point.value), default=None),
    }
    if nearest["later"] is None and len(lines) == 1:
        reason = "it is in the future" if point.is_future else "nothing that late was shipped"
        lines[0] += f", because {reason}"
    elif nearest["earlier"] is None:
        lines[0] += ", because the backup begins later"
    for side, end in nearest.items():
        if end is not None:
            _, moment, timeline = end
            lines.append(f"The nearest {side} state is {moment}: {flags_for(timeline, moment)}")
    return "\n".join(lines)
