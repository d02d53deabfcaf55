"""A new member finds its place although a peer misleads it, or it cannot dial the leader."""

import asyncio

from tests.simulation.whole import faults, operator
from tests.simulation.whole.node import Node
from tests.simulation.whole.scenarios import check_health, create_cluster, finish
from tests.simulation.whole.violation import fail
from tests.simulation.whole.world import Mode, World, initial_cluster


async def _create(seed: int, size: int) -> tuple[World, list[Node]]:
    """Return a cluster and its members, the leader first."""
    world = World(seed, Mode.JOIN, size)
    await create_cluster(world)
    await world.write(3)
    found = {node: await node.call("maintenance/status") for node in world.nodes}
    return world, sorted(found, key=lambda n: found[n]["leader"] != found[n]["header"]["member_id"])


async def a_disk_is_replaced_while_the_leader_cannot_be_dialled(seed: int) -> World:
    world, (leader, node, *_) = await _create(seed, 5)
    async with faults.firewall(world, leader), faults.wipe(world, node):
        await world.expect_service([node], "beside the leader's firewall")
    await check_health(world)
    return world


async def one_of_three_names_the_leader_that_it_cannot_dial(seed: int) -> World:
    """Its admission needs both other voters."""
    world, (leader, node, _) = await _create(seed, 3)
    async with faults.firewall(world, leader), faults.wipe(world, node):
        await asyncio.sleep(45)
        logged = [line for line in node.process.output if "waiting for admission" in line]
        for text in ((await node.request("/readyz"))[1], logged[-1]):
            if leader.peer_url not in text or "etcdpy recover" in text:
                fail(f"{node} does not name the leader: {text}")
        leader.kill()
        await asyncio.sleep(15)
        if "etcdpy recover" not in (text := (await node.request("/readyz"))[1]):
            fail(f"the reason outlasts the leader's dials: {text}")
    leader.start()
    await world.expect_service(world.nodes, "without the firewall")
    await finish(world)
    return world


async def a_standby_is_repaired_while_the_leader_cannot_be_dialled(seed: int) -> World:
    world, (leader, *_) = await _create(seed, 3)
    node = world.add_node()
    world.configure()
    node.start()
    await world.expect_service([node], "after it has joined")
    await world.write(3)
    async with faults.firewall(world, leader), faults.damaged_log(world, node):
        await world.expect_service([node], "beside the leader's firewall")
    await check_health(world)
    return world


async def an_added_member_ignores_the_list_of_a_peer_that_was_restored_alone(seed: int) -> World:
    world = World(seed, Mode.PLAIN, 5)
    await create_cluster(world)
    await world.write(3)
    node, restored, *others = world.nodes
    await world.restore(restored, await world.back_up(restored), world.nodes)
    world.wipe(node)
    restored.start()
    node.start()
    await asyncio.sleep(6)
    await operator.restore_service(world)
    await world.expect_service([node, *others], "after the replacement")
    await check_health(world)
    return world


async def an_added_member_that_only_a_stale_peer_answers_names_the_remedy(seed: int) -> World:
    """The peer missed that it was removed and added again, so it adopts its removed ID."""
    world = World(seed, Mode.PLAIN, 5)
    await create_cluster(world)
    await world.write(3)
    stale, *others = world.nodes
    node = world.add_node()
    node.flags["initial_cluster"] = initial_cluster(world.nodes)
    node.flags["initial_cluster_state"] = "existing"

    async def add() -> None:
        request = {"peerURLs": [node.peer_url], "isLearner": True}
        await world.retry(lambda: others[0].call("cluster/member/add", **request), "add a learner")
        await asyncio.sleep(2)

    await add()
    await stale.stop()
    await operator.remove(world, node, others[0])
    await add()
    for other in others:
        await other.stop()
    stale.start()
    await asyncio.sleep(2)
    node.start()
    await asyncio.sleep(3)
    for other in others:
        other.start()

    async def has_exited() -> bool:
        return not node.is_running

    await world.retry(has_exited, f"see {node} exit")
    if "outdated member list" not in (last := node.process.output[-2]):  # then the exit code
        fail(f"the last message of {node} names no remedy: {last}")
    world.wipe(node)
    node.start()

    async def has_joined() -> bool:
        return node.name in [one.get("name") for one in await world.list_members(others[0])]

    await world.retry(has_joined, f"see {node} join")
    return world


async def a_joiner_points_to_the_founder_that_waits_for_admission(seed: int) -> World:
    """The founder does not list the joiner, and its own peers stay away."""
    world = World(seed, Mode.AUTO_REPAIR, 3)
    await create_cluster(world)
    for node in world.nodes:
        await node.stop()
    founder, *absent = world.nodes
    world.wipe(founder)
    founder.start()
    await asyncio.sleep(15)
    joiner = world.add_node()
    joiner.flags["initial_cluster"] = initial_cluster([founder, *absent, joiner])
    joiner.flags["auto_repair"] = "true"
    joiner.start()
    await asyncio.sleep(15)
    text = await joiner.complaints()
    if f"ask the founder at {founder.peer_url}: its /readyz says why" not in text:
        fail(f"{joiner} names no remedy: {text}")
    return world
