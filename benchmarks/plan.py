"""The command line: which parts run, on which servers, and at what size."""

import argparse
from dataclasses import dataclass
from pathlib import Path

from benchmarks.contenders import COMPILED, RELEASE, Contender
from etcdpy.base.system.process import is_compiled
from tests.harness.process import Kind
from tests.harness.releases import unpack_release

#: The parts that can measure a compiled build or a release beside pure Python.
BOTH_BUILDS = ("curl", "few-clients", "v2-clients", "kubernetes", "million", "production", "reads")
#: These parts cannot alternate between builds, so they run a second time for a compiled one.
REPEATED_PARTS = ("calls", "failover", "starts", "units", "versions")
PARTS = BOTH_BUILDS + REPEATED_PARTS
#: These parts have no published figure, so they run only if `--only` names them.
OWN_PARTS = ("bursts", "commands", "reconnects")
#: The parts that accept `--compiled`. The others measure only pure Python.
COMPILED_PARTS = (*PARTS, "reconnects")
#: The parts that accept `--release` and `--case`.
RELEASE_PARTS = (*BOTH_BUILDS, "failover", *OWN_PARTS)
#: The part `storage` needs gigabytes of disk space, so it runs only if `--storage` names a case.
STORAGE_CASES = ("old-versions", "restore", "ten-million")
QUICK_SCALE = 0.01
CONNECTIONS = (1, 64, 256)
ROUNDS = 5


@dataclass(frozen=True, slots=True)
class Plan:
    """What is to be run."""

    parts: tuple[str, ...]
    kinds: tuple[Kind, ...]
    seconds: int
    rounds: int
    connections: tuple[int, ...]
    watchers: int
    keys: int
    failovers: int
    directory: Path | None
    json: Path | None
    storage: tuple[str, ...]  # some of STORAGE_CASES
    scale: float  # multiplies the sizes in the storage cases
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
    if found.scale is not None and not found.scale > 0:
        parser.error(f"--scale must be greater than 0, not {found.scale:g}")
    storage = STORAGE_CASES if "all" in found.storage else tuple(dict.fromkeys(found.storage))
    kinds = tuple(kind for kind in (found.server or Kind) if _is_usable(kind))
    keys = found.keys or (20_000 if quick else 1_000_000)
    plan = Plan(
        parts=(*(found.only or ()), "storage") if storage else tuple(found.only or PARTS),
        kinds=kinds,
        seconds=found.seconds or 1,
        rounds=found.rounds or (1 if quick else ROUNDS),
        connections=tuple(found.connections or ((64,) if quick else CONNECTIONS)),
        watchers=found.watchers or (500 if quick else 10_000),
        keys=keys,
        failovers=found.failovers or (1 if quick else ROUNDS),
        directory=found.directory,
        json=found.json,
        storage=storage,
        scale=found.scale or (QUICK_SCALE if quick else 1.0),
        compiled=found.compiled and found.compiled.resolve(),
        release=found.release,
        cases=tuple(found.case),
    )
    if problem := _find_compiled_problem(plan):
        parser.error(problem)
    return plan


def _find_compiled_problem(plan: Plan) -> str | None:
    if (plan.release or plan.cases) and {*plan.parts} - {*RELEASE_PARTS}:
        return f"--release and --case need --only with {', '.join(RELEASE_PARTS)}"
    if plan.compiled is None:
        return None
    if {*plan.parts} - {*COMPILED_PARTS}:
        return f"--compiled needs --only with {', '.join(COMPILED_PARTS)}"
    if is_compiled():
        return "--compiled adds a build to a run of pure Python, but this run is compiled"
    if not any(plan.compiled.glob("**/etcdpy/**/*.so")):
        return f"{plan.compiled} has no compiled build; `make build/compiled/.ready` creates one"
    return None


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m benchmarks", description=__doc__)
    parser.add_argument(
        "--only", action="append", choices=(*PARTS, *OWN_PARTS), help="may be repeated"
    )
    parser.add_argument(
        "--storage",
        action="append",
        choices=[*STORAGE_CASES, "all"],
        default=[],
        help="run this storage case instead of the usual parts; may be repeated",
    )
    parser.add_argument("--scale", type=float, help="of the sizes in the storage cases")
    parser.add_argument("--server", action="append", type=Kind, choices=list(Kind))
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
    parser.add_argument("--seconds", type=int, help="of each round")
    parser.add_argument("--rounds", type=int, help="how often each case is run on each server")
    parser.add_argument("--connections", type=int, action="append", help="may be repeated")
    parser.add_argument("--watchers", type=int)
    parser.add_argument("--keys", type=int)
    parser.add_argument("--failovers", type=int, help="the rounds of each failover case")
    parser.add_argument("--directory", type=Path, help="on the disk to be measured")
    parser.add_argument("--json", type=Path, help="where the figures are kept")
    return parser


def _is_usable(kind: Kind) -> bool:
    if not kind.is_present():
        print(f"{kind} is not on PATH: measured without it, no ratios")
    return kind.is_present()
