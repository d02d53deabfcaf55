"""The store's own tests catch a mutant of each condition for the end of the WAL."""

import pytest

from etcdpy.base.errors import FatalError
from tests.simulation.mutants.harness import MUTANTS, sabotaged
from tests.simulation.mutants.store import check_durable_end, check_torn_writes


@pytest.mark.slow
@pytest.mark.parametrize("name", [name for name in MUTANTS if name.startswith("durable end: ")])
def test_a_mutant_of_the_durable_end_is_caught(name: str) -> None:
    with sabotaged(MUTANTS[name]), pytest.raises((AssertionError, FatalError)):
        check_durable_end()


@pytest.mark.parametrize("name", [name for name in MUTANTS if name.startswith("torn write: ")])
def test_a_mutant_of_the_rule_for_torn_writes_is_caught(name: str) -> None:
    with sabotaged(MUTANTS[name]), pytest.raises(AssertionError):
        check_torn_writes()
