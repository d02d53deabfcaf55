"""Runs the simulator on a fixed set of seeds. `make simulate` runs many more.

The amount of work is set by counts, never by a clock, so every machine runs the same seeds.
"""

import os
import subprocess
import sys

import pytest

from tests.simulation.campaign import Job, batches
from tests.simulation.lost_disks import lost_disks
from tests.simulation.plan import draw_plan, with_age
from tests.simulation.run import run

QUICK_SEEDS = 6
LOST_DISK_SEEDS = 8


def run_seeds() -> set[str]:
    """Run the first seeds, and return the events that happened."""
    seen: set[str] = set()
    for seed in range(QUICK_SEEDS):
        result = run(draw_plan(seed))
        violation = result.violation
        assert violation is None, f"python -m tests.simulation --seed {seed}: {violation}"
        seen |= result.counts.keys()
    return seen


@pytest.mark.slow
@pytest.mark.parametrize("voter_count", [1, 2, 4, pytest.param(7, marks=pytest.mark.soak)])
@pytest.mark.parametrize("seed", [0, pytest.param(1, marks=pytest.mark.soak)])
def test_no_invariant_is_violated_in_clusters_of_unusual_size(voter_count: int, seed: int) -> None:
    violation = run(draw_plan(seed, voter_count=voter_count)).violation
    repeat = f"python -m tests.simulation --seed {seed} --members {voter_count}"
    assert violation is None, f"{repeat}: {violation}"


@pytest.mark.soak
def test_the_same_seed_gives_the_same_trace() -> None:
    """This holds in another process too, where sets of strings have a different order."""
    seeds = (3, 14)
    code = (
        "from tests.simulation.plan import draw_plan; from tests.simulation.run import run;"
        f"print(*[run(draw_plan(seed, 300)).trace.digest() for seed in {seeds}])"
    )
    digests = []
    for seed in seeds:
        traces = [run(draw_plan(seed, 300), is_kept=True).trace for _ in range(2)]
        assert len({trace.text() for trace in traces}) == 1
        assert len(traces[0].text()) > 10_000
        digests.append(str(traces[0].digest()))
    own = os.environ.get("PYTHONHASHSEED")
    environment = {**os.environ, "PYTHONHASHSEED": "2" if own == "1" else "1"}
    done = subprocess.run(
        [sys.executable, "-c", code], env=environment, capture_output=True, text=True, check=True
    )
    assert done.stdout.split() == digests


@pytest.mark.slow
def test_different_seeds_give_different_traces() -> None:
    assert run(draw_plan(1, 300)).trace.digest() != run(draw_plan(2, 300)).trace.digest()


@pytest.mark.slow
def test_a_subset_of_a_plan_is_a_valid_plan() -> None:
    """Shrinking relies on this."""
    plan = draw_plan(5, 600)
    for start in range(0, 600, 150):
        assert run(plan, plan.actions[start : start + 150]).violation is None
    assert run(plan, ()).violation is None


@pytest.mark.soak
def test_rare_events_happen_within_a_few_seeds() -> None:
    assert run_seeds() >= {
        "crashes in a write",
        "disks lost for good",
        "elections won",
        "failovers: leader moved",
        "members stopped by their disk",
        "members told that they were removed",
        "refused: etcdserver: permission denied",
        "resending: lost writes whose clients had left",
        "resending: writes resent",
        "resending: writes that overtook others",
        "snapshots installed",
        "snapshots sent",
        "turns within an entry",
    }


def test_no_invariant_is_violated_in_a_cluster_that_begins_old() -> None:
    result = run(with_age(draw_plan(19, 400)))
    assert result.violation is None
    assert result.counts["clusters that begin old"] == 1


@pytest.mark.slow
def test_damaged_files_lose_no_write() -> None:
    seen: set[str] = set()
    for seed in range(LOST_DISK_SEEDS):
        result = run(lost_disks(seed))
        repeat = f"python -m tests.simulation --seed {seed} --lost-disks"
        assert result.violation is None, f"{repeat}: {result.violation}"
        seen |= result.counts.keys()
    assert seen >= {"damage: members that could not go on"}


def test_a_campaign_leaves_out_no_seed() -> None:
    jobs = [Job(seed, 2000, 0) for seed in range(40)]
    taken = [job for batch in batches(iter(jobs), 16) for job in batch]
    assert taken == jobs
