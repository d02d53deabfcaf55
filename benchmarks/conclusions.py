"""The passages that are calculated from a whole run: where etcd is ahead, and the capacity plan."""

from collections.abc import Iterator, Mapping, Sequence
from statistics import median

from benchmarks.contenders import COMPILED
from benchmarks.kept import Run
from benchmarks.samples import Row, number

#: The runs by topic; see `groups`.
Topics = Mapping[str, Run]

PURE_TITLE, COMPILED_TITLE = "Pure Python", "Compiled"
UNKNOWN = "not measured"
_CPU = "cpu us each"
#: These measure the load generator, or a server against itself.
_NOT_COMPARABLE = ("us each", "p50 ratio", "p99 ratio", "disk / fresh", "resident / fresh")
_RESIDENT_MEMORY = ("MiB", "MiB at peak", "MB resident", "MB at peak")
#: Each of 100,000 nodes renews its Lease object every 10 s.
LEASE_WRITES_PER_S = 10_000

_PUT, _RANGE = "v3 Put, 3 members, leader, 64 conn", "v3 Range, 64 conn"
_TXN = "v3 Txn by Go's client, 64 conn"
V3_CAPACITY = {
    _PUT: "Put, at the leader of three members",
    "v3 Put by Go's client, 64 conn": "Put from Go's client, on a single member",
    _TXN: "Compare-and-put Txn from Go's client, on a single member",
    _RANGE: "Range, with one connection per client",
    "v3 Range, 16 at once, 16 conn": "Range, with 16 concurrent calls per connection",
    "v3 LeaseKeepAlive of 10,000 leases, 16 conn": "Lease keep-alives",
    "v3 Events for 1,000 watchers by Go's client, 1000 conn": (
        "Watch events, with one connection per watcher"
    ),
    "v3 Events for 1,000 watchers by Go's client, 100 conn": (
        "Watch events, with ten watchers per connection"
    ),
}
V2_COSTS = {
    "GET, at the member": "GET, at the member that serves it",
    "GET by proxy, at the proxy": "GET, additional cost at a proxy",
    "PUT by three, at the leader": "PUT to three members, at the leader",
    "PUT by three, at a follower": "PUT to three members, at each follower",
    "PUT by proxy, at the proxy": "PUT, additional cost at a proxy",
    "a watch opened, at the member": "Opening a watch, at a member",
    "a watch opened, at the proxy": "Opening a watch, at a proxy",
    "a watch told, at the member": "Delivering an event to one watcher, at a member",
    "a watch told, at the proxy": "Delivering an event to one watcher, at a coalescing proxy",
}


def _table(head: Sequence[str], lines: Sequence[Sequence[str]]) -> str:
    first, *rest = (f"| {' | '.join(line)} |" for line in (head, *lines))
    return "\n".join([first, "|---" * len(head) + "|", *rest, ""])


def _losses(row: Row, own_build: str) -> Iterator[tuple[str, float, float]]:
    """Yield the build, its median and etcd's for each build that is worse than etcd."""
    if row.unit in _NOT_COMPARABLE or not ("etcd" in row.values or row.unit == "errors"):
        return
    theirs = median(row.values.get("etcd", [0.0]))  # errors are saved only if there are any
    for server, build in (("etcdpy", own_build), (COMPILED, COMPILED_TITLE)):
        if server in row.values:
            ours = median(row.values[server])
            if ours < theirs if row.unit.endswith("/s") else ours > theirs:
                yield build, ours, theirs


def _all_losses(topics: Topics) -> list[list[str]]:
    lines = []
    for run in topics.values():
        own_build = COMPILED_TITLE if run.machine["build"] == COMPILED else PURE_TITLE
        for row in run.rows:
            unit = row.unit + " †" * (row.unit in _RESIDENT_MEMORY)
            for build, ours, theirs in _losses(row, own_build):
                low, high = sorted((ours, theirs))
                lead = f"{high / low:.2f}×" if low > 0 else "–"
                lines.append([row.case, unit, build, number(ours), number(theirs), lead])
    return sorted(lines, key=lambda line: line[2] != PURE_TITLE)


