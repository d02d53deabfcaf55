"""The states that `cluster status --check` must report, and that real processes reach slowly."""

import asyncio

from tests.simulation.whole import faults, lasting, operator, product
from tests.simulation.whole.scenarios import create_cluster, finish, force_new_cluster
from tests.simulation.whole.status_check import expect_check
from tests.simulation.whole.world import Mode, World, initial_cluster


async def _begin(seed: int) -> World:
    world = World(seed, Mode.JOIN, 3)
    await create_cluster(world)
    await world.write(5)
    await expect_check(world)
    return world


async def the_check_reports_a_disk_that_fills_or_stalls(seed: int) -> World:
    world = await _begin(seed)
    node = world.nodes[0]
    world.spawn(world.keep_writing())
    node.disk.capacity_bytes = 1 << 30
    await expect_check(world, "warning disk: the disk of m1 is nearly full")
    async with faults.full_disk(world, node):
        await expect_check(world, "critical disk")
    await expect_check(world)
    async with faults.stalled_disk(world, node):
        await expect_check(world, "warning member: m1")
    await finish(world)
    return world


async def the_check_is_true_while_all_syncs_take_seconds(seed: int) -> World:
    return await lasting.run_seed(seed, lasting.syncs_of_seconds, 3)


async def the_check_is_true_while_the_leader_lacks_the_share(seed: int) -> World:
    return await lasting.run_seed(seed, lasting.unmounted_share, 1)


async def the_check_reports_scarce_memory(seed: int) -> World:
    world = await _begin(seed)
    product.limit_memory(product.RESIDENT_BYTES)
    await expect_check(world, "warning memory")
    product.limit_memory(2 * product.RESIDENT_BYTES)
    await finish(world)
    return world


async def a_recovered_member_and_a_forced_one_are_a_split(seed: int) -> World:
    world = World(seed, Mode.PLAIN, 3)
    await create_cluster(world)
    empty, forced, recovered = world.nodes
    world.wipe(empty)
    forced.kill()
    await asyncio.sleep(3.0)
    await operator.recover(world, recovered)
    await force_new_cluster(world, forced)
    for node in (forced, recovered):  # they would both stop if they listed each other
        node.flags["initial_cluster"] = initial_cluster([node])
    await finish(world)
    await expect_check(world, "critical split")
    return world
