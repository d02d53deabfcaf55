"""Seeds that CI runs besides the first few. Add every seed that fails, once its cause is fixed."""

import pytest

from tests.simulation.campaign import Job, do
from tests.simulation.directed import busy_engine
from tests.simulation.mutants.hunt import random_plan
from tests.simulation.plan import ACTIONS_MIN
from tests.simulation.run import run
from tests.simulation.whole.launch import find_violation


@pytest.mark.slow
@pytest.mark.parametrize("seed", [39, 66, 154, 555, 613, 785, 1181, 1214, 1732, 1791])
def test_a_seed_of_the_cores_that_once_failed(seed):
    assert not do(Job(seed, ACTIONS_MIN, 0)).violation


@pytest.mark.heavy
@pytest.mark.parametrize("seed", [29, 50, 179, 277, 316, 574, 91007])
def test_a_seed_of_whole_members_that_once_failed(seed):
    assert not find_violation(str(seed))


@pytest.mark.parametrize(
    ("plan", "seed"),
    [*((random_plan, seed) for seed in (0, 2, 3, 4, 15, 34)), (busy_engine, 1), (busy_engine, 3)],
    ids=lambda value: getattr(value, "__name__", value),
)
def test_a_plan_that_is_the_first_to_catch_a_defect_of_make_mutants(plan, seed):
    assert run(plan(seed)).violation is None
