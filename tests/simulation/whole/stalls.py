"""The seeds in which disks stall and links fail while clients hold locks and retry their writes.

No data is lost, so there is one history. The rules are those of `contenders`, `writers`,
`holders` and `v2_clients`, and two more:

1. If stalled disks are the only fault, a holder that renews at any one member keeps its lease,
   and gets each response before Go's client would give up.
2. A majority of voters that no fault affects accepts writes.

Rule 1 is slightly stricter than the product's promise: renewals wait if a majority of the disks
begins to hang within the few milliseconds of an election. Check a failure's trace for that first.
"""

import asyncio
import random
from contextlib import AsyncExitStack, nullcontext

from tests.simulation.whole import faults, v2_clients
from tests.simulation.whole.contenders import TTL_S, Contenders
from tests.simulation.whole.holders import LATE_S, Holders, holding_leases
from tests.simulation.whole.node import Node
from tests.simulation.whole.scenarios import create_cluster, finish
from tests.simulation.whole.violation import fail
from tests.simulation.whole.world import Mode, World
from tests.simulation.whole.writers import Writers

DURATIONS_S = (3.0, 12.0, 20.0, 25.0, 28.0)
#: The pauses between the starts of two stalls, and between their ends.
OFFSETS_S = (0.0, 0.0, 0.05, 0.3, 1.0, 1.5, 3.0)


async def run_seed(seed: int) -> World:
    world = _create_world(seed)
    v2 = v2_clients.plan_clients(world, seed)
    await world.grow_old(seed)
    await create_cluster(world)
    await world.write(3)
    async with v2 or nullcontext():
        await _hit_v3_clients(world, seed)
        if v2:
            await _interrupt_cluster(world)
    await finish(world)
    return world


async def _hit_v3_clients(world: World, seed: int) -> None:
    async with holding_leases(world, seed) as holders:
        contenders = Contenders(world, holders, seed)
        writers = Writers(world, seed)
        lost_leases = []
        for _ in range(world.random.choice((1, 1, 2))):
            lost_leases += await _hit(world, holders)
        # All rules are reported, because one defect would otherwise hide the others.
        of_locks, of_writes = await asyncio.gather(contenders.finish(), writers.finish())
        if violations := [*of_locks, *of_writes, *lost_leases]:
            fail("; ".join(violations))


