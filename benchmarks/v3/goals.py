"""What was aimed at for the v3 API, where in a run the answer is, and what its costs mean."""

from benchmarks.goals import MISSING, THEM, Figures, Goal, ahead, both, growth
from benchmarks.samples import number

_COST = "cpu us each"
_MANY = r"[\d,]+ v3 keys"
_AMONG = r"among [\d,]+ keys"
_SNAPSHOT = rf"v3 Put {_AMONG}, snapshot under way, 64 conn"
_CROWDS = ("1,000 on 100", "1,000 on 1,000", "10,000 on 100", "10,000 on 10,000")


def costs(figures: Figures) -> str:
    """Return the table of what many clients' calls cost both servers."""
    lines = [
        "| case | µs of etcdpy | µs of etcd | a second, when our core is full "
        "| cores with which etcd could overtake |",
        "|---|---|---|---|---|",
    ]
    for row in figures.rows:
        if row.unit == _COST and not row.case.endswith(", 1 conn"):
            ours, theirs = figures.find(row.case, _COST), figures.find(row.case, _COST, THEM)
            if ours and theirs:
                cells = map(number, (ours, theirs, round(1e6 / ours, -2), theirs // ours + 1))
                lines.append(f"| {row.case.removeprefix('v3 ')} | {' | '.join(cells)} |")
    return "\n".join([*lines, ""])


def _slowed(figures: Figures) -> str:
    during = figures.find(_SNAPSHOT, "p99 ms")
    usual = figures.find(rf"v3 Put {_AMONG}, 64 conn", "p99 ms")
    own = f"{during / usual:.2f}" if during and usual else MISSING
    return f"{own}; {figures.ahead(_SNAPSHOT, 'p99 ms')}"


def _rates(number: str, what: str, bound: str, *cases: str) -> Goal:
    return Goal(number, what, bound, ahead(*(("", f"v3 {case} conn", "req/s") for case in cases)))


def _crowds(what: str, bound: str, unit: str) -> Goal:
    return Goal("7", what, bound, ahead(*(("", f"v3 Watch, {one} conn", unit) for one in _CROWDS)))


GOALS = (
    Goal("1", "Put, one member, 64 and 256 clients", "≥ 2, p99 ≥ 2", both("v3 Put")),
    Goal("2", "Range", "≥ 3, p99 ≥ 2", both("v3 Range")),
    Goal("2", "Range, serializable", "≥ 3, p99 ≥ 2", both("v3 Range, serializable")),
    _rates(
        "",
        "both, where 256 clients share 16 connections",
        "",
        "Range, 16 at once, 16",
        "Range, serializable, 16 at once, 16",
    ),
    _rates("3", "Put and Range, 1 client", "≥ 1.2, ≥ 2", "Put, 1", "Range, 1"),
    _rates("4", "compare and put, 64 clients", "≥ 2.5", "Txn, 64"),
    Goal("5", "Put, three members, to the leader", "≥ 2", both("v3 Put, 3 members, leader")),
    Goal("5", "to a follower", "≥ 1.7", both("v3 Put, 3 members, follower")),
    _rates("6", "Range of 1,000 keys, of 1 MB", "≥ 1.5", "Range of 1,000 .*", "Range of 1 MB, .*"),
    _crowds(f"events a second; watchers on connections: {'; '.join(_CROWDS)}", "≥ 2", "events/s"),
    _crowds("memory of each of these watchers", "≥ 5", "kB each"),
    Goal(
        "8",
        "a million keys: memory; restart just before a snapshot is due",
        "≥ 2; ≥ 1",
        ahead(
            ("memory", f"{_MANY}: memory at peak", "MiB"),
            ("restart", f"{_MANY}: restart", "s to ready"),
        ),
    ),
    Goal("8", "p99 during their snapshot: by ours without one; ahead", "≤ 1.5; ≥ 1", _slowed),
    _rates("9", "keep-alives, 10,000 leases", "≥ 3", "LeaseKeepAlive .*"),
    Goal("10", "start of an empty member", "≥ 1", ahead(("", "start of .*", "s to ready"))),
    Goal(
        "11",
        "growth of latency from 1,000 to a million keys",
        "≤ 20 %",
        growth(Range=rf"v3 Range {_AMONG}, 64 conn", Put=rf"v3 Put {_AMONG}, 64 conn"),
    ),
    _rates(
        "", "Put and Range by Go's client", "", "Put by Go's client, 64", "Range by Go's client, 64"
    ),
)
