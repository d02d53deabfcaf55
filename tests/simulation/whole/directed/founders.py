"""The first start of a static cluster, and empty members that take a restart for one."""

import asyncio

from tests.simulation.whole.empty_majority import expect_wait, lose_most_disks
from tests.simulation.whole.scenarios import create_cluster, finish
from tests.simulation.whole.system.sockets import LINKS
from tests.simulation.whole.violation import fail
from tests.simulation.whole.world import Mode, World


async def _empty_a_majority(world: World) -> World:
    await create_cluster(world)
    await world.write(5)
    await asyncio.sleep(1)
    await lose_most_disks(world)
    await finish(world)
    return world


async def an_empty_majority_waits_for_the_member_with_data(seed: int) -> World:
    return await _empty_a_majority(World(seed, Mode.PLAIN, 3))


async def an_empty_majority_of_five_waits_although_it_repairs_itself(seed: int) -> World:
    return await _empty_a_majority(World(seed, Mode.AUTO_REPAIR, 5))


async def a_founder_that_missed_its_admission_needs_one_survivor(seed: int) -> World:
    """It has responded to the others' claims, but has had no response to its own."""
    world = World(seed, Mode.PLAIN, 3)
    slow, survivor, dead = world.nodes
    links = [LINKS[slow.machine.ip, node.machine.ip] for node in (survivor, dead)]
    for link in links:
        link.rejects_dials = True
    for node in world.nodes:
        node.start()
    await world.expect_service([survivor, dead], "after the founding")
    await world.write(3, [survivor, dead])
    for node in world.nodes:
        node.cut_power()
    for link in links:
        link.heal()
    await asyncio.sleep(1)
    for node in (slow, survivor):
        node.start()
    await world.expect_service([slow, survivor], "after a power cut")
    await finish(world)
    return world


async def a_founder_that_starts_after_the_founding_needs_both_peers(seed: int) -> World:
    """The peer that is down may have admitted an earlier store under its ID."""
    world = World(seed, Mode.PLAIN, 3)
    away, running, late = world.nodes
    for node in (away, running):
        node.start(if_empty="new")
    await world.expect_service([away, running], "in a new cluster")
    await world.write(3, [away])
    await away.stop()
    late.start()
    await expect_wait(world, [late], "too few other members")
    await finish(world)
    return world


async def founders_start_a_minute_apart(seed: int) -> World:
    world = World(seed, Mode.PLAIN, 3)
    for node in world.nodes:
        node.start()
        await asyncio.sleep(60)
    await world.expect_service(world.nodes, "in a new cluster")
    if exited := [node for node in world.nodes if node.exit_count]:
        fail(f"{exited} exited while they waited")
    await finish(world)
    return world


async def a_sole_member_restores_its_backup_only_on_request(seed: int) -> World:
    world = World(seed, Mode.PLAIN, 1)
    (node,) = world.nodes
    world.back_up_continuously()
    await create_cluster(world)
    await world.write(5)
    await asyncio.sleep(10)  # the writes are shipped
    world.wipe(node)
    node.start()
    await expect_wait(world, [node], "'etcdpy restore' for one")
    await node.stop()
    node.start(if_empty="restore")
    await world.expect_service([node], "after the restore")
    if await world.ledger.read(node) != {*world.ledger.writes}:
        fail(f"{node} lacks writes after the restore")
    return world