async def _interrupt_cluster(world: World) -> None:
    """A majority of the voters, or all of them, have the same fault at once."""
    chance = world.random
    voters = await list_voters(world)
    fault = chance.choice((faults.kill, faults.power_cut, faults.pause, faults.stalled_disk))
    victims = chance.sample(voters, chance.choice((len(voters) // 2 + 1, len(voters))))
    world.note(f"fault: {fault.__name__.replace('_', ' ')} of a majority", victims)
    async with AsyncExitStack() as stack:
        for node in victims:
            await stack.enter_async_context(fault(world, node))
        await asyncio.sleep(chance.choice(DURATIONS_S))
    await world.expect_service(world.nodes, "after the outage")
    await asyncio.sleep(LATE_S)


def _create_world(seed: int) -> World:
    chance = random.Random(f"shape {seed}")
    has_standby = chance.random() < 0.3
    has_defaults = chance.random() < 0.5
    mode = Mode.JOIN if has_standby else chance.choice([*Mode])
    world = World(seed, mode, chance.choice((1, 3, 3, 3, 3, 5, 5)))
    if has_standby:
        world.add_node()
        world.configure()
    for node in world.nodes:
        node.flags["snapshot_count"] = "" if has_defaults else "50"
        if has_defaults:
            node.flags["heartbeat_interval"] = ""
    world.note("cluster", mode, world.size, world.nodes, "with default timeouts" * has_defaults)
    return world


async def _hit(world: World, holders: Holders) -> list[str]:
    """Inject one combination of faults, wait for the recovery, and return the lost leases."""
    chance = world.random
    kinds = [_stall] * 3 + [_stall_at_vote, _stall_at_vote, _cut_follower, _cut_minority, _outage]
    kinds += [_flap_followers] * 2
    kind = chance.choice(kinds if world.size > 1 else [_stall, _stall, _stall, _outage])
    pinned = {one: await holders.hold([one], ttl_s=TTL_S) for one in world.nodes if kind is _stall}
    await asyncio.sleep(chance.uniform(1, 4))
    voters = await list_voters(world)
    async with AsyncExitStack() as stack:
        victims = await kind(world, stack, voters)
        if kind is not _stall and chance.random() < 0.3:
            victims += await _stall(world, stack, voters)
        await asyncio.sleep(chance.choice(DURATIONS_S))
        healthy = [node for node in voters if node not in victims]
        if 2 * len(healthy) > len(voters):
            node = chance.choice(healthy)
            await world.retry(lambda: world.ledger.write(node), f"write at the healthy {node}")
    world.note("the faults end")
    await world.expect_service(world.nodes, "after the faults")
    await asyncio.sleep(LATE_S)
    for holder in pinned.values():
        holder.abandon()
    if lost := [node for node, holder in pinned.items() if holder.has_ended]:
        return [f"stalled disks have ended the leases that were renewed at {lost}"]
    if lost := [node for node, holder in pinned.items() if holder.has_given_up]:
        return [f"Go's client would have given up the leases that were renewed at {lost}"]
    return []


async def list_voters(world: World) -> list[Node]:
    """Return the leader, and then the other voters in a random order."""

    async def attempt() -> list[Node] | None:
        statuses = {node: await node.call("maintenance/status") for node in world.nodes}
        voters = [node for node, one in statuses.items() if one and not one.get("isLearner")]
        for node in voters:
            if statuses[node].get("leader") == statuses[node]["header"]["member_id"]:
                voters.remove(node)
                return [node, *world.random.sample(voters, len(voters))]
        return None

    return await world.retry(attempt, "find the leader")


# ---- Each of these enters its faults into `stack`, and returns the members that they affect.


async def _stall(world: World, stack: AsyncExitStack, _voters: list[Node]) -> list[Node]:
    """Any subset of the disks stalls, in any order, and recovers in any order."""
    chance = world.random
    victims = chance.sample(world.nodes, chance.randint(1, len(world.nodes)))
    for node in chance.sample(victims, len(victims)):
        stack.callback(node.disk.repair)
        stack.callback(world.log, "the stall ends", node)
        stack.push_async_callback(asyncio.sleep, chance.choice(OFFSETS_S) / 2)
    for node in victims:
        world.note("fault: stalled disk", node)
        node.disk.is_stalled = True
        await asyncio.sleep(chance.choice(OFFSETS_S))
    return victims


async def _stall_at_vote(world: World, stack: AsyncExitStack, voters: list[Node]) -> list[Node]:
    """A follower's disk stalls just as an election begins, so its vote is its next write."""
    leader, victim, other = voters[:3]
    successor = world.random.choice((other, other, victim))
    member_id = (await successor.call("maintenance/status"))["header"]["member_id"]
    world.note("fault: stalled vote", victim)
    await stack.enter_async_context(faults.stalled_disk(world, victim))
    if world.random.random() < 0.3:
        world.note("fault: kill", leader)
        async with faults.kill(world, leader):
            await asyncio.sleep(3.0)
    else:
        world.note("leadership transfer", leader, successor)
        await leader.call("maintenance/transfer-leadership", targetID=member_id)
    return [victim]


async def _cut_follower(world: World, stack: AsyncExitStack, voters: list[Node]) -> list[Node]:
    follower = world.random.choice([node for node in world.nodes if node is not voters[0]])
    world.note("fault: cut link to the leader", follower, voters[0])
    await stack.enter_async_context(faults.split([follower], voters[:1]))
    # If the leader is replaced, the follower may win, and the old leader is then the one cut off.
    return [follower, voters[0]] if world.size > 3 else [follower]


async def _flap_followers(world: World, stack: AsyncExitStack, voters: list[Node]) -> list[Node]:
    """One follower after another loses its link to the leader, so its proposals arrive late."""

    async def flap() -> None:
        while not is_over.is_set():
            async with faults.split([world.random.choice(voters[1:])], voters[:1]):
                await asyncio.sleep(world.random.uniform(0.5, 2.0))
            await asyncio.sleep(0.3)

    world.note("fault: flapping links to the leader", voters[0])
    is_over = asyncio.Event()
    stack.push_async_callback(asyncio.wait, [world.spawn(flap())])
    stack.callback(is_over.set)
    return [*voters]


async def _cut_minority(world: World, stack: AsyncExitStack, voters: list[Node]) -> list[Node]:
    minority = voters[: len(voters) // 2]
    minority += [one for one in world.nodes if one not in voters and world.random.random() < 0.5]
    world.note("fault: leader cut off with a minority", minority)
    others = [node for node in world.nodes if node not in minority]
    await stack.enter_async_context(faults.split(minority, others))
    return minority


async def _outage(world: World, stack: AsyncExitStack, voters: list[Node]) -> list[Node]:
    node = world.random.choice((voters[0], *world.nodes))
    fault = world.random.choice((faults.kill, faults.stop, faults.pause))
    world.note(f"fault: {fault.__name__}", node)
    await stack.enter_async_context(fault(world, node))
    return [node]