def etcd_ahead(topics: Topics) -> str:
    """Return the section that lists every result of the run in which etcd is better."""
    head = ("Workload", "Unit", "Build", "etcdpy", "etcd", "etcd's lead")
    return (
        "## Where etcd is ahead\n\n"
        "These are all results of the run in which etcd's median is better, however slightly.\n"
        "† marks resident memory, which for an etcd server includes its mapped database file.\n\n"
        + _table(head, _all_losses(topics))
    )


def etcd_ahead_in_readme(topics: Topics) -> str:
    """Return the README's pointer to that section."""
    builds = [line[2] for line in _all_losses(topics)]
    return (
        f"[etcd is ahead](docs/performance.md#where-etcd-is-ahead) in {builds.count(PURE_TITLE)} "
        f"measurements of pure Python and {builds.count(COMPILED_TITLE)} of the compiled build.\n"
    )


def _cost_us(topics: Topics, topic: str, case: str, server: str = "etcdpy") -> float:
    """Return the CPU time of an operation, or 0 if it was not measured or requests failed."""
    rows = topics[topic].rows if topic in topics else []
    found = {row.unit: row.values.get(server) for row in rows if row.case == case}
    return 0.0 if found.get("errors") else median(found.get(_CPU) or [0.0])


def _per_core(cost_us: float) -> str:
    """Return the operations a second that saturate a core, to two significant digits."""
    return number(float(f"{1e6 / cost_us:.2g}")) if cost_us else UNKNOWN


def cpu_summary(topics: Topics) -> str:
    """Return what one core serves in each build, in one sentence."""
    pure_puts, pure_reads, puts, reads = (
        _per_core(_cost_us(topics, topic, case))
        for topic in ("plain", "v3")
        for case in (_PUT, _RANGE)
    )
    return (
        f"One core serves about {pure_puts} puts or {pure_reads} reads a second in pure Python, "
        f"and {puts} or {reads} in the compiled build.\n"
    )


def v3_capacity(topics: Topics) -> str:
    """Return a table of the operations a second that saturate one core in each build."""
    kubernetes = [
        _per_core(_cost_us(topics, "headline", "Kubernetes, busy, 1 member", server))
        for server in ("etcdpy", COMPILED)
    ]
    lines = [["Kubernetes' mix of operations, on a single member", *kubernetes]]
    for case, label in V3_CAPACITY.items():
        lines.append([label, *(_per_core(_cost_us(topics, one, case)) for one in ("plain", "v3"))])
    return _table(("Operations a second", PURE_TITLE, COMPILED_TITLE), lines)


def lease_cores(topics: Topics) -> str:
    """Return how many cores the Lease renewals of 100,000 nodes need in each build."""
    pure, compiled = (
        f"{cost_us * LEASE_WRITES_PER_S / 1e6:.1f}" if cost_us else UNKNOWN
        for cost_us in (_cost_us(topics, topic, _TXN) for topic in ("plain", "v3"))
    )
    return (
        f"The Lease renewals alone need at least {compiled} [cores](#v3-capacity) in the compiled "
        f"build and {pure} in pure Python, before any pod or event is written.\n"
    )


def v2_costs(topics: Topics) -> str:
    """Return a table of the CPU time of each v2 operation in the compiled build."""
    costs_us = {label: _cost_us(topics, "units", case) for case, label in V2_COSTS.items()}
    lines = [[label, f"{number(us)} µs", _per_core(us)] for label, us in costs_us.items() if us]
    return _table(("Operation", "Cost", "Per second on one core"), lines)


def v2_capacity(topics: Topics) -> str:
    """Return a table of the v2 operations a second that saturate one core of a member."""
    lines = [
        [label, _per_core(_cost_us(topics, "units", case))]
        for case, label in V2_COSTS.items()
        if case.endswith(("at the member", "at the leader"))
    ]
    return _table(("Operation", "Per second"), lines)
