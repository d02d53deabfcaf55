"""Single members whose flags list each other. `lone_stores` has the rules."""

import asyncio

from tests.simulation.whole import faults, lone_stores, scenarios
from tests.simulation.whole.lone_stores import APART_S, MEETING_S, Plan, write
from tests.simulation.whole.node import Node
from tests.simulation.whole.violation import fail
from tests.simulation.whole.world import Mode, World, initial_cluster


async def copies_of_one_disk_start_together(seed: int) -> World:
    plan = Plan(("keys", "copy"), "existing", has_eager_clients=True)
    return await lone_stores.run_plan(seed, plan)


async def stores_with_equal_ids_meet_after_a_partition(seed: int) -> World:
    plan = Plan(("keys", "keys"), "join", has_equal_ids=True, is_partitioned=True)
    return await lone_stores.run_plan(seed, plan)


async def an_empty_store_starts_a_moment_sooner(seed: int) -> World:
    plan = Plan(("empty", "keys"), "new", gap_s=1.0, has_eager_clients=True)
    return await lone_stores.run_plan(seed, plan)


async def an_empty_store_that_serves_stops_before_the_other_begins(seed: int) -> World:
    world = await lone_stores.prepare(seed, Plan(("empty", "keys"), "new"))
    empty, holder = world.nodes
    empty.start()
    await world.expect_service([empty], "while its peer is down")
    holder.start()
    while not await write(holder):  # noqa: ASYNC110 - no event says so
        await asyncio.sleep(0.01)
    if await write(empty):
        fail("both have accepted a write")
    return world


async def a_member_that_has_stopped_accepts_no_joiner(seed: int) -> World:
    """After a restart, it would be a cluster of several, and serve beside the other store."""
    world = await lone_stores.prepare(seed, Plan(("keys", "empty", "empty"), "join"))
    holder, empty, joiner = world.nodes
    empty.start()
    await world.expect_service([empty], "while its peers are down")
    await asyncio.sleep(APART_S)
    holder.start()
    await asyncio.sleep(MEETING_S)
    await holder.stop()
    world.wipe(joiner)
    joiner.start()
    await asyncio.sleep(3 * APART_S)
    if joiner.files(r"\.segment$"):
        fail(f"the cluster of {empty} has grown")
    return world


async def an_empty_store_that_lists_nobody_stops_no_member(seed: int) -> World:
    world = await lone_stores.prepare(seed, Plan(("keys", "empty"), "new"))
    holder, empty = world.nodes
    empty.flags["initial_cluster"] = initial_cluster([empty])
    empty.start()
    await world.expect_service([empty], "by itself")
    holder.start()
    await world.expect_service([holder], "beside an empty store")
    await _check_keeps_serving(holder)
    return world


async def a_reused_address_stops_no_cluster_that_has_shrunk(seed: int) -> World:
    world = await lone_stores.prepare(seed, Plan(("shrunk", "keys"), "new"))
    _, stranger = world.nodes
    stranger.flags["initial_cluster"] = initial_cluster([stranger])
    for node in world.nodes:
        node.start()
    for node in world.nodes:
        await _check_keeps_serving(node)
    return world


async def a_stranger_that_lists_a_member_cannot_stop_it(seed: int) -> World:
    world = await lone_stores.prepare(seed, Plan(("keys", "keys"), "existing"))
    member, stranger = world.nodes
    member.flags["initial_cluster"] = initial_cluster([member])
    for node in world.nodes:
        node.start()
    await _check_keeps_serving(member)
    if await write(stranger):
        fail(f"{stranger} serves beside a cluster in its flags")
    return world


async def members_that_have_stopped_do_not_trust_silence(seed: int) -> World:
    world = await lone_stores.prepare(seed, Plan(("keys", "keys"), "join"))
    one, other = world.nodes
    for node in world.nodes:
        node.start()
    await asyncio.sleep(MEETING_S)
    async with faults.partition(world, other):
        await asyncio.sleep(APART_S)
        if await write(one):
            fail(f"{one} serves again, although no person has chosen it")
    return world


async def two_forced_members_stop_until_a_person_chooses(seed: int) -> World:
    return await _force_two(World(seed, Mode.PLAIN, 3))


async def two_forced_members_with_join_stop_too(seed: int) -> World:
    return await _force_two(World(seed, Mode.JOIN, 3))


async def _force_two(world: World) -> World:
    await scenarios.create_cluster(world)
    await world.write(3)
    forced = world.nodes[:2]
    for node in forced:
        await scenarios.force_new_cluster(world, node)
    for node in forced:
        node.start()
    await asyncio.sleep(MEETING_S)
    for node in forced:
        if await write(node):
            fail(f"{node} serves beside another forced member")
    await scenarios.finish(world)
    return world


async def _check_keeps_serving(node: Node) -> None:
    await asyncio.sleep(MEETING_S)
    if not await write(node):
        fail(f"{node} was stopped: {await node.complaints()}")
