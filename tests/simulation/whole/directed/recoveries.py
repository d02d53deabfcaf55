"""Machines that a recovery has given up, and that boot again with their data."""

import asyncio

from tests.simulation.whole import operator
from tests.simulation.whole.node import Node, wait_until
from tests.simulation.whole.scenarios import create_cluster, finish, force_new_cluster
from tests.simulation.whole.violation import fail
from tests.simulation.whole.world import PATIENCE_S, Mode, World


async def a_lost_member_names_the_cluster_that_dials_it(seed: int) -> World:
    """Its former peers are all gone, so none can tell it that it was removed."""
    world = World(seed, Mode.JOIN, 3)
    await create_cluster(world)
    await world.write(3)
    survivor, lost, gone = world.nodes
    world.retire(lost)
    world.retire(gone)
    await asyncio.sleep(3)
    await world.retry(lambda: operator.recover(world, survivor), "recover")
    successors = [world.add_node(), world.add_node()]
    world.founders = [*world.nodes]
    world.configure()
    for node in successors:
        node.start()
    await world.expect_service(world.nodes, "after a recovery")
    world.retire(survivor)
    lost.start()
    await asyncio.sleep(8)
    advice = (await lost.request("/readyz"))[1].partition("etcdpy recover")[0]
    if not ("etcdpy salvage" in advice and any(one.peer_url in advice for one in successors)):
        fail(f"{lost} advises a recovery, although the recovered cluster dials it: {advice}")

    for node in successors:
        node.kill()
    await asyncio.sleep(8)
    if "salvage" in (advice := (await lost.request("/readyz"))[1]):
        fail(f"the advice outlasts the dials: {advice}")

    lost.kill()
    world.wipe(lost)
    world.retired.remove(lost)
    world.nodes.append(lost)
    for node in world.nodes:
        node.start()
    await world.expect_service(world.nodes, "after the remedy")
    await finish(world)
    return world


async def a_sole_voter_stops_for_its_recovered_learner(seed: int) -> World:
    """The report of a removal counts even from a learner, or two clusters would serve."""
    world = World(seed, Mode.JOIN, 1)
    await create_cluster(world)
    voter = world.nodes[0]
    standby = world.add_node()
    world.configure()
    standby.start()
    await world.expect_service(world.nodes, "with a standby")
    await world.write(3)
    voter.kill()
    await asyncio.sleep(3)
    await world.retry(lambda: operator.recover(world, standby), "recover")
    await world.expect_service([standby], "after a recovery")
    voter.start()
    await asyncio.sleep(5)
    if "must join its cluster again" not in "".join(voter.process.output):
        fail(f"{voter} continues as a second cluster")
    await finish(world)
    return world


async def _add_learners(world: World, voter: Node, learners: list[Node]) -> None:
    """Let emptied machines join `voter`, and stop them all before a promotion."""
    voter.start()
    await world.expect_service([voter], "alone")
    await world.write(1, [voter])
    for node in learners:
        world.wipe(node)
        node.start()
    await wait_until(
        lambda: all("ready to serve" in "".join(one.process.output) for one in learners), PATIENCE_S
    )
    await asyncio.sleep(0.5)
    for node in (voter, *learners):
        await node.stop()


async def learners_of_two_forced_clusters_can_be_recovered(seed: int) -> World:
    """Each voter lists a learner of the other, and exits when that reports its removal.

    The learner with the most recent log cannot ask `hidden`, to which another one is connected.
    """
    world = World(seed, Mode.JOIN, 5)
    await create_cluster(world)
    await world.write(12)
    first, hidden, of_first, of_second, second = world.nodes
    for node in (first, second, second, second, second):  # which gives `second` the higher term
        await force_new_cluster(world, node)
    await _add_learners(world, first, [of_second])
    await _add_learners(world, second, [of_first, of_second])
    await _add_learners(world, first, [of_first, hidden])
    await finish(world)
    if not world.counts["recover"]:
        fail("no learner could be recovered")
    if not world.counts["stop for a recovery"]:
        fail("the recovery has not met a member that it cannot ask")
    return world


async def a_damaged_member_keeps_the_writes_that_two_old_copies_lack(seed: int) -> World:
    world = World(seed, Mode.JOIN, 3)
    await create_cluster(world)
    await world.write(3)
    await asyncio.sleep(3)
    *rolled_back, damaged = world.nodes
    images = {node: node.disk.copy() for node in rolled_back}
    await world.write(6, [damaged])
    for node in world.nodes:
        node.kill()
    world.damage_log(damaged)
    for node, image in images.items():
        world.roll_back(node, image)
    for node in rolled_back:
        node.start()
    await world.expect_service(rolled_back, "from the old copies")
    damaged.start()
    await finish(world)
    return world
