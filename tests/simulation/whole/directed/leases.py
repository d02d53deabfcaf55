"""A stall ends no lease whose holder keeps renewing, and a dead holder's lease still ends."""

import asyncio
from contextlib import AsyncExitStack

from etcdpy.http.grpc.client import Client
from etcdpy.pb import rpc_pb2 as rpc
from tests.simulation.whole import faults, product
from tests.simulation.whole.holders import LATE_S, TTL_S, Holder, Holders, call
from tests.simulation.whole.node import Node
from tests.simulation.whole.scenarios import check_health, create_cluster
from tests.simulation.whole.system.kernel import KERNEL
from tests.simulation.whole.violation import fail
from tests.simulation.whole.world import Mode, World

STALL_S = 25.0


async def _start(seed: int, size: int) -> tuple[World, Node]:
    """Return a cluster with the default timeouts, and its leader."""
    world = World(seed, Mode.PLAIN, size)
    for node in world.nodes:
        node.flags |= {"heartbeat_interval": "", "snapshot_count": ""}
    await create_cluster(world)
    for node in world.nodes:
        status = await node.call("maintenance/status")
        if status["leader"] == status["header"]["member_id"]:
            return world, node
    return fail("there is no leader")


def _expect_responses(holders: list[Holder]) -> None:
    if lost := [one for one in holders if one.has_given_up]:
        fail(f"Go's client would have given up {lost}")


async def _survive(world: World, fault, victims: list[Node], *, is_answered: bool = True) -> World:
    """Each member has two holders, which know no other endpoint."""
    holders = Holders(world)
    living = [await holders.hold([node]) for node in world.nodes * 2]
    dead = await holders.grant()
    world.spawn(world.keep_writing())
    async with AsyncExitStack() as stack:
        for node in victims:
            await stack.enter_async_context(fault(world, node))
        await asyncio.sleep(STALL_S)
    await world.expect_service(world.nodes, "after the stall")
    await holders.expect_end(dead, KERNEL.now + TTL_S + LATE_S)
    await asyncio.sleep(TTL_S)
    holders.expect_alive(living)
    if is_answered:
        _expect_responses(living)
    await check_health(world)
    return world


async def the_only_disk_hangs(seed: int) -> World:
    world, leader = await _start(seed, 1)
    return await _survive(world, faults.stalled_disk, [leader])


async def the_disk_of_the_leader_hangs(seed: int) -> World:
    world, leader = await _start(seed, 3)
    return await _survive(world, faults.stalled_disk, [leader])


async def all_disks_hang(seed: int) -> World:
    world, _ = await _start(seed, 3)
    return await _survive(world, faults.stalled_disk, world.nodes)


async def all_members_are_paused(seed: int) -> World:
    world, _ = await _start(seed, 3)
    return await _survive(world, faults.pause, world.nodes, is_answered=False)


async def a_deposed_leader_with_a_hung_disk_renews_nothing(seed: int) -> World:
    world, leader = await _start(seed, 3)
    holder = await Holders(world).hold([leader])
    async with faults.stalled_disk(world, leader):
        await world.ledger.write(leader)
        async with faults.partition(world, leader):
            cut_s = KERNEL.now
            await asyncio.sleep(3 * TTL_S)
            if holder.renewed_s > cut_s or holder.ended_s > KERNEL.now:
                fail(f"{holder} was kept alive by a leader without a quorum")
    return world


async def _fill(client: Client, key_count: int, lease_id: int = 0) -> None:
    for first in range(0, key_count, 100):
        puts = [{"key": b"big/%d" % n, "lease": lease_id} for n in range(first, first + 100)]
        request = rpc.TxnRequest(success=[{"request_put": put} for put in puts])
        if not await call(client, "KV/Txn", request):
            fail("cannot write")


async def renewals_pass_a_large_delete_and_a_large_revocation(seed: int) -> World:
    product.slow_down_long_commands(slice_keys=5, slice_s=0.02)
    world, leader = await _start(seed, 3)
    holders = Holders(world)
    client = Client(leader.client_url)
    living = [await holders.hold([node]) for node in world.nodes]
    await call(client, "Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=1000, TTL=1000))
    for method, request in {
        "KV/DeleteRange": rpc.DeleteRangeRequest(key=b"big/", range_end=b"big0"),
        "Lease/LeaseRevoke": rpc.LeaseRevokeRequest(ID=1000),
    }.items():
        await _fill(client, 1500, 1000)
        began_s = KERNEL.now
        await call(client, method, request, 30.0)
        await check_health(world)
        if KERNEL.now - began_s < TTL_S:
            fail(f"{method} was too quick for this scenario")
    holders.expect_alive(living)
    _expect_responses(living)
    return world


async def a_renewal_fails_once_a_follower_has_acknowledged_the_revocation(seed: int) -> World:
    """The leader is still busy with an earlier entry, so it has not applied the revocation."""
    product.slow_down_long_commands(slice_keys=5, slice_s=0.0)
    world, leader = await _start(seed, 3)
    follower = next(node for node in world.nodes if node is not leader)
    holder = await Holders(world).grant(100)
    client = Client(follower.client_url)
    await _fill(client, 1000)
    product.slow_down_long_commands(slice_s=0.02, machine=leader.machine)
    await call(client, "KV/DeleteRange", rpc.DeleteRangeRequest(key=b"big/", range_end=b"big0"))
    holder.renewed_s = -float(holder.ttl_s)  # a revocation may end it at any time
    if not await call(client, "Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=holder.id)):
        fail("cannot revoke")
    holder.note_end()
    await asyncio.gather(*(holder.renew_once(node) for node in world.nodes))
    return world


async def a_lock_ends_on_time_behind_a_crowd_of_leases(seed: int) -> World:
    """Each revocation takes 1 ms, so these leases keep the member as busy as 100,000 real ones."""
    world, leader = await _start(seed, 1)
    holders = Holders(world)
    client = Client(leader.client_url)
    same_ttl = await holders.grant(2 * TTL_S)
    for _ in range(12):
        grant = rpc.LeaseGrantRequest(TTL=2 * TTL_S)
        await asyncio.gather(*(call(client, "Lease/LeaseGrant", grant) for _ in range(500)))
    product.slow_down_long_commands(slice_s=0.001)
    await asyncio.sleep(0.5)
    await same_ttl.renew_once(leader)
    await asyncio.sleep(TTL_S)
    for lock in (same_ttl, await holders.grant()):
        await holders.expect_end(lock, lock.renewed_s + lock.ttl_s + 2.0)
    await asyncio.sleep(8.0)
    if (await call(client, "Lease/LeaseLeases", rpc.LeaseLeasesRequest())).leases:
        fail("the crowd has not expired")
    return world
