"""Disks that stall unevenly end no lease, keep no replaceable leader, and repeat no write."""

import asyncio
from contextlib import AsyncExitStack
from itertools import product

from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.client import Client
from etcdpy.pb import rpc_pb2 as rpc
from tests.simulation.whole import faults
from tests.simulation.whole.directed.leases import STALL_S, _expect_responses, _start
from tests.simulation.whole.holders import LATE_S, TTL_S, Holders, call
from tests.simulation.whole.node import Node, wait_until
from tests.simulation.whole.scenarios import check_health, create_cluster
from tests.simulation.whole.system.kernel import KERNEL
from tests.simulation.whole.system.sockets import LINKS
from tests.simulation.whole.violation import fail
from tests.simulation.whole.world import Mode, World


async def _start_ordered(seed: int, size: int) -> tuple[World, list[Node]]:
    """Return a cluster with the default timeouts, and its members with the leader first."""
    world, leader = await _start(seed, size)
    return world, [leader, *(node for node in world.nodes if node is not leader)]


async def _survive(world: World, *stalls: tuple[float, float, list[Node]]) -> World:
    """Each member has a holder that knows no other. A stall is (start, end, members)."""
    holders = Holders(world)
    nodes = world.nodes
    living = [await holders.hold([node]) for node in nodes]
    dead = await holders.grant()

    async def stall(start_s: float, end_s: float, victims: list[Node]) -> None:
        await asyncio.sleep(start_s)
        async with AsyncExitStack() as stack:
            for node in victims:
                await stack.enter_async_context(faults.stalled_disk(world, node))
            world.spawn(world.ledger.write(nodes[0]))
            await asyncio.sleep(end_s - start_s)

    await asyncio.gather(*(stall(*one) for one in stalls))
    await world.expect_service(nodes, "after the stall")
    await holders.expect_end(dead, KERNEL.now + TTL_S + LATE_S)
    holders.expect_alive(living)
    _expect_responses(living)
    return world


async def the_leader_and_one_follower_stall(seed: int) -> World:
    world, nodes = await _start_ordered(seed, 3)
    return await _survive(world, (0, STALL_S, nodes[:2]))


async def the_only_voter_stalls_beside_a_standby(seed: int) -> World:
    world = World(seed, Mode.JOIN, 1)
    world.add_node()
    world.configure()
    for node in world.nodes:
        node.flags["heartbeat_interval"] = ""
    await create_cluster(world)
    return await _survive(world, (0, STALL_S, world.founders))


async def both_followers_stall(seed: int) -> World:
    world, nodes = await _start_ordered(seed, 3)
    return await _survive(world, (0, STALL_S, nodes[1:]))


async def one_follower_stalls_while_the_other_is_down(seed: int) -> World:
    world, nodes = await _start_ordered(seed, 3)
    await nodes[2].stop()
    holders = Holders(world)
    living = [await holders.hold([node]) for node in nodes[:2]]
    async with faults.stalled_disk(world, nodes[1]):
        world.spawn(world.ledger.write(nodes[0]))
        await asyncio.sleep(STALL_S)
    _expect_responses(living)
    return world


async def all_stall_and_the_leader_first(seed: int) -> World:
    world, nodes = await _start_ordered(seed, 3)
    return await _survive(world, (0, STALL_S, nodes[:1]), (1, STALL_S, nodes[1:]))


async def the_leader_recovers_before_three_of_its_followers(seed: int) -> World:
    """The healthy follower must not have raised its term, which would depose the leader."""
    world, nodes = await _start_ordered(seed, 5)
    return await _survive(world, (0, 15, nodes[:1]), (1, 15 + STALL_S, nodes[1:4]))


async def a_healthy_majority_replaces_a_leader_that_needs_stalled_voters(seed: int) -> World:
    world, (leader, *followers) = await _start_ordered(seed, 5)
    await Holders(world).hold([leader])
    ends = leader.machine.ip, followers[2].machine.ip
    for node in followers[:2]:
        node.disk.is_stalled = True
    LINKS[ends].is_cut = LINKS[ends[::-1]].is_cut = True
    world.spawn(world.ledger.write(leader))
    await asyncio.sleep(20.0)
    client = Client(followers[3].client_url)
    if not await call(client, "KV/Put", rpc.PutRequest(key=b"key")):
        fail("the healthy majority does not serve")
    return world


async def a_stalled_leader_in_a_minority_attracts_no_renewals(seed: int) -> World:
    world, (leader, follower, *others) = await _start_ordered(seed, 5)
    holder = await Holders(world).grant(100)
    leader.disk.is_stalled = True
    world.spawn(world.ledger.write(leader))
    await asyncio.sleep(1.0)
    for near, far in product((leader, follower), others):
        ends = near.machine.ip, far.machine.ip
        LINKS[ends].is_cut = LINKS[ends[::-1]].is_cut = True
    await asyncio.sleep(12.0)
    request = rpc.LeaseKeepAliveRequest(ID=holder.id).SerializeToString()
    sent_s = KERNEL.now
    path = "/etcdserverpb.Lease/LeaseKeepAlive"
    await Client(follower.client_url).call(path, request, metadata=[(b"hasleader", b"true")])
    if KERNEL.now - sent_s > 1.0:
        fail("the renewal was not sent away at once")
    return world


async def a_put_is_applied_once_while_a_follower_stores_a_vote(seed: int) -> World:
    """Go's client repeats a write after DeadlineExceeded, while its own deadline has not passed."""
    world, (leader, successor, voter) = await _start_ordered(seed, 3)
    status = await successor.call("maintenance/status")
    holder = await Holders(world).hold([voter])
    await asyncio.sleep(1.0)  # the write that stalls must be the vote, not an earlier one
    voter.disk.is_stalled = True
    await leader.call("maintenance/transfer-leadership", targetID=status["header"]["member_id"])
    asyncio.get_running_loop().call_later(STALL_S, voter.disk.repair)
    client = Client(voter.client_url)
    put = rpc.PutRequest(key=b"once").SerializeToString()
    code = Code.DEADLINE_EXCEEDED
    while code == Code.DEADLINE_EXCEEDED:
        code = (await client.call("/etcdserverpb.KV/Put", put, timeout_s=60.0)).status.code
    await wait_until(lambda: voter.disk.is_sound, STALL_S)
    await check_health(world)
    found = await call(client, "KV/Range", rpc.RangeRequest(key=b"once"))
    if [one.version for one in found.kvs] != [1]:
        fail(f"one Put has left {found.kvs}")
    _expect_responses([holder])
    return world
