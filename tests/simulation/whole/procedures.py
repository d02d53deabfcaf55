"""What an operator does to a cluster over the years, by the manual. Each step must just work."""

import asyncio

from tests.simulation.whole import operator, product
from tests.simulation.whole.node import Node, wait_until
from tests.simulation.whole.system.kernel import KERNEL
from tests.simulation.whole.violation import fail
from tests.simulation.whole.world import PATIENCE_S, Mode, World, initial_cluster

#: A procedure that takes longer has waited for an eviction.
PROMPT_S = product.EVICT_AFTER_S - 10


async def list_voters(world: World) -> list[Node]:
    roles = await world.expect_service(world.nodes, "between two procedures")
    return [node for node in roles if roles[node] == "voter"]


async def expect_voters(world: World, when: str) -> None:
    began_s = KERNEL.now
    roles = await world.expect_service(world.nodes, when)
    if [*roles.values()].count("voter") != world.size:
        fail(f"the cluster does not have {world.size} voters {when}: {roles}")
    if KERNEL.now > began_s + PROMPT_S:
        fail(f"the cluster has lacked voters for {KERNEL.now - began_s:.0f} s {when}")


async def _find_id(world: World, helper: Node, node: Node) -> str:
    members = await world.retry(lambda: world.list_members(helper), "list the members")
    return next((one["ID"] for one in members if node.peer_url in one["peerURLs"]), "")


async def _list_ids(world: World) -> set[str]:
    members = await world.retry(lambda: world.list_members(world.nodes[0]), "list the members")
    return {one["ID"] for one in members}


def _list_all(world: World) -> None:
    """Keep the flags up to date, as the guides say. Without `--join`, only where that is a must."""
    world.founders = [*world.nodes]
    if world.mode is Mode.JOIN:
        world.configure()
    elif world.mode is Mode.AUTO_REPAIR:
        for node in world.nodes:
            if _would_find_no_peer(world, node):
                world.note("a member lists only retired peers", node)
                node.flags["initial_cluster"] = initial_cluster(world.nodes)


def _would_find_no_peer(world: World, node: Node) -> bool:
    """Return whether the member would exit with an empty disk, as `members.md` describes."""
    if node.flags.get("initial_cluster_state") != "existing":
        return False
    peer_urls = [other.peer_url for other in world.nodes if other is not node]
    return not any(url in node.flags["initial_cluster"] for url in peer_urls)


def _add_machine(world: World) -> Node:
    node = world.add_node()
    node.flags["auto_repair"] = "true" if world.mode is Mode.AUTO_REPAIR else ""
    _list_all(world)
    return node


def _retire(world: World, node: Node) -> None:
    world.retire(node)
    _list_all(world)


async def _take_in(world: World, node: Node, helper: Node) -> None:
    if world.mode is Mode.JOIN:
        node.start()
    else:
        await operator.add(world, node, helper)


async def _resize(world: World, size: int, surplus: list[Node]) -> None:
    helper = next(node for node in world.nodes if node not in surplus)
    world.size = size
    if world.mode is Mode.JOIN:
        ids = [f"{int(await _find_id(world, helper, node)):x}" for node in surplus]

        async def attempt() -> bool:
            token = world.password and await helper.log_in(world.password)
            return await product.resize(helper.client_url, size, ids, token)

        await world.retry(attempt, "resize")
    for node in surplus:
        await _remove(world, node, helper)


async def _remove(world: World, node: Node, helper: Node) -> None:
    was_running = node.is_running
    await operator.remove(world, node, helper)
    await wait_until(lambda: not node.is_running, PATIENCE_S)
    if was_running and node.process.exit_code != 0:
        fail(f"{node} was removed, and has not exited with code 0: {await node.complaints()}")
    _retire(world, node)
    world.removed.add(node)


async def resize(world: World) -> None:
    """Grow from one voter to three, or from three to five, or shrink to three."""
    voters = await list_voters(world)
    if len(voters) > 3:
        await _resize(world, 3, world.random.sample(voters, len(voters) - 3))
    else:
        await _resize(world, len(voters) + 2, [])
        while len(world.nodes) < world.size:
            await _take_in(world, _add_machine(world), voters[0])
    await expect_voters(world, "after a resize")


async def add_voter(world: World) -> None:
    """Use `member add`. With `--join`, a resize or the next repair adjusts the cluster's size."""
    await add_by_hand(world)
    if world.mode is not Mode.JOIN:
        return
    if world.random.random() < 0.6:
        await repair_and_resize(world, repair)
    else:
        await _resize(world, world.size, [])


