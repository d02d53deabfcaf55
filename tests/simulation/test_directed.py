"""The directed plans pass, and each catches the defects that it was written for."""

from collections.abc import Callable

import pytest

from tests.simulation.directed import (
    DIRECTED,
    deposed_leader_with_learners,
    leases_of_a_stuck_leader,
    snapshot_under_load,
    torn_ends_of_segments,
)
from tests.simulation.mutants.harness import sabotaged
from tests.simulation.mutants.hunt import all_mutants
from tests.simulation.plan import Plan
from tests.simulation.rollbacks import old_copy_and_lagging_member, rolled_back_disks
from tests.simulation.run import run

pytestmark = pytest.mark.slow

#: The seeds to try where few reveal the defect. A change to elections can move them.
SEEDS: dict[Callable[[int], Plan], range] = {rolled_back_disks: range(22, 100)}


@pytest.mark.parametrize("plan", DIRECTED, ids=lambda plan: plan.__name__)
@pytest.mark.parametrize("seeds", [range(1), pytest.param(range(1, 10), marks=pytest.mark.soak)])
def test_no_invariant_is_violated(plan: Callable[[int], Plan], seeds: range) -> None:
    for seed in seeds:
        violation = run(plan(seed)).violation
        assert violation is None, f"seed {seed}: {violation}"


@pytest.mark.parametrize(
    ("plan", "name"),
    [
        pytest.param(
            deposed_leader_with_learners,
            "quorum of a read round counts learners",
            marks=pytest.mark.soak,
        ),
        pytest.param(
            leases_of_a_stuck_leader,
            "leader responds to lease requests without confirming its leadership",
            marks=pytest.mark.soak,
        ),
        pytest.param(
            snapshot_under_load,
            "log compacted past a snapshot in transit",
            marks=pytest.mark.soak,
        ),
        (old_copy_and_lagging_member, "first election after a restart needs only a majority"),
        (rolled_back_disks, "old index acknowledged with the commit index, without comparing"),
        (torn_ends_of_segments, "WAL tail not cut"),
    ],
    ids=lambda value: getattr(value, "__name__", value),
)
def test_each_plan_catches_the_defects_that_it_targets(
    plan: Callable[[int], Plan], name: str
) -> None:
    mutants = {mutant.name: mutant for mutant in all_mutants()}
    with sabotaged(mutants[name]):
        assert any(run(plan(seed)).violation for seed in SEEDS.get(plan, range(8)))
