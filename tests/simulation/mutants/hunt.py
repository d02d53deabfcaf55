"""Finds out which test catches a mutant, and how many seeds that takes."""

from collections.abc import Iterator, Sequence
from contextlib import redirect_stdout
from dataclasses import dataclass, replace
from functools import cache, partial
from io import StringIO
from itertools import count, product
from pathlib import Path

import pytest

from etcdpy.consensus.core import Raft, Ready
from tests.consensus.transcript import Case, Stage, parse
from tests.mvcc import twins
from tests.simulation.directed import DIRECTED
from tests.simulation.healing.plans import self_healing
from tests.simulation.lost_disks import lost_disks
from tests.simulation.mutants import (
    admission,
    comparison,
    elections,
    engine,
    healing,
    keys,
    leases,
    replication,
    requests,
    store,
    watches,
)
from tests.simulation.mutants.harness import MUTANTS, Mutant, Patches, sabotaged
from tests.simulation.plan import draw_plan
from tests.simulation.rollbacks import rolled_back_disks
from tests.simulation.run import run

TESTS = Path(__file__).parents[2]
TRANSCRIPTS = TESTS / "consensus" / "data"
#: Importing these modules fills MUTANTS.
SOURCES = (
    admission,
    elections,
    replication,
    comparison,
    requests,
    store,
    keys,
    watches,
    leases,
    engine,
    healing,
)

#: Actions per seed. Many short runs find more than a few long ones.
HUNT_ACTIONS = 600
#: By the module of a mutant: the plans that can reveal it, if they are not the usual ones.
PLANS = {admission.__name__: lost_disks, comparison.__name__: rolled_back_disks}
#: The number of seeds with which each directed plan is tried.
PLAN_SEEDS = 25
#: The limit on seeds for a defect that a unit test has caught already.
EXTRA_SEEDS = 20

#: Tests for situations that no plan reaches reliably, such as a snapshot that interrupts other
#: work.
SINGLE_TESTS = (
    "store/test_durable_end.py",
    "cluster/membership/test_admission.py",
    "cluster/membership/test_reconfiguration.py"
    "::test_the_voters_stay_while_an_admission_is_not_in_the_log",
    "cluster/peers/test_bindings.py",
    "mvcc/test_machine.py::test_a_received_store_replaces_an_unfinished_command",
    "tree/test_snapshot_content.py::test_replacing_the_state_invalidates_a_capture",
)

#: Far more than any transcript needs.
BATCHES_MAX = 20_000


@dataclass(frozen=True, slots=True)
class Catch:
    """What caught a mutant. `seeds` is 0 if no random plan did."""

    mutant: str
    seeds: int
    invariant: str
    directed: str  # the directed plan or single test that caught it, if no random plan did
    transcripts: tuple[str, ...] = ()
    histories: int = 0  # the number of random v3 histories until one caught it; 0 if none did

    @property
    def is_caught(self) -> bool:
        """Whether anything caught it."""
        return bool(self.seeds or self.directed or self.transcripts or self.histories)


def hunt(defect: Mutant, seeds_max: int) -> Catch:
    """Try to catch a defect with its component's tests and up to `seeds_max` seeds."""
    _check_passing(defect.tests or SINGLE_TESTS)
    with sabotaged(defect):
        if defect.tests:
            return _hunt_decision(defect, seeds_max)
        if defect.is_v3:
            return replace(_simulate(defect, seeds_max), histories=failing_history(seeds_max))
        return replace(_simulate(defect, seeds_max), transcripts=tuple(failing_transcripts()))


def _hunt_decision(defect: Mutant, seeds_max: int) -> Catch:
    """Try a pure decision's unit tests, and the self-healing runs if it is part of them."""
    test = failing_test(defect.tests)
    seed_count = min(seeds_max, EXTRA_SEEDS) if test else seeds_max
    for seed in range(seed_count if defect.name.startswith(healing.SIMULATED) else 0):
        violation = run(self_healing(seed)).violation
        if violation is not None:
            return Catch(defect.name, seed + 1, violation.invariant, "")
    return Catch(defect.name, 0, "", test)


@cache
def _check_passing(paths: tuple[str, ...]) -> None:
    """A test that fails anyway would seem to catch every mutant."""
    assert not (test := failing_test(paths)), f"{test} fails without a mutant"


def failing_test(paths: Sequence[str]) -> str:
    """Run files of tests in this process, and return the name of the first that fails, or ""."""
    failed: list[str] = []

    class Plugin:
        def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
            if report.failed and report.when == "call":
                failed.append(report.nodeid.partition("::")[2].partition("[")[0])

    options = ["-x", "--tb=no", "-m", "not soak", "-p", "no:cacheprovider"]
    options += ["-W", "ignore::pytest.PytestAssertRewriteWarning"]  # plugins are already imported
    with redirect_stdout(StringIO()) as output:
        status = pytest.main([*options, *(str(TESTS / path) for path in paths)], [Plugin()])
    assert failed or status == pytest.ExitCode.OK, output.getvalue()
    return failed[0] if failed else ""


def _simulate(defect: Mutant, seeds_max: int) -> Catch:
    draw = PLANS.get(defect.sabotage.__module__, partial(draw_plan, action_count=HUNT_ACTIONS))
    for seed in range(seeds_max):
        violation = run(draw(seed)).violation
        if violation is not None:
            return Catch(defect.name, seed + 1, violation.invariant, "")
    if test := failing_test(SINGLE_TESTS):
        return Catch(defect.name, 0, "", test)
    for seed, plan in product(range(PLAN_SEEDS), DIRECTED):
        violation = run(plan(seed)).violation
        if violation is not None:
            return Catch(defect.name, 0, violation.invariant, plan.__name__)
    return Catch(defect.name, 0, "", "")


def failing_history(seeds_max: int) -> int:
    """Return how many random v3 histories it takes until one fails, or 0 if none does."""
    for seed in range(seeds_max):
        try:
            twins.run(seed)
        except Exception:  # any exception counts as catching the defect
            return seed + 1
    return 0


def failing_transcripts() -> Iterator[str]:
    """Yield the names of the transcripts that do not replay."""
    for name, cases in _transcripts():
        if not _replays(cases):
            yield name


@cache
def _transcripts() -> tuple[tuple[str, list[Case]], ...]:
    return tuple((path.stem, parse(path.read_text())) for path in sorted(TRANSCRIPTS.glob("*.txt")))


def _replays(cases: list[Case]) -> bool:
    stage = Stage()
    patches = Patches()
    try:
        _limit_batches(patches)
        return cases == [replace(case, expected=stage.do(case.command)) for case in cases]
    except Exception:  # any exception counts as catching the defect
        return False
    finally:
        patches.undo()


def _limit_batches(patches: Patches) -> None:
    """Make a transcript fail if its members never become idle."""
    batches = count(1)
    ready = Raft.ready

    def counted(self: Raft) -> Ready:
        if next(batches) > BATCHES_MAX:
            raise RuntimeError("the members never settle")
        return ready(self)

    patches.replace(Raft, "ready", counted)


def all_mutants() -> list[Mutant]:
    """Return all mutants, in the order of their files."""
    assert SOURCES
    return list(MUTANTS.values())
