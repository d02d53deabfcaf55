"""`Past`: a member's usage during the last day, in steps that are coarser for longer periods.

Each resolution has its own steps, so a period is read from one of them alone. A step that has ended
keeps only its busiest rows, serialized, which limits the memory whatever the names are.
"""

from collections import deque
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

import msgpack

from etcdpy.http.usage.clients import Client
from etcdpy.http.usage.prefixes import Prefix
from etcdpy.http.usage.summary import (
    LISTED_MAX,
    ClientUsage,
    Counts,
    Interval,
    PrefixUsage,
    Second,
    Snapshot,
    Totals,
    add_totals,
    counts_of,
    list_clients,
    list_prefixes,
)
from etcdpy.http.usage.table import Row, Table, load_of

#: The length of a step and how long it is kept, in seconds. Each length divides the next. Members
#: of different releases add their steps, so the lengths are fixed.
RESOLUTIONS_S: Final = ((10, 15 * 60), (60, 2 * 3600), (600, 24 * 3600))
#: A step keeps this many clients, and as many prefixes.
STEP_ROWS_MAX: Final = 32


class Step(NamedTuple):
    """The usage of one step, as msgpack."""

    time_ms: int
    packed: bytes


class _Resolution:
    """The steps of one length, oldest first, and the one in progress."""

    def __init__(self, step_s: int, kept_s: int) -> None:
        self.step_ms = step_s * 1000
        self.steps: deque[Step] = deque(maxlen=kept_s // step_s + 1)
        # The step in progress. Usage in a finer resolution is added only when its step there ends.
        self.current = Interval()
        self.began_ms = 0


class Past:
    """The steps of one member. The tables are those of its open watchers."""

    def __init__(self, watchers_by_client: Table, watchers_by_prefix: Table) -> None:
        self._watchers_by_client = watchers_by_client
        self._watchers_by_prefix = watchers_by_prefix
        self._resolutions = [_Resolution(step_s, kept_s) for step_s, kept_s in RESOLUTIONS_S]
        self.began_ms = 0  # when the first interval began

    def add(self, interval: Interval, wall_ms: int) -> None:
        """Add a complete interval that has ended at the Unix time `wall_ms`."""
        if not self.began_ms:  # 0 means that no interval has been added
            self.began_ms = max(1, wall_ms - round(interval.duration_s * 1000))
        ended = None
        for resolution in self._resolutions:
            if ended is not None:
                resolution.current.add(ended)
            began_ms = wall_ms - wall_ms % resolution.step_ms
            if began_ms == resolution.began_ms:
                break
            # Start the next step before packing the ended one. If `_pack` raises, the ended step is
            # then dropped, instead of failing again in every later call.
            ended = resolution.current
            time_ms = resolution.began_ms
            resolution.current = Interval()
            resolution.began_ms = began_ms
            if ended.duration_s:
                resolution.steps.append(self._pack(time_ms, [ended]))
        self._resolutions[0].current.add(interval)

    def select(self, since_ms: int, until_ms: int, step_s: int) -> list[Step]:
        """Return the steps that overlap a period. `step_s` is a result of `choose_step_s`."""
        level = [length_s for length_s, _ in RESOLUTIONS_S].index(step_s)
        chosen = self._resolutions[level]
        first_ms = since_ms - since_ms % chosen.step_ms
        steps = [step for step in chosen.steps if first_ms <= step.time_ms < until_ms]
        current = [
            resolution.current
            for resolution in self._resolutions[: level + 1]
            if resolution.current.duration_s
        ]
        if current and first_ms <= chosen.began_ms < until_ms:
            steps.append(self._pack(chosen.began_ms, current))
        return steps

    def _pack(self, time_ms: int, intervals: list[Interval]) -> Step:
        fields = (
            sum(interval.duration_s for interval in intervals),
            add_totals(interval.totals for interval in intervals),
            list_clients(intervals, self._watchers_by_client, STEP_ROWS_MAX),
            list_prefixes(intervals, self._watchers_by_prefix, STEP_ROWS_MAX),
        )
        return Step(time_ms, msgpack.packb(fields))


def choose_step_s(age_ms: int) -> int:
    """Return the length of the finest steps that reach back this far."""
    fitting = (step_s for step_s, kept_s in RESOLUTIONS_S if age_ms <= kept_s * 1000)
    return next(fitting, RESOLUTIONS_S[-1][0])


class StepSum:
    """Adds up the usage of several steps.

    Watchers are not summed: each client or prefix gets its highest count at the end of any step.
    """

    def __init__(self) -> None:
        self._history: list[Second] = []
        self._clients: dict[Any, Row] = {}
        self._prefixes: dict[Any, Row] = {}
        self._pairs: dict[Any, dict[Any, int]] = {}  # requests, by client and its busiest prefix

    def add(self, step: Step) -> None:
        """Add one step."""
        unpacked = msgpack.unpackb(step.packed, use_list=False, strict_map_key=False)
        duration_s, totals, clients, prefixes = unpacked
        self._history.append(Second(step.time_ms, duration_s, Totals(*totals)))
        for client, counts, prefix in clients:
            _add_counts(self._clients, client, counts)
            if prefix is not None:
                by_prefix = self._pairs.setdefault(client, {})
                requests = counts[0]
                by_prefix[prefix] = by_prefix.get(prefix, 0) + requests
        for prefix, counts in prefixes:
            _add_counts(self._prefixes, prefix, counts)

    def snapshot(self) -> Snapshot:
        """Return the sum, with one point of history for each step."""
        clients = []
        for key, counts in _list_busiest(self._clients):
            by_prefix = self._pairs.get(key)
            prefix = None
            if by_prefix:
                busiest = max(by_prefix, key=by_prefix.__getitem__)
                prefix = Prefix(*busiest)
            clients.append(ClientUsage(Client(*key), counts, prefix))
        return Snapshot(
            window_s=float(sum(point.duration_s for point in self._history)),
            totals=add_totals(point.totals for point in self._history),
            watchers=0,
            clients=clients,
            prefixes=[
                PrefixUsage(Prefix(*key), counts) for key, counts in _list_busiest(self._prefixes)
            ],
            history=self._history,
        )


def _add_counts(rows: dict[Any, Row], key: Any, counts: tuple[int, ...]) -> None:
    row = rows.get(key)
    if row is None:
        row = rows[key] = Row(key)
    requests, writes, bytes_in, bytes_out, time_ns, limited, watchers = counts
    row.requests += requests
    row.writes += writes
    row.bytes_in += bytes_in
    row.bytes_out += bytes_out
    row.time_ns += time_ns
    row.limited += limited
    row.watchers = max(row.watchers, watchers)


def _list_busiest(rows: dict[Any, Row]) -> Iterator[tuple[Any, Counts]]:
    for row in sorted(rows.values(), key=load_of, reverse=True)[:LISTED_MAX]:
        yield row.key, counts_of(row)