async def add_by_hand(world: World) -> None:
    voters = await list_voters(world)
    world.size += 1
    await operator.add(world, _add_machine(world), voters[0])
    await expect_voters(world, "after member add")


async def repair_and_resize(world: World, repair_member) -> None:
    """Only a repair that replaces a member adjusts the size. After any other, resize."""
    old_ids = await _list_ids(world)
    await repair_member(world)
    if await _list_ids(world) == old_ids:
        world.note("a resize after a repair in place")
        await _resize(world, world.size, [])


async def replace_machine(world: World) -> None:
    voters = await list_voters(world)
    old, helper = world.random.sample(voters, 2)
    if world.random.random() < 0.5:
        old.cut_power()
    await _remove(world, old, helper)
    await _take_in(world, _add_machine(world), helper)
    await expect_voters(world, "after a replacement")


async def repair(world: World) -> None:
    """One or two members lose their data, in turn. Each keeps its role, under a new ID."""
    voters = await list_voters(world)
    sound = [node for node in voters if not world.repair_counts[node]]
    for node in world.random.sample(sound, min(len(sound), world.random.randint(1, 2))):
        helper = next(one for one in voters if one is not node)
        old_id = await _find_id(world, helper, node)
        await _lose_data(world, node)
        is_empty = not node.files()  # damage may be in a part of the log that is not needed
        if world.mode is Mode.PLAIN:
            world.wipe(node)
            await operator.replace(world, node, helper)
        node.start()
        await expect_voters(world, "after a repair")
        if is_empty and await _find_id(world, node, node) == old_id:
            fail(f"{node} has lost its data, and kept its ID")


async def _lose_data(world: World, node: Node) -> None:
    """Stop a member and spoil its disk. A procedure does that once, as repairs are limited."""
    world.repair_counts[node] += 1
    await world.ledger.write(node)
    await world.ledger.write(node)
    await node.stop()
    acts = (world.wipe, world.damage_log, world.damage_identity)
    world.random.choices(acts, (4, 5, 1))[0](node)


async def change_token(world: World) -> None:
    """Restart the members one by one. The first may find its disk spoiled."""
    world.change_token()
    first, *others = world.random.sample(world.nodes, len(world.nodes))
    if world.random.random() < 0.6 and not world.repair_counts[first]:
        await _lose_data(world, first)
        first.start()
        await asyncio.sleep(6)  # in which it can only wait, and advise
        for node in others:  # the quorum is lost during each restart
            await node.stop()
            node.start()
            await asyncio.sleep(2)
    else:
        for node in (first, *others):
            await node.stop()
            node.start()
            await world.expect_service([node], "with the new token")
    await expect_voters(world, "after a change of the token")


async def restore(world: World) -> None:
    """Restore a snapshot on all voters, or on the first one, which the others then join."""
    voters = await list_voters(world)
    file = await world.retry(lambda: world.back_up(voters[0]), "save a snapshot")
    for node in world.nodes:
        await node.stop()
    restored = voters if world.random.random() < 0.5 else voters[:1]
    for node in world.nodes:
        if node in restored:
            await world.restore(node, file, restored)
        else:
            world.wipe(node)
    if world.mode is not Mode.JOIN and len(restored) == 1:
        restored[0].flags["initial_cluster"] = initial_cluster(restored)
        restored[0].flags["initial_cluster_state"] = "new"
    world.removed.clear()
    for node in restored:
        node.start()
    await world.expect_service(restored, "after a restore")
    for node in world.nodes:
        if node not in restored:
            await _take_in(world, node, restored[0])
    await expect_voters(world, "after a restore")


async def recover(world: World) -> None:
    """All machines but one fail. They come back, or with `--join` new ones take their places."""
    voters = await list_voters(world)
    survivor = min(world.random.sample(voters, 2), key=world.repair_counts.__getitem__)
    if await operator.recover(world, survivor):
        fail(f"{survivor} was recovered although its cluster had a quorum")
    lost = [node for node in world.nodes if node is not survivor]
    for node in lost:
        node.cut_power()
    await asyncio.sleep(3)
    await world.retry(lambda: operator.recover(world, survivor), "recover")
    await world.expect_service([survivor], "after a recovery")
    are_replaced = world.mode is Mode.JOIN and world.random.random() < 0.7
    for node in lost:
        if are_replaced:
            _retire(world, node)
            _add_machine(world)
        elif world.mode is Mode.PLAIN:
            world.wipe(node)
            await operator.add(world, node, survivor)
        else:
            world.repair_counts[node] += 1
    for node in world.nodes:
        node.start()
    await expect_voters(world, "after a recovery")
