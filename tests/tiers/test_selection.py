"""Every case is in exactly one tier, and a sample has the boundary cases."""

from itertools import chain

import pytest

from tests.tiers import costs
from tests.tiers.selection import CI_BUDGET_S, CI_CASE_S_MAX, QUICK_BUDGET_S, Tier, choose

TEST = "tests/test_a.py::test_a"


def tiers(count, cost_s):
    tiers = (Tier.QUICK, Tier.CI, Tier.REST)
    return [list(choose(TEST, range(count), tier, {TEST: cost_s})) for tier in tiers]


@pytest.mark.parametrize("cost_s", [None, 0.05, QUICK_BUDGET_S, 1.0, CI_BUDGET_S, 1000.0])
def test_every_case_is_in_exactly_one_tier(cost_s):
    for count in range(1, 70):
        assert sorted(chain(*tiers(count, cost_s))) == list(range(count))


def test_a_new_test_runs_whole_in_make_test():
    assert choose(TEST, "abc", Tier.QUICK, {}) == list("abc")


def test_ci_samples_a_sweep_evenly_and_keeps_its_boundaries():
    assert tiers(101, CI_BUDGET_S / 5.5)[:2] == [[], [0, 25, 50, 75, 100]]
    assert tiers(101, CI_CASE_S_MAX)[:2] == [[], [0, 100]]
    assert tiers(2, CI_CASE_S_MAX + 1) == [[], [], [0, 1]]


def test_costs_are_read_as_they_were_written(tmp_path):
    written = {TEST: 1.5, f"{TEST}b": None, "tests/test_c.py::Class::test_c": 1234.25}
    costs.write(written, tmp_path / "costs")
    assert costs.read(tmp_path / "costs") == written
