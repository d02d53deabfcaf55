"""The state machines of a member are what replication goes by: mypy holds them to the contract."""

from random import Random
from typing import Any

from etcdpy.base.levels import LEVELS
from etcdpy.base.machine import Machine
from etcdpy.tree.machine import TreeMachine
from etcdpy.tree.tree import Tree
from tests.cluster.apply.ledger import Ledger

MACHINES: list[Machine[Any]] = [TreeMachine(Tree(), lambda: None), Ledger(Random(1))]


def test_each_has_a_number_of_its_own_and_begins_at_a_level_that_there_is() -> None:
    assert len({machine.number for machine in MACHINES}) == len(MACHINES)
    assert {machine.since for machine in MACHINES} <= set(LEVELS)
