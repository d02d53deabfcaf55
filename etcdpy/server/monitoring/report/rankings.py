"""The busiest clients and prefixes of the cluster: summed, filtered, sorted, and only then cut."""

from base64 import b64encode
from collections.abc import Callable, Sequence
from operator import add, itemgetter
from typing import Any, Final, NamedTuple

from etcdpy.server.access.viewer import Viewer
from etcdpy.server.monitoring.report.display import display_text
from etcdpy.server.monitoring.report.load import Columns, Load
from etcdpy.server.monitoring.report.query import Query
from etcdpy.server.monitoring.report.sample import Sample
from etcdpy.server.monitoring.report.situation import Part

#: The fields of `Counts`, per second except for the watchers. A plain tuple is faster to sum.
_Rates = tuple[float, ...]
_REQUESTS, _WRITES, _BYTES_IN, _BYTES_OUT, _TIME_NS, _LIMITED, _WATCHERS = range(7)

_SORT_KEYS: Final[dict[str, Callable[[_Rates], tuple[float, ...]]]] = {
    "requests": itemgetter(_REQUESTS, _WATCHERS),
    "writes": itemgetter(_WRITES, _REQUESTS),
    "bytes": lambda rates: (rates[_BYTES_IN] + rates[_BYTES_OUT], rates[_REQUESTS]),
    "time": itemgetter(_TIME_NS, _REQUESTS),
    "watchers": itemgetter(_WATCHERS, _REQUESTS),
    "limited": itemgetter(_LIMITED, _REQUESTS),
}


class Ranking(NamedTuple):
    """The rows of a table, and whether nothing in it was hidden from the caller."""

    rows: list[dict[str, Any]]
    is_complete: bool


def rank_clients(loads: Sequence[Load], viewer: Viewer, query: Query) -> Ranking:
    """Return the report's `clients`."""
    sums: dict[tuple[str, bytes, str], _Rates] = {}
    # For each client, the request count, the prefix's API and the prefix from the member that
    # has most of the client's requests.
    busiest: dict[tuple[str, bytes, str], tuple[int, str, bytes]] = {}
    for load in loads:
        if load.clients:
            kinds, names, apis, prefix_apis, paths, *counts = load.clients
            clients = list(zip(kinds, names, apis, strict=True))
            _add_rates(sums, clients, counts, load.window_s)
            prefixes = zip(counts[_REQUESTS], prefix_apis, paths, strict=True)
            for client, prefix in zip(clients, prefixes, strict=True):
                _, prefix_api, _ = prefix
                if prefix_api and prefix >= busiest.get(client, prefix):
                    busiest[client] = prefix
    visible = [client for client in sums if viewer.can_see_client(*client)]
    rows = []
    is_complete = len(visible) == len(sums)
    for client in _select(visible, sums, query):
        kind, name, api = client
        _, prefix_api, path = busiest.get(client, (0, "", b""))
        if path and not viewer.can_see_prefix(prefix_api, path):
            path = b""
            is_complete = False
        rows.append(
            {
                "kind": kind,
                "name": display_text(name),
                "api": api or None,
                **_describe(sums[client]),
                "limited_per_s": round(sums[client][_LIMITED], 2),
                "prefix": display_text(path),
            }
        )
    return Ranking(rows, is_complete)


def rank_prefixes(loads: Sequence[Load], viewer: Viewer, query: Query) -> Ranking:
    """Return the report's `prefixes`."""
    sums: dict[tuple[str, bytes], _Rates] = {}
    for load in loads:
        if load.prefixes:
            apis, paths, *counts = load.prefixes
            _add_rates(sums, list(zip(apis, paths, strict=True)), counts, load.window_s)
    visible = [prefix for prefix in sums if viewer.can_see_prefix(*prefix)]
    rows = [
        {
            "api": api,
            "prefix": display_text(path),
            "prefix_base64": b64encode(path).decode(),
            **_describe(sums[api, path]),
        }
        for api, path in _select(visible, sums, query)
    ]
    return Ranking(rows, len(visible) == len(sums))


def rank_waiting(parts: Sequence[Part], viewer: Viewer, query: Query) -> Ranking:
    """Return the report's `waiting`. The queues are per member, so nothing is summed."""
    waiting = [
        (member, queued)
        for member, outcome, _ in parts
        if isinstance(outcome, Sample)
        for queued in outcome.queued
    ]
    visible = [
        (member, queued)
        for member, queued in waiting
        if viewer.can_see_client(queued.kind, queued.name, queued.api)
    ]
    visible.sort(key=lambda row: row[1].longest_s, reverse=True)
    rows = [
        {
            "member_id": f"{member.id:x}",
            "member": display_text(member.name),
            "queue": display_text(queued.queue),
            "kind": display_text(queued.kind),
            "name": display_text(queued.name),
            "api": display_text(queued.api) or None,
            "count": queued.item_count,
            "longest_ms": round(queued.longest_s * 1000),
        }
        for member, queued in visible[: query.rows_max]
    ]
    return Ranking(rows, len(visible) == len(waiting))


def _add_rates[Key](
    sums: dict[Key, _Rates], keys: list[Key], counts: Columns, window_s: float
) -> None:
    columns = [[count / window_s for count in column] for column in counts[:_WATCHERS]]
    for key, rates in zip(keys, zip(*columns, counts[_WATCHERS], strict=True), strict=True):
        earlier = sums.get(key)
        sums[key] = rates if earlier is None else tuple(map(add, earlier, rates, strict=False))


def _select[Key](keys: list[Key], sums: dict[Key, _Rates], query: Query) -> list[Key]:
    sort_key = _SORT_KEYS[query.sort]
    return sorted(keys, key=lambda key: sort_key(sums[key]), reverse=True)[: query.rows_max]


def _describe(rates: _Rates) -> dict[str, float]:
    return {
        "requests_per_s": round(rates[_REQUESTS], 2),
        "writes_per_s": round(rates[_WRITES], 2),
        "bytes_in_per_s": round(rates[_BYTES_IN]),
        "bytes_out_per_s": round(rates[_BYTES_OUT]),
        "time_ms_per_s": round(rates[_TIME_NS] / 1e6, 3),
        "watchers": rates[_WATCHERS],
    }
