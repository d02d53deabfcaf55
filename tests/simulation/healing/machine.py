"""A machine that keeps its address and its links while its member ID changes."""

from random import Random
from typing import TYPE_CHECKING, NamedTuple

from tests.simulation.machine import Machine
from tests.simulation.network import Link, Network
from tests.store.simulated_files import SimulatedFiles

if TYPE_CHECKING:
    from tests.simulation.healing.process import Process


class Copy(NamedTuple):
    """A copy of a member's disk."""

    files: SimulatedFiles
    member_id: int
    last_index: int


class HealingMachine(Machine):
    """A machine whose `member_id` is that of its latest store, or a small number at first."""

    def __init__(self, slot: int, random: Random, files: SimulatedFiles) -> None:
        super().__init__(slot, random, files)
        self.url = address(slot)
        self.process: Process | None = None
        self.is_on = False
        self.is_dead = False  # it is never turned on again
        self.is_rejected = False  # its process exits, because an operator has removed it
        self.is_added = False  # added by the operator, so its flags never found a cluster
        self.experienced_at: int | None = None  # when its store left term 1
        self.committed_then = 0  # the cluster's commit index when it last asked for a new store
        self.copies: list[Copy] = []

    @property
    def is_down(self) -> bool:
        """Whether no process runs here."""
        return self.process is None


def address(number: int) -> str:
    """Return a peer URL."""
    return f"http://10.0.0.{number + 1}:2380"


class MachineNetwork(Network):
    """Links that belong to machines. `slots` has the machine of each member ID."""

    slots: dict[int, int]

    def link(self, sender: int, receiver: int) -> Link:
        """Return the link between the machines of two members."""
        return super().link(self.slots.get(sender, -1), self.slots.get(receiver, -1))
