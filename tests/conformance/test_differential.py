"""Compares etcdpy with etcd on random requests: a few seeds normally, and many in soak runs.

Replay a failing seed with `python -m tests.conformance.differential --seed N --steps M`.
"""

import os
from pathlib import Path

import pytest

from tests.conformance.differential import run
from tests.conformance.side_by_side import running_pair

SOAK_SEEDS = int(os.environ.get("ETCDPY_SOAK_EXAMPLES", "20"))
#: Enough steps to overflow the event history, so that watches on old indexes find it cleared.
SOAK_STEPS = 4000

pytestmark = [pytest.mark.slow, pytest.mark.live, pytest.mark.etcd_3_4]


@pytest.mark.parametrize(
    ("seed", "steps"),
    [(1, 120), *(pytest.param(seed, 300, marks=pytest.mark.soak) for seed in (1, 2))],
)
def test_random_requests_get_the_same_responses_as_from_etcd(
    seed: int, steps: int, tmp_path: Path
) -> None:
    with running_pair(tmp_path) as pair:
        run(pair, seed, step_count=steps)


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(1000, 1000 + SOAK_SEEDS))
def test_many_random_requests_get_the_same_responses_as_from_etcd(
    seed: int, tmp_path: Path
) -> None:
    with running_pair(tmp_path) as pair:
        run(pair, seed, step_count=SOAK_STEPS)
