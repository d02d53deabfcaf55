"""A request stays within its budget of function calls and bytecodes."""

import json
import subprocess
import sys

import pytest

from tests.budgets import baseline
from tests.harness.deadlines import LONG_DEADLINE_S
from tests.harness.process import ROOT, tied_to_parent

ADVICE = (
    "`python -m tests.budgets OPERATION` shows the counts by function. If the work is necessary, "
    "run `python -m tests.budgets --update` with Python 3.14, and give the reason in the commit."
)


@pytest.mark.slow
@pytest.mark.interpreted
def test_each_operation_stays_within_its_budget() -> None:
    words = tied_to_parent([sys.executable, "-m", "tests.budgets", "--json"])
    counted = json.loads(subprocess.check_output(words, cwd=ROOT, timeout=LONG_DEADLINE_S))
    recorded = baseline.read()
    assert counted.keys() == recorded.keys()
    units = ("calls", "bytecodes") if baseline.HAS_RECORDED_BYTECODES else ("calls",)
    problems = []
    for operation, counts in counted.items():
        for unit in units:
            assert sum(counts[unit].values()) > 0, f"no {unit} were counted for {operation}"
            if excess := baseline.find_excess(recorded[operation][unit], counts[unit]):
                problems.append(f"{operation}, {unit}: {excess}")
    assert not problems, "\n".join([*problems, ADVICE])


def test_an_excess_names_the_packages_that_grew() -> None:
    recorded = {"a": 60, "b": 40}
    assert baseline.find_excess(recorded, {"a": 70, "b": 40}) is None
    excess = baseline.find_excess(recorded, {"a": 50, "b": 45, "c": 16})
    assert excess == "111 exceed the budget of 110: c +16, b +5"
