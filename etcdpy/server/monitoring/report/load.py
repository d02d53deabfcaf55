"""`Load`: a member's usage in the form in which it is sent to other members and merged.

It has up to 400 rows and is requested every second, so each table is a list of columns. Built-in
functions then validate whole columns, without a Python call for each value.
"""

from collections.abc import Collection, Sequence
from typing import Any, Final, NamedTuple

from etcdpy.http.usage.clients import ADDRESS, CERTIFICATE, NAME_BYTES_MAX, USER
from etcdpy.http.usage.prefixes import PREFIX_BYTES_MAX, V2, V3
from etcdpy.http.usage.summary import Counts, Second, Snapshot, Totals
from etcdpy.server.monitoring.report.query import HISTORY_COUNT_MAX, ROWS_MAX

#: Columns of equal length. The last ones are the fields of `Counts`.
Columns = Sequence[Sequence[Any]]

#: The values allowed in each column before the counts: a set of texts, or the most bytes.
_CLIENT_LABELS: Final = (
    {USER, CERTIFICATE, ADDRESS},  # the kind
    NAME_BYTES_MAX,  # the name
    {V2, V3, ""},  # the API of a user
    {V2, V3, ""},  # the API of the busiest prefix, if there is one
    PREFIX_BYTES_MAX,  # the busiest prefix
)
_PREFIX_LABELS: Final = ({V2, V3}, PREFIX_BYTES_MAX)
#: The most buckets in a peer's histogram, which is more than `http.usage.latencies` uses.
_BUCKETS_MAX: Final = 256
#: The range of a duration that counts are divided by.
_DURATION_MIN_S: Final = 1e-6
_DURATION_MAX_S: Final = 1e9


class Load(NamedTuple):
    """The usage of the last `window_s` seconds, and the history, oldest first."""

    window_s: float
    totals: Totals
    clients: Columns
    prefixes: Columns
    history: Sequence[Second]


def load_of(snapshot: Snapshot) -> Load:
    """Return the load in a snapshot of this member's usage."""
    clients = [
        (client.kind, client.name, client.api, *(prefix or ("", b"")), *counts)
        for client, counts, prefix in snapshot.clients
    ]
    prefixes = [(*prefix, *counts) for prefix, counts in snapshot.prefixes]
    return Load(
        max(snapshot.window_s, _DURATION_MIN_S),
        snapshot.totals,
        list(zip(*clients, strict=True)),
        list(zip(*prefixes, strict=True)),
        [second for second in snapshot.history if second.duration_s >= _DURATION_MIN_S],
    )


def read_load(value: Any) -> Load:
    """Validate a load that a peer has sent. Raises: ValueError, TypeError."""
    window_s, totals, clients, prefixes, history, *_ = read_array(value)
    return Load(
        _read_duration(window_s),
        _read_totals(totals),
        _read_columns(clients, _CLIENT_LABELS),
        _read_columns(prefixes, _PREFIX_LABELS),
        [_read_second(second) for second in read_array(history, HISTORY_COUNT_MAX)],
    )


def read_array(value: Any, count_max: int = 64) -> list[Any]:
    """Return `value` if it is a list of at most `count_max` items. Raises: ValueError."""
    if not isinstance(value, list) or len(value) > count_max:
        raise ValueError(f"expected an array of at most {count_max} items")
    return value


def _check_counts(values: Collection[Any]) -> None:
    if values and (set(map(type, values)) != {int} or min(values) < 0):
        raise ValueError("a count is not a whole number, or is negative")


def _read_duration(value: Any) -> float:
    if not isinstance(value, float) or not _DURATION_MIN_S <= value <= _DURATION_MAX_S:
        raise ValueError("a duration is out of range")
    return value


def _read_totals(value: Any) -> Totals:
    requests, writes, errors, limited, latencies, *_ = read_array(value)
    if not isinstance(latencies, dict) or len(latencies) > _BUCKETS_MAX:
        raise ValueError("the latencies are not a histogram")
    _check_counts([requests, writes, errors, limited, *latencies, *latencies.values()])
    return Totals(requests, writes, errors, limited, latencies)


def _read_second(value: Any) -> Second:
    time_ms, duration_s, totals, *_ = read_array(value)
    _check_counts([time_ms])
    return Second(time_ms, _read_duration(duration_s), _read_totals(totals))


def _read_columns(value: Any, labels: Sequence[set[str] | int]) -> Columns:
    count = len(labels) + len(Counts._fields)
    columns = [read_array(column, ROWS_MAX) for column in read_array(value)[:count]]
    if not columns:
        return columns
    row_count = len(columns[0])
    is_rectangular = all(len(column) == row_count for column in columns)
    if len(columns) != count or not is_rectangular or not row_count:
        raise ValueError("a table is incomplete")
    for column, allowed in zip(columns, labels, strict=False):
        if isinstance(allowed, set):
            is_valid = allowed.issuperset(column)
        else:
            is_valid = set(map(type, column)) == {bytes} and max(map(len, column)) <= allowed
        if not is_valid:
            raise ValueError("a client or prefix is invalid")
    for column in columns[len(labels) :]:
        _check_counts(column)
    return columns
