"""Empty members whose flags do not list the members with data, as after their cluster grew."""

import asyncio
from unittest.mock import patch

from tests.simulation.whole import operator
from tests.simulation.whole.node import Node, wait_until
from tests.simulation.whole.scenarios import create_cluster, finish, force_new_cluster
from tests.simulation.whole.status_check import expect_check
from tests.simulation.whole.system import bucket
from tests.simulation.whole.violation import fail
from tests.simulation.whole.world import PATIENCE_S, TOKEN_FILE, Mode, World

_RESTORING = {"backup_url": bucket.URL, "if_empty": "restore"}
#: How long a dialler with another cluster ID and no token may need to stop a founder.
_PERSISTENCE_S = 7.0


async def _grow(seed: int, *, is_restored: bool, **flags: str) -> World:
    world = World(seed, Mode.AUTO_REPAIR, 1)
    (first,) = world.nodes
    first.flags |= flags
    await create_cluster(world)
    await world.write(3)
    if is_restored:  # which changes the cluster ID
        await _restore(world, first, await world.back_up(first), "first")
    for _ in range(2):
        world.add_node().flags |= flags | {"auto_repair": "true", "if_empty": ""}
        await operator.replace(world, world.nodes[-1], first)
    world.size = 3
    await world.write(3)
    await asyncio.sleep(5)
    return world


async def _restore(world: World, node: Node, backup: str, token: str) -> None:
    await world.restore(node, backup, [node], f"--initial-cluster-token={token}")
    node.start()
    await world.expect_service([node], "after a restore")


async def _start_first_and_empty(world: World, delay_s: float = 0.0) -> None:
    first, *others = world.nodes
    for node in world.nodes:
        node.kill()
    world.wipe(first)
    world.ledger.note_fork()
    first.start()
    await world.expect_service([first], "although no peer runs")
    await world.write(2, [first])
    for node in others:
        node.start()
    await world.expect_service(others, "with their data")
    await asyncio.sleep(delay_s)
    world.ledger.note_fork()


async def _check_stops_and_returns(world: World) -> None:
    first = world.nodes[0]
    for _ in range(2):
        if await first.call("kv/put", key="YQ=="):
            fail("two clusters serve")
        if "etcdpy salvage" not in (advice := await first.complaints()):
            fail(f"the advice loses the member's writes: {advice}")
        first.kill()
        first.start()
        await asyncio.sleep(3)
    await first.stop()
    if not await operator._salvage(world, first):
        fail("the member's writes cannot be saved")
    world.wipe(first)
    first.start()
    await world.expect_service(world.nodes, "after the remedy")
    await finish(world)


async def _check_keeps_serving(node: Node) -> None:
    await asyncio.sleep(5)
    if not await node.call("kv/put", key="YQ=="):
        fail(f"{node} was stopped: {await node.complaints()}")


async def a_founder_stops_for_a_cluster_that_was_once_restored(seed: int) -> World:
    world = await _grow(seed, is_restored=True)
    await _start_first_and_empty(world, _PERSISTENCE_S)
    first, *others = world.nodes
    reason = (await first.request("/readyz"))[1]
    if not ("--join-token-file" in reason and any(one.peer_url in reason for one in others)):
        fail(f"{first} does not name the dialler and the token: {reason}")
    await _check_stops_and_returns(world)
    return world


async def a_brief_dial_from_another_cluster_stops_no_founder(seed: int) -> World:
    """Two retired machines that still list its address boot in turn, and then again."""
    world = await _grow(seed, is_restored=True)
    first, *retired = world.nodes
    for node in retired:
        world.retire(node)
    world.wipe(first)
    world.ledger.note_fork()
    first.start()
    await world.expect_service([first], "in a new cluster")
    await world.write(2)
    for _ in range(2):
        for node in retired:
            node.start()
            await asyncio.sleep(2)
            node.kill()
            await _check_keeps_serving(first)
        await asyncio.sleep(60)
    if "cluster ID mismatch" not in "".join(first.process.output):
        fail(f"no machine has dialled {first}")
    await finish(world)
    return world


async def a_founder_stops_for_a_restored_cluster_with_its_token(seed: int) -> World:
    world = await _grow(seed, is_restored=True, join_token_file=TOKEN_FILE)
    await _start_first_and_empty(world)
    await _check_stops_and_returns(world)
    return world


async def an_automatic_restore_stops_for_its_former_peers(seed: int) -> World:
    world = await _grow(seed, is_restored=False, **_RESTORING)
    await _start_first_and_empty(world, _PERSISTENCE_S)
    await _check_stops_and_returns(world)
    return world


async def a_dial_during_an_automatic_restore_prevents_its_cluster(seed: int) -> World:
    world = await _grow(seed, is_restored=False, **_RESTORING)
    first, *others = world.nodes
    for node in world.nodes:
        node.kill()
    world.wipe(first)
    with patch.object(bucket, "REQUEST_S", (2.0, 2.0)):
        first.start()
        await wait_until(lambda: "is restoring" in "".join(first.process.output), PATIENCE_S)
        for node in others:
            node.start()
        await world.expect_service(world.nodes, "without a person")
    await finish(world)
    return world


async def a_dial_without_the_token_stops_no_founder(seed: int) -> World:
    """The dials have the founder's cluster ID, and the previous token."""
    world = await _grow(seed, is_restored=False, join_token_file=TOKEN_FILE)
    world.change_token()
    for node in world.nodes[1:]:
        node.flags["join_token_file"] = TOKEN_FILE
    await _start_first_and_empty(world)
    await _check_keeps_serving(world.nodes[0])
    return world


async def another_cluster_stops_no_founder_without_auto_repair(seed: int) -> World:
    """As in etcd, a new cluster token is the way to reuse an address."""
    world = await _grow(seed, is_restored=False)
    world.nodes[0].flags |= {"auto_repair": "", "initial_cluster_token": "new"}
    await _start_first_and_empty(world)
    await _check_keeps_serving(world.nodes[0])
    return world


async def old_members_stop_no_cluster_that_a_person_ordered(seed: int) -> World:
    world = await _grow(seed, is_restored=True)
    first = world.nodes[0]
    backup = await world.back_up(first)
    await _start_first_and_empty(world)
    await first.stop()
    first.start(force_new_cluster="true")
    await _check_keeps_serving(first)
    await first.stop()
    first.start()
    await _check_keeps_serving(first)
    for token in ("first", "second"):  # the old members' cluster ID, and another
        await _restore(world, first, backup, token)
        await _check_keeps_serving(first)
    return world


async def empty_members_join_a_forced_standby_that_they_list(seed: int) -> World:
    """The runbook's steps, with a standby that `--join` did not list before."""
    world = World(seed, Mode.JOIN, 3)
    voters = [*world.nodes]
    standby = world.add_node()
    world.configure()
    await create_cluster(world)
    await world.write(3)
    await force_new_cluster(world, standby)
    standby.start()
    world.founders.append(standby)
    world.configure()
    for node in voters:
        world.wipe(node)
        node.start()
    await world.expect_service(world.nodes, "with the forced member in --join")
    await expect_check(world)
    await finish(world)
    return world
