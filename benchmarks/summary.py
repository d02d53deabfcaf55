"""The summary tables of the performance page: selected results of a run, with readable labels."""

from collections.abc import Mapping, Sequence
from statistics import median

from benchmarks.samples import Row, number

#: The label of each result, by its case and unit.
Selection = Mapping[tuple[str, str], str]

V3: Selection = {
    ("v3 Put, 1 conn", "req/s"): "Put, 1 client",
    ("v3 Put, 64 conn", "p99 ms"): "Put, 64 clients",
    ("v3 Put by Go's client, 64 conn", "req/s"): "Put, 64 Go clients",
    ("v3 Put, 3 members, leader, 64 conn", "req/s"): "Put to the leader of 3 members, 64 clients",
    ("v3 Put, 3 members, follower, 64 conn", "req/s"): "Put to a follower, 64 clients",
    ("v3 Txn, 64 conn", "req/s"): "Compare-and-put Txn, 64 clients",
    ("v3 Range, 1 conn", "req/s"): "Range, 1 client",
    ("v3 Range, 64 conn", "req/s"): "Range, 64 clients",
    ("v3 Range, 64 conn", "p99 ms"): "Range, 64 clients",
    ("v3 Range by Go's client, 64 conn", "req/s"): "Range, 64 Go clients",
    ("v3 Range, 16 at once, 16 conn", "req/s"): "Range, 256 clients on 16 connections",
    ("v3 Range of 1,000 keys, 16 conn", "req/s"): "Range of 1,000 keys, 16 clients",
    ("v3 LeaseKeepAlive of 10,000 leases, 16 conn", "req/s"): "Keep-alives for 10,000 leases",
    ("v3 Watch, 1,000 on 1,000 conn", "events/s"): "1,000 watchers on 1,000 connections",
    ("v3 Watch, 10,000 on 100 conn", "events/s"): "10,000 watchers on 100 connections",
    ("v3 Watch, 10,000 on 100 conn", "kB each"): "Memory per watcher, on 100 connections",
    ("1,000,000 v3 keys: memory at peak", "MiB"): "Peak memory with a million keys",
    ("1,000,000 v3 keys: restart", "s to ready"): "Restart with a million keys",
    ("start of an empty member", "s to ready"): "Start of an empty member",
}
V2: Selection = {
    ("PUT 10k keys, 64 conn", "req/s"): "PUT, 64 clients",
    ("PUT 10k keys, 64 conn", "p99 ms"): "PUT, 64 clients",
    ("3 members, PUT 10k keys, leader, 64 conn", "req/s"): "PUT to the leader of 3, 64 clients",
    ("3 members, PUT 10k keys, follower, 64 conn", "req/s"): "PUT to a follower, 64 clients",
    ("GET, 1 conn", "req/s"): "GET, 1 client",
    ("GET, 64 conn", "req/s"): "GET, 64 clients",
    ("GET, 64 conn", "p99 ms"): "GET, 64 clients",
    ("quorum GET, 64 conn", "req/s"): "Quorum GET, 64 clients",
    ("GET, auth on, 16 conn", "req/s"): "GET with authentication, 16 clients",
    ("10,000 watchers", "ms to last"): "Notifying 10,000 watchers",
    ("10,000 watchers", "kB each"): "Memory per watcher",
    ("1,000,000 keys: memory at peak", "MiB"): "Peak memory with a million keys",
    ("1,000,000 keys: restart", "s to ready"): "Restart with a million keys",
    ("100,000 keys: memory at peak", "MiB"): "Peak memory with 100,000 keys",
    ("100,000 keys: restart", "s to ready"): "Restart with 100,000 keys",
    ("leader killed with -9, next write", "ms"): "Write outage after kill -9 of the leader",
}


def _find_medians(row: Row) -> tuple[float, float] | None:
    """Return the medians of etcdpy and etcd, or None unless both were measured."""
    ours, theirs = (median(row.values.get(server, [0.0])) for server in ("etcdpy", "etcd"))
    return (ours, theirs) if ours and theirs else None


def summary(rows: Sequence[Row], selection: Selection) -> str:
    """Return a Markdown table of the selected results that the run has for both servers."""
    medians = {(row.case, row.unit): _find_medians(row) for row in rows}
    lines = ["| Workload | Unit | etcdpy | etcd | etcdpy/etcd |", "|---|---|---|---|---|"]
    for (case, unit), label in selection.items():
        if found := medians.get((case, unit)):
            ours, theirs = found
            cells = (label, unit, number(ours), number(theirs), f"{ours / theirs:.2f}")
            lines.append(f"| {' | '.join(cells)} |")
    return "\n".join([*lines, ""])


def cpu_costs(rows: Sequence[Row]) -> str:
    """Return a Markdown table of the CPU time per request, and the limits that follow from it."""
    lines = [
        "| Workload | etcdpy, µs | etcd, µs | etcdpy's limit per second "
        "| Cores that etcd needs to be faster |",
        "|---|---|---|---|---|",
    ]
    for row in rows:
        found = _find_medians(row)
        if found and row.unit == "cpu us each" and not row.case.endswith(", 1 conn"):
            ours, theirs = found
            cells = map(number, (ours, theirs, round(1e6 / ours, -2), theirs // ours + 1))
            lines.append(f"| {row.case.removeprefix('v3 ')} | {' | '.join(cells)} |")
    return "\n".join([*lines, ""])
