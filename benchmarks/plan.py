"""What a run consists of and how long it takes: the command line, and the time that was asked for.

Almost all of a run is either runs of wrk, each as many seconds as the others, or loads and waits
that take what they take.  The second kind is estimated here, from runs on two cores; the first kind
gets what is left of the time asked for.
"""

import argparse
from dataclasses import dataclass
from pathlib import Path

from benchmarks import beside
from benchmarks.contenders import COMPILED, RELEASE, Contender
from benchmarks.overload import storms
from etcdpy.base.system.process import is_compiled
from tests.harness.process import Kind
from tests.harness.releases import unpack_release

PARTS = (
    "kubernetes",
    "applications",
    "throughput",
    "values",
    "calls",
    "python",
    "tls",
    "events",
    "growth",
    "starts",
    "watchers",
    "million",
    "versions",
    "listings",
    "pauses",
    "history",
    "replication",
    "auth",
    "proxy",
    "units",
    "failover",
    "catchup",
    "repair",
)
#: These parts run only if `--only` names them.
EXTRA_PARTS = ("puts", "bulk", "v2-clients", "curl", "few-clients")
#: The parts that can measure a compiled build or a release beside pure Python.
BOTH_BUILDS = ("kubernetes", "applications", *EXTRA_PARTS, "million")
#: These parts cannot alternate between builds, so they run a second time for a compiled one.
REPEATED_PARTS = ("calls", "failover", "starts", "units", "versions")
#: The cases of the part `storage` and their durations at full size, in seconds for each server.
#: That part needs tens of gigabytes of disk space, so it runs only if `--storage` is given.
STORAGE_CASES = {
    "writes": 80,
    "writes-v2": 30,
    "restart": 45,
    "reads": 80,
    "bulk": 80,
    "shrink": 60,
    "old-versions": 120,
    "large": 400,
    "ten-million": 1800,
    "cached": 75,
    "stall": 30,
}
#: The same for the part `backup`, which runs only if `--backup` is given.
BACKUP_CASES = {
    "throughput": 100,
    "uploads": 50,
    "restore": 60,
    "undo": 60,
    "undo-small": 150,
    "import": 90,
}
#: The same for the part `activity`, which runs only if `--activity` is given.
ACTIVITY_CASES = {"hammer": 35, "overhead": 55, "checks": 110, "console": 60}
QUICK_SCALE = 0.01
CONNECTIONS = (1, 64, 256)
ROUNDS = 5
ROUNDS_MIN = 3
SECONDS_MAX = 10
MINUTES = 80.0
#: What a run of wrk takes beside its own time, in seconds.
OVERHEAD_S = 0.2


@dataclass(frozen=True, slots=True)
class Plan:
    """What is to be run."""

    parts: tuple[str, ...]
    kinds: tuple[Kind, ...]
    seconds: int
    rounds: int
    connections: tuple[int, ...]
    has_curves: bool
    watchers: int
    keys: int
    catchup_keys: int
    failovers: int
    directory: Path | None
    json: Path | None
    beside: str  # another etcdpy, in etcd's place; empty for etcd itself
    storage: tuple[str, ...]  # keys of STORAGE_CASES
    backup: tuple[str, ...]  # keys of BACKUP_CASES
    activity: tuple[str, ...]  # keys of ACTIVITY_CASES
    overload: storms.Selection
    scale: float  # multiplies the sizes in repair, storage, backup, activity and overload
    cgroup: Path | None  # the parent of the cgroups that limit a server's memory
    compiled: Path | None  # a compiled build to measure as a third server
    release: str  # a commit to measure as a further server, in pure Python
    cases: tuple[str, ...]  # parts of the names of the cases to measure; empty for all

    @property
    def contenders(self) -> list[Contender]:
        """The servers to compare."""
        found = [Contender(kind, kind) for kind in self.kinds]
        if self.compiled is not None:
            found.insert(1, Contender(COMPILED, Kind.ETCDPY, self.compiled))
        if self.release:
            found.append(Contender(RELEASE, Kind.ETCDPY, unpack_release(self.release)))
        return found

    def selects(self, case: str) -> bool:
        """Return whether `--case` allows a case."""
        return not self.cases or any(text in case for text in self.cases)


