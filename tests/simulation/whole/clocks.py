"""Wrong clocks and frozen machines, and the true time of each timestamp in the v2 log.

A member is in doubt from its start, a jump of its clock or a freeze, until it has been connected to
all others for `CONTACT_S`. With two voters, it always is. `v2_record` lets its keys end late then.

The exceptions for a member in doubt have these reasons:

- A TTL starts late: a jump ahead looks like the end of a freeze, and in a tie the later clock may
  be right.
- A SYNC leaves overdue keys: the leader uses the earliest time that may be right.
- A TTL starts early: the clock was also set, or was behind by just the length of a freeze, so the
  member cannot measure that freeze.
"""

import asyncio
import random
from contextlib import asynccontextmanager
from typing import NamedTuple

from tests.simulation.whole import faults
from tests.simulation.whole.node import Node
from tests.simulation.whole.system.install import EPOCH_S
from tests.simulation.whole.system.kernel import KERNEL, Process, current_process
from tests.simulation.whole.world import World, is_awake, is_connected

HOUR_S = 3600
DAY_S = 86_400
YEAR_S = 365 * 86_400
ERRORS_S = (0, -EPOCH_S, *(sign * one for one in (0.9, 5, 45, HOUR_S, YEAR_S) for sign in (1, -1)))
#: The time for a dial and a ping.
CONTACT_S = 3.0
#: The member that starts a TTL and the one that ends it each accept an error of a second.
TOLERANCE_S = 2.0


class Stamp(NamedTuple):
    true_s: float  # by `KERNEL.now`
    doubt_s: float  # how far it is ahead of that, if the member was in doubt, and otherwise 0
    hidden_s: float  # how far it is behind because the wall clock hides a freeze


class Clocks:
    def __init__(self, world: World):
        self.stamps: dict[int, Stamp] = {}  # by the Unix nanoseconds that a member has read
        self.tolerance_s = 0.0
        self._world = world
        self._sure: dict[Process, tuple[int, float]] = {}  # the last state without doubt

    def on_stamp(self, stamp_ns: int, voter_count: int) -> int:
        """Record a reading of the cluster's time, and return it with unique nanoseconds."""
        while stamp_ns in self.stamps:
            stamp_ns += 1
        process = current_process()
        state = _find_state(process)
        sure = self._sure.get(process)
        is_in_doubt = voter_count == 2 or state != sure
        ahead_s = stamp_ns / 1e9 - EPOCH_S - KERNEL.now
        if state == sure or not process.machine.jump_count:  # only its own jump looks like a freeze
            ahead_s = min(ahead_s, DAY_S)
        is_excused = is_in_doubt and self.tolerance_s and abs(ahead_s) > TOLERANCE_S / 2
        doubt_s = ahead_s if is_excused else 0.0
        hidden_s = min(max(0.0, -doubt_s), self._find_hidden_freeze_s(process))
        self.stamps[stamp_ns] = Stamp(KERNEL.now, doubt_s, hidden_s)
        return stamp_ns

    def _find_hidden_freeze_s(self, process: Process) -> float:
        """A limit: a freeze cannot be measured if the clock was also set, or seems corrected."""
        machine = process.machine
        (jump_count, frozen_s) = self._sure.get(process, (0, 0.0))
        freeze_s = machine.frozen_s - frozen_s
        seems_corrected = abs(machine.clock_error_s + freeze_s) < TOLERANCE_S
        return freeze_s if seems_corrected or machine.jump_count > jump_count else 0.0

    def set(self, node: Node, error_s: float) -> None:
        self._world.note("fault: wrong clock" if error_s else "corrected clock", node, error_s)
        node.machine.clock_error_s = error_s
        node.machine.jump_count += 1

    @asynccontextmanager
    async def allowing_faults(self):
        """Clocks may be set meanwhile, and are corrected at the end."""
        self.tolerance_s = TOLERANCE_S
        self._world.spawn(self._watch_contacts())
        yield
        for node in self._world.nodes:
            if node.machine.clock_error_s:
                self.set(node, 0)

    @asynccontextmanager
    async def misbehaving(self, chance: random.Random):
        """One clock is wrong beside all other faults. After these, a machine is frozen."""
        world = self._world
        victim, frozen = chance.choices(world.nodes, k=2)
        for node in world.nodes:
            node.is_frozen_by_pause = chance.random() < 0.5
        async with self.allowing_faults():
            jumping = world.spawn(self._keep_jumping(victim, chance))
            yield
            await asyncio.sleep(chance.uniform(0, 5))
            world.note("fault: freeze", frozen)
            async with faults.freeze(world, frozen):
                await asyncio.sleep(chance.choice((0.7, 3, 15)))
            await asyncio.sleep(CONTACT_S)
            jumping.cancel()
        await world.expect_service(world.nodes, "after a freeze")

    async def _keep_jumping(self, node: Node, chance: random.Random) -> None:
        pause_s_max = chance.choice((10, 40, 1000))
        while self._world.size > 1:  # nothing outvotes a single voter
            self.set(node, chance.choice(ERRORS_S))
            await asyncio.sleep(chance.uniform(0, pause_s_max))

    async def _watch_contacts(self) -> None:
        nodes = self._world.nodes
        since_s = {}
        while True:
            states = [
                (node.process, _find_state(node.process))
                for node in nodes
                if all(is_awake(one) and is_connected(node, one) for one in nodes)
            ]
            since_s = {state: since_s.get(state, KERNEL.now) for state in states}
            self._sure.update(one for one in states if KERNEL.now - since_s[one] >= CONTACT_S)
            await asyncio.sleep(0.25)


def _find_state(process: Process) -> tuple[int, float]:
    return process.machine.jump_count, process.machine.frozen_s
