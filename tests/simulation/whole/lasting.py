"""Holds `cluster status --check` against the truth, once a drawn fault has lasted ten minutes.

If the check is OK, a write must succeed at each member, and the backup must restore the older ones.
After the fault, the check must become OK again.
"""

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager
from itertools import count

from tests.simulation.whole import faults
from tests.simulation.whole.ledger import markers_on
from tests.simulation.whole.node import DATA, Node
from tests.simulation.whole.scenarios import create_cluster
from tests.simulation.whole.stalls import list_voters
from tests.simulation.whole.status_check import run_check
from tests.simulation.whole.system.bucket import BUCKET
from tests.simulation.whole.system.kernel import KERNEL
from tests.simulation.whole.v2_clients import keys
from tests.simulation.whole.violation import fail
from tests.simulation.whole.world import Mode, World

LASTING_S = 600.0
#: A write of this age must be in the backup.
OLD_S = 300.0


@asynccontextmanager
async def syncs_of_seconds(_world: World, node: Node):
    node.disk.sync_s = (4.0, 4.0)
    yield
    node.disk.repair()


@asynccontextmanager
async def unmounted_share(_world: World, node: Node):
    BUCKET.local[node.machine.name] = {}
    yield
    del BUCKET.local[node.machine.name]


@asynccontextmanager
async def unreachable_share(_world: World, _node: Node):
    BUCKET.is_reachable = False
    yield
    BUCKET.is_reachable = True


FAULTS = (
    *(syncs_of_seconds, unmounted_share, unreachable_share, faults.slow_disk, faults.stalled_disk),
    *(faults.full_disk, faults.pause, faults.one_way_partition, faults.cut_link, faults.firewall),
    *(faults.delay, faults.narrow_links),
)


async def run_seed(seed: int, fault=None, victim_count: int = 0) -> World:
    """The arguments replace what the seed draws. Such victims begin with the leader."""
    world = World(seed, Mode.JOIN, 3)
    written_s = {}
    numbers = count(1)
    chance = world.random
    world.back_up_continuously()
    await create_cluster(world)

    async def write(node: Node) -> bool:
        number = next(numbers)
        if "node" in await keys(node, "PUT", f"/{number}", 10.0, value=f"~W{number:06}~"):
            written_s[number] = KERNEL.now
        return number in written_s

    async def keep_writing(pause_s: float) -> None:
        while True:
            await write(chance.choice(world.nodes))
            await asyncio.sleep(pause_s)

    async def is_ok() -> bool:
        world.log("the check says:", verdict := await run_check(world, ()))
        if verdict == "ok":
            if not all([await write(node) for node in world.nodes]):
                fail("the check is OK, but writes fail")
            old = {number for number, at_s in written_s.items() if at_s < KERNEL.now - OLD_S}
            if lacking := old - await _restore(world):
                fail(f"the check is OK, but the backup lacks {len(lacking)} of {len(old)} writes")
        return verdict == "ok"

    world.spawn(keep_writing(chance.choice((2, 10, 30))))
    await asyncio.sleep(20.0)
    fault = fault or FAULTS[seed % len(FAULTS)]
    voters = await list_voters(world)
    async with AsyncExitStack() as stack:
        for node in voters[:victim_count] or chance.sample(voters, chance.randint(1, 3)):
            world.note(f"lasting fault: {fault.__name__.replace('_', ' ')}", node)
            await stack.enter_async_context(fault(world, node))
        await asyncio.sleep(LASTING_S)
        for _ in range(5):  # a check that is right only at times would mislead cron
            world.note("OK beside a fault" if await is_ok() else "reports of a fault")
            await asyncio.sleep(chance.uniform(0, 10))
    end_s = KERNEL.now + 2 * LASTING_S
    while not await is_ok():
        if KERNEL.now > end_s:
            fail(f"long after the fault, the check says '{await run_check(world, ())}'")
        await asyncio.sleep(30.0)
    return world


async def _restore(world: World) -> set[int]:
    """Return the writes that a new machine gets from the share."""
    node = Node("restored", world.new_address(), {})
    await node.run("restore", BUCKET.url, f"--data-dir={DATA}")
    return markers_on(node)