def parse(arguments: list[str]) -> Plan:
    """Return the plan that a command line asks for."""
    parser = _parser()
    found = parser.parse_args(arguments)
    quick = found.quick
    for flag, factor in (("--scale", found.scale), ("--noisy", found.noisy)):
        if factor is not None and not factor > 0:
            parser.error(f"{flag} must be greater than 0, not {factor:g}")
    if found.storm and "overload" not in (found.only or ()):
        found.only = [*(found.only or ()), "overload"]
    storage = tuple(STORAGE_CASES if "all" in found.storage else dict.fromkeys(found.storage))
    backup = tuple(BACKUP_CASES if "all" in found.backup else dict.fromkeys(found.backup))
    activity = tuple(ACTIVITY_CASES if "all" in found.activity else dict.fromkeys(found.activity))
    selected = {"storage": storage, "backup": backup, "activity": activity}
    suites = tuple(name for name, cases in selected.items() if cases)
    try:
        if found.etcd:
            beside.use(found.etcd)
        if found.beside:
            beside.use(beside.built(found.beside))
    except ValueError as error:
        parser.error(str(error))
    kinds = tuple(kind for kind in (found.server or Kind) if _is_usable(kind))
    keys = found.keys or (20_000 if quick else 1_000_000)
    plan = Plan(
        parts=(*(found.only or ()), *suites) if suites else tuple(found.only or PARTS),
        kinds=kinds,
        seconds=found.seconds or 1,
        rounds=found.rounds or (1 if quick else ROUNDS),
        connections=tuple(found.connections or ((64,) if quick else CONNECTIONS)),
        has_curves=not quick and not found.connections,
        watchers=found.watchers or (500 if quick else 10_000),
        keys=keys,
        catchup_keys=found.keys or (20_000 if quick else 100_000),
        failovers=found.failovers or (2 if quick else 20),
        directory=found.directory,
        json=found.json,
        beside=found.beside or "",
        storage=storage,
        backup=backup,
        activity=activity,
        overload=_select_storms(found),
        scale=found.scale or (QUICK_SCALE if quick else 1.0),
        cgroup=found.cgroup,
        compiled=found.compiled and found.compiled.resolve(),
        release=found.release,
        cases=tuple(found.case),
    )
    if problem := _find_compiled_problem(plan):
        parser.error(problem)
    if quick or found.seconds or plan.parts == suites:
        return plan
    return fit(plan, found.minutes * 60, has_rounds=bool(found.rounds))


def _select_storms(found: argparse.Namespace) -> storms.Selection:
    return storms.Selection(
        names=tuple(dict.fromkeys(found.storm or storms.STORMS)),
        positions=tuple(dict.fromkeys(found.at)),
        seconds=found.seconds or (2 if found.quick else storms.SECONDS),
        noisy=found.noisy,
    )


def _find_compiled_problem(plan: Plan) -> str | None:
    others = {*plan.parts} - {*BOTH_BUILDS}
    if (plan.release or plan.cases) and others:
        return f"--release and --case need --only with {', '.join(BOTH_BUILDS)}"
    if plan.compiled is None:
        return None
    if others - {*REPEATED_PARTS}:
        return f"--compiled needs --only with {', '.join(BOTH_BUILDS + REPEATED_PARTS)}"
    if is_compiled():
        return "--compiled adds a build to a run of pure Python, but this run is compiled"
    if not any(plan.compiled.glob("**/etcdpy/**/*.so")):
        return f"{plan.compiled} has no compiled build; `make build/compiled/.ready` creates one"
    return None


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m benchmarks", description=__doc__)
    parser.add_argument(
        "--only",
        action="append",
        choices=[*PARTS, *EXTRA_PARTS, "overload"],
        help="may be repeated",
    )
    parser.add_argument(
        "--storage",
        action="append",
        choices=[*STORAGE_CASES, "all"],
        default=[],
        help="run this storage case instead of the usual parts; may be repeated",
    )
    parser.add_argument(
        "--backup",
        action="append",
        choices=[*BACKUP_CASES, "all"],
        default=[],
        help="run this backup case instead of the usual parts; may be repeated",
    )
    parser.add_argument(
        "--activity",
        action="append",
        choices=[*ACTIVITY_CASES, "all"],
        default=[],
        help="run this activity case instead of the usual parts; may be repeated",
    )
    _add_storm_options(parser)
    parser.add_argument(
        "--scale", type=float, help="of the sizes in repair, storage, backup, activity and overload"
    )
    parser.add_argument(
        "--cgroup", type=Path, help="a writable cgroup in which `--storage large` creates its own"
    )
    parser.add_argument("--server", action="append", type=Kind, choices=list(Kind))
    parser.add_argument("--etcd", type=Path, help="the real etcd to measure, if not that on PATH")
    parser.add_argument(
        "--beside", help="a commit or directory of etcdpy, in place of the real etcd"
    )
    parser.add_argument(
        "--compiled", type=Path, help="also measure build/compiled, or an unpacked package"
    )
    parser.add_argument("--release", default="", help="also measure this commit of etcdpy")
    parser.add_argument(
        "--case",
        action="append",
        default=[],
        help="measure only the cases with this text in their names; may be repeated",
    )
    parser.add_argument("--quick", action="store_true", help="all parts, small, a few minutes")
    parser.add_argument("--minutes", type=float, default=MINUTES, help="how long all may take")
    parser.add_argument("--seconds", type=int, help="of each run of wrk, whatever all take then")
    parser.add_argument("--rounds", type=int, help="how often each case is run on each server")
    parser.add_argument("--connections", type=int, action="append", help="may be repeated")
    parser.add_argument("--watchers", type=int)
    parser.add_argument("--keys", type=int)
    parser.add_argument("--failovers", type=int, help="how often each server's leader is killed")
    parser.add_argument("--directory", type=Path, help="on the disk to be measured")
    parser.add_argument("--json", type=Path, help="where the figures are kept")
    return parser


