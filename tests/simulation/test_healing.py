"""A few self-healing runs; `make simulate` runs many more."""

import pytest

from tests.simulation.healing.plans import self_healing
from tests.simulation.run import run


def run_until_seen(seeds: range, *events: str) -> None:
    """Run seeds until all `events` have happened. Any change in the code may alter a run."""
    missing = {f"healing: {event}" for event in events}
    for seed in seeds:
        result = run(self_healing(seed))
        repeat = f"python -m tests.simulation --seed {seed} --healing"
        assert result.violation is None, f"{repeat}: {result.violation}"
        missing -= result.counts.keys()
        if not missing:
            return
    pytest.fail(f"no run had {sorted(missing)}")


def test_clusters_repair_themselves() -> None:
    run_until_seen(
        range(10, 100),
        "changes to add a learner",
        "changes to replace a voter",
        "changes to promote a learner",
        "logs that were set aside",
        "old data deleted",
        "runs that end whole",
    )


@pytest.mark.soak
def test_the_member_and_the_leader_are_killed_at_each_step_of_a_repair() -> None:
    changes = ("replace", "promote")
    shared = ["asking", "confirming", "waiting for admission", "catching up"]
    shared += [f"{verb} {what}" for verb in ("proposing to", "applying") for what in changes]
    steps = [*shared, *(f"{step}, of the leader" for step in shared)]
    steps += ["setting aside", "creating the store", "deleting the old data"]
    run_until_seen(
        range(1_000),
        "changes to evict a voter",
        "joiners that are damaged",
        "joiners that are rolled back",
        "runs with only crashes and partitions",
        *(f"kills while {step}" for step in steps),
    )


def test_the_same_seed_gives_the_same_run() -> None:
    assert run(self_healing(6)).trace.digest() == run(self_healing(6)).trace.digest()
