"""Clusters with a past, in which a member could wait for ever or give the wrong advice."""

import asyncio

from tests.simulation.whole.node import Node
from tests.simulation.whole.scenarios import check_health, create_cluster
from tests.simulation.whole.violation import fail
from tests.simulation.whole.world import Mode, World


async def _expect_advice(world: World, node: Node, text: str) -> None:
    async def is_given() -> bool:
        return text in (await node.request("/readyz"))[1]

    await world.retry(is_given, f"find '{text}' in the advice of {node}")


def _check_keeps_data(node: Node) -> None:
    if "empty all" in (output := "".join(node.process.output)):
        fail(f"{node} advises to destroy the cluster's data: {output}")


async def _lose_disks_in_turn(seed: int, if_empty: str) -> World:
    """Two empty members learn of the cluster before the last disk is lost. All are stopped."""
    world = World(seed, Mode.JOIN, 3)
    world.back_up_continuously(if_empty)
    await create_cluster(world)
    await world.write(5)
    await asyncio.sleep(10)  # in which the writes are shipped
    *earlier, last = world.nodes
    for node in earlier:
        world.wipe(node)
    for node in earlier:
        node.start()
        await asyncio.sleep(3)
    world.wipe(last)
    for node in world.nodes:
        node.cut_power()
    world.ledger.note_fork()
    return world


async def _expect_restore(world: World) -> None:
    await world.expect_service(world.nodes, "after all disks were lost")
    if await world.ledger.read(world.nodes[0]) != {*world.ledger.writes}:
        fail("the cluster lacks the writes of the backup")
    await check_health(world)


async def disks_that_are_lost_in_turn_are_restored(seed: int) -> World:
    """But not while a listed member is silent, because it may have the data."""
    world = await _lose_disks_in_turn(seed, "restore")
    for node in world.nodes[:2]:
        node.start()
    await asyncio.sleep(15)
    if any((await world.find_roles()).values()):
        fail("the backup was restored while a member was silent")
    world.nodes[2].start()
    await _expect_restore(world)
    return world


async def members_that_lost_their_disks_in_turn_name_the_backup(seed: int) -> World:
    world = await _lose_disks_in_turn(seed, "wait")
    for node in world.nodes:
        node.start()
    for node in world.nodes:
        await _expect_advice(world, node, "'etcdpy restore' for one")
    for node in world.nodes:
        await node.stop()
        node.start(if_empty="restore")
    await _expect_restore(world)
    return world


async def a_damaged_store_is_not_replaced_by_the_backup(seed: int) -> World:
    """It may have writes that were not shipped."""
    world = World(seed, Mode.JOIN, 3)
    world.back_up_continuously("restore")
    await create_cluster(world)
    await world.write(5)
    await asyncio.sleep(5)
    *empty, damaged = world.nodes
    await damaged.stop()
    world.damage_log(damaged)
    for node in empty:
        world.wipe(node)
    for node in world.nodes:
        node.start()
    await asyncio.sleep(15)
    for node in world.nodes:
        await _expect_advice(world, node, "restore a backup, or save")
    return world


async def a_damaged_member_with_a_new_token_names_the_token(seed: int) -> World:
    """Its peers serve with the old token."""
    world = World(seed, Mode.JOIN, 3)
    await create_cluster(world)
    await world.write(5)
    first, *others = world.nodes
    world.change_token()
    await first.stop()
    world.damage_log(first)
    first.start()
    await asyncio.sleep(5)
    _check_keeps_data(first)
    await _expect_advice(world, first, "the same --join-token-file")
    for node in others:
        await node.stop()
        node.start()
        await world.expect_service(others, "with the new token")
    await world.expect_service(world.nodes, "once all have the new token")
    await check_health(world)
    return world


async def a_damaged_member_that_reaches_no_peer_gives_up_no_data(seed: int) -> World:
    """It cannot tell stopped peers from a cluster that serves behind a partition."""
    world = World(seed, Mode.JOIN, 3)
    await create_cluster(world)
    await world.write(5)
    for node in world.nodes:
        await node.stop()
    first = world.nodes[0]
    world.damage_log(first)
    first.start()
    await asyncio.sleep(5)
    _check_keeps_data(first)
    await _expect_advice(world, first, "restore a backup")
    return world


async def a_repair_keeps_a_voter_that_was_added_by_hand(seed: int) -> World:
    """The cluster has four voters and the size three. A standby stays one."""
    world = World(seed, Mode.JOIN, 3)
    standby = world.add_node()
    world.configure()
    await create_cluster(world)
    first = world.nodes[0]
    fourth = world.add_node()
    world.configure()
    await world.retry(
        lambda: first.call("cluster/member/add", peerURLs=[fourth.peer_url]), "add a voter"
    )
    fourth.start()
    await world.expect_service(world.nodes, "after 'member add'")
    await world.write(5)
    world.wipe(first)
    first.start()

    async def has_old_roles() -> bool:
        roles = dict.fromkeys(world.nodes, "voter") | {standby: "standby"}
        return await world.find_roles() == roles

    await world.retry(has_old_roles, "get four voters again")
    await check_health(world)
    return world


async def members_that_wait_for_a_retired_machine_name_it_or_each_other(seed: int) -> World:
    """It boots with damaged snapshots, asks two of the empty members, and is switched off."""
    world = World(seed, Mode.JOIN, 3)
    world.back_up_continuously("restore")
    await create_cluster(world)
    await world.write(30)
    await asyncio.sleep(10)  # in which the writes are shipped
    *asked, retired = world.nodes
    await retired.stop()
    world.damage_snapshots(retired)
    world.nodes.remove(retired)
    world.retired.append(retired)
    last = world.add_node()
    world.founders = [*world.nodes]
    world.configure()
    for node in world.nodes:
        world.wipe(node)
    world.ledger.note_fork()
    for node in (*asked, retired):
        node.start()
    await asyncio.sleep(5)
    retired.kill()
    last.start()
    await asyncio.sleep(5)
    for _ in range(12):  # also while it lists the backup again
        await asyncio.sleep(0.5)
        text = (await last.request("/readyz"))[1]
        if not all(part in text for part in (*map(str, asked), "/readyz")):
            fail(f"{last} does not say whom it waits for, and what to do: {text}")
    for node in asked:
        await _expect_advice(world, node, retired.peer_url)
        await _expect_advice(world, node, "restart this member")
    for node in asked:
        await node.stop()
        node.start()
    await _expect_restore(world)
    return world
