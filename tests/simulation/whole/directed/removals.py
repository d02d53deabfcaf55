"""Machines whose members an operator has removed, and that boot again with a damaged log."""

import asyncio

from tests.simulation.whole import operator, product
from tests.simulation.whole.node import Node
from tests.simulation.whole.scenarios import create_cluster, finish
from tests.simulation.whole.violation import fail
from tests.simulation.whole.world import Mode, World


async def _damage_last(seed: int, mode: Mode, size: int) -> tuple[World, Node, Node]:
    """Return a cluster, a member that runs, and a stopped one with a damaged log."""
    world = World(seed, mode, size)
    await create_cluster(world)
    await world.write(3)
    helper, *_, node = world.nodes
    await node.stop()
    world.damage_log(node)
    await asyncio.sleep(5)
    return world, helper, node


async def _check_stays_out(world: World, helper: Node, node: Node) -> None:
    log = node.files(r"\.segment$")
    members = await world.list_members(helper)
    node.start()
    await asyncio.sleep(20)
    if node.process.exit_code != 0 or await world.list_members(helper) != members:
        fail(f"{node} was removed, and has not exited with code 0: {await node.complaints()}")
    if node.files(r"\.segment$") != log:
        fail(f"{node} has changed its log")


async def a_damaged_member_stays_out_after_a_resize(seed: int) -> World:
    world, helper, node = await _damage_last(seed, Mode.JOIN, 4)
    ids = [f"{int(m['ID']):x}" for m in await world.list_members(helper) if m["name"] == node.name]
    world.size = 3
    await world.retry(lambda: product.resize(helper.client_url, 3, ids), "resize")
    await operator.remove(world, node, helper)
    await _check_stays_out(world, helper, node)
    world.wipe(node)
    node.start()
    await world.expect_service(world.nodes, "after the remedy")
    await finish(world)
    return world


async def a_damaged_member_stays_out_until_it_is_added_again(seed: int) -> World:
    world, helper, node = await _damage_last(seed, Mode.AUTO_REPAIR, 3)
    await operator.remove(world, node, helper)
    await _check_stays_out(world, helper, node)
    await operator.add(world, node, helper)
    await world.expect_service(world.nodes, "after it was added")
    await finish(world)
    return world
