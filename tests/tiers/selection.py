"""Which cases of a test each tier runs.

A tier gives each test a budget of CPU time, in seconds of the machine that wrote `costs.txt`. A
test with more cases than fit runs a sample: the first, the last and others at even distances.
"""

from collections.abc import Sequence
from enum import StrEnum
from typing import TypeVar

from tests.tiers.costs import Costs

Case = TypeVar("Case")

#: A case that costs less runs in every tier, and so does a test that has not been measured yet.
FREE_S = 0.04
QUICK_BUDGET_S = 0.15
CI_BUDGET_S = 6.0
#: However long they take, CI runs a test's first and last cases, unless one costs more than this.
CI_CASE_S_MAX = 20.0

#: The tests that `make test` runs whole, whatever they cost, because they protect the guarantees.
ALWAYS = ("tests/integration/test_guarantees.py::",)
#: The tests that CI runs whole. Their cases are not a sweep: each was written for another bug.
WHOLE_IN_CI = ("tests/simulation/whole/test_whole.py::test_directed_scenario",)


class Tier(StrEnum):
    QUICK = "quick"
    CI = "ci"
    ALL = "all"


def without_case(nodeid: str) -> str:
    return nodeid.partition("[")[0]


def choose(test: str, cases: Sequence[Case], tier: Tier, costs: Costs) -> Sequence[Case]:
    """Return the cases that a tier runs. They include those of the earlier tiers."""
    cost_s = costs.get(test, 0.0)
    if tier is Tier.ALL or test.startswith(ALWAYS) or cost_s == 0.0:
        return cases
    if cost_s is None:  # it needs a program that the measuring machine lacked, such as Go
        return cases if tier is Tier.CI else []
    if tier is Tier.QUICK:
        return _sample(cases, int(QUICK_BUDGET_S / cost_s))
    if test.startswith(WHOLE_IN_CI):
        return cases
    return _sample(cases, 0 if cost_s > CI_CASE_S_MAX else max(2, int(CI_BUDGET_S / cost_s)))


def _sample(cases: Sequence[Case], count: int) -> Sequence[Case]:
    """Return `count` cases. A larger sample includes each smaller one."""
    if count >= len(cases):
        return cases
    order, last, parts = {0: None, len(cases) - 1: None}, len(cases) - 1, 2
    while len(order) < count:
        order |= dict.fromkeys(last * part // parts for part in range(1, parts, 2))
        parts *= 2
    return [cases[position] for position in sorted(list(order)[:count])]
