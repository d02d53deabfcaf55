"""The self-healing runs on a fixed choice of seeds; `make simulate` runs many more."""

from collections import Counter
from collections.abc import Iterable

from tests.simulation.healing.plans import self_healing
from tests.simulation.run import run


def events_of(seeds: Iterable[int]) -> set[str]:
    counts: Counter[str] = Counter()
    for seed in seeds:
        result = run(self_healing(seed))
        repeat = f"python -m tests.simulation --seed {seed} --healing"
        assert result.violation is None, f"{repeat}: {result.violation}"
        counts.update(result.counts)
    return {name.removeprefix("healing: ") for name in counts}


def test_clusters_repair_themselves() -> None:
    assert events_of(range(10)) >= {
        "changes to replace a voter",
        "changes to promote a learner",
        "runs that end whole",
    }


def test_the_same_seed_gives_the_same_run() -> None:
    assert run(self_healing(1)).trace.digest() == run(self_healing(1)).trace.digest()