def _add_storm_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--storm",
        action="append",
        choices=storms.STORMS,
        help="run this case of the part overload; may be repeated",
    )
    parser.add_argument(
        "--at",
        action="append",
        choices=storms.POSITIONS,
        default=[],
        help="the member that a storm's noisy client uses; may be repeated",
    )
    parser.add_argument(
        "--noisy", type=float, default=1.0, help="multiplies the number of a storm's noisy clients"
    )


def _is_usable(kind: Kind) -> bool:
    if not kind.is_present():
        print(f"{kind} is not on PATH: measured without it, no ratios")
    return kind.is_present()


def fit(plan: Plan, time_s: float, *, has_rounds: bool) -> Plan:
    """Return `plan` with as many seconds for each run of wrk as `time_s` allows, at least one.

    Where even that is too much there are fewer rounds, unless their number was asked for.
    """
    left_s = time_s - waits_s(plan)
    rounds = plan.rounds
    while True:
        fitted = _with(plan, rounds, 1)
        runs = max(1, runs_of_wrk(fitted))
        seconds = int(left_s / runs - OVERHEAD_S)
        if seconds >= 1 or has_rounds or rounds <= ROUNDS_MIN:
            return _with(plan, rounds, min(SECONDS_MAX, max(1, seconds)))
        rounds -= 1


def _with(plan: Plan, rounds: int, seconds: int) -> Plan:
    values = {name: getattr(plan, name) for name in Plan.__dataclass_fields__}
    return Plan(**{**values, "rounds": rounds, "seconds": seconds})


def runs_of_wrk(plan: Plan) -> int:
    """Return how often wrk is run for a fixed time."""
    usual = len(plan.connections)
    curve = 3 if plan.has_curves else 0
    cases = {
        "applications": 9,
        "puts": 6,
        "v2-clients": 7,
        "curl": 6,
        "few-clients": 14,
        "throughput": 4 * usual + 2 * curve,
        "values": 8,
        "calls": 4 * usual + 10,
        "python": 10,
        "tls": 8,
        "events": 4,
        "watchers": 6,
        "million": 8,
        "replication": 2 * usual + 1,
        "auth": 4,
        "proxy": 2 * usual,
        "units": 5,
    }
    each = len(plan.kinds) * plan.rounds
    return each * sum(cases.get(part, 0) for part in plan.parts)


def waits_s(plan: Plan) -> float:
    """Return about how long everything else takes, in seconds."""
    thousands = plan.keys / 1000
    waits = {
        "kubernetes": 15 + 17.5 * plan.rounds,
        "applications": 30.0,
        "puts": 15 + 4.5 * plan.rounds,
        "bulk": 25 + 0.025 * thousands * plan.rounds,
        "v2-clients": 15.0,
        "curl": 25.0,
        "few-clients": 10 + 6.0 * plan.rounds,
        "throughput": 3.0,
        "values": 3.0,
        "calls": 50.0,
        "python": 25.0,
        "tls": 30.0,
        "events": 90 + plan.watchers / 500,
        "growth": 60 + 0.08 * thousands,
        "starts": 30.0,
        "watchers": 5 + plan.watchers / 400,
        "million": 60 + 0.12 * thousands,
        "versions": 30 + 0.07 * thousands,
        "listings": 5 + 0.05 * thousands,
        "pauses": 10 + 0.05 * thousands,
        "history": 40 + 0.25 * thousands,
        "replication": 15.0,
        "auth": 5.0,
        "proxy": 10 + plan.watchers / 200,
        "units": 15 + plan.watchers / 500,
        "failover": 10 + 4.0 * plan.failovers,
        "catchup": 45 + 0.6 * plan.catchup_keys / 1000,
        "repair": (15 + 25 * min(3, plan.rounds)) / max(1, len(plan.contenders)),  # etcdpy only
        "overload": len(plan.overload.cases) * (5 + plan.overload.seconds + 5 * plan.scale),
        "storage": sum(10 + plan.scale * STORAGE_CASES[name] for name in plan.storage),
        "backup": sum(10 + plan.scale * BACKUP_CASES[name] for name in plan.backup),
        "activity": sum(10 + plan.scale * ACTIVITY_CASES[name] for name in plan.activity),
    }
    return len(plan.contenders) * sum(waits[part] for part in plan.parts)
