"""The renewal of an expired lease does not hold up the others on the stream of a gRPC proxy."""

import asyncio
from contextlib import AsyncExitStack

from etcdpy.http.grpc.client import Client
from etcdpy.pb import rpc_pb2 as rpc
from tests.simulation.whole import faults
from tests.simulation.whole.directed.leases import STALL_S, _expect_responses
from tests.simulation.whole.directed.stalls import _start_ordered
from tests.simulation.whole.holders import LATE_S, TTL_S, Holders, call
from tests.simulation.whole.node import Node
from tests.simulation.whole.system.kernel import KERNEL
from tests.simulation.whole.violation import fail
from tests.simulation.whole.world import World


async def _renew_late(world: World, member: Node) -> World:
    proxy = Node("proxy", world.new_address(), {})
    address = proxy.client_url.removeprefix("http://")
    flags = f"--endpoints={member.client_url}", f"--listen-addr={address}"
    world.spawn(proxy.run("grpc-proxy", "start", *flags))
    await asyncio.sleep(1.0)
    holders = Holders(world)
    living = [await holders.hold([proxy]) for _ in range(3)]
    late = await holders.grant()
    async with AsyncExitStack() as stack:
        for node in world.nodes:
            await stack.enter_async_context(faults.stalled_disk(world, node))
        await asyncio.sleep(TTL_S + 1.0)
        request = rpc.LeaseKeepAliveRequest(ID=late.id)
        response = await call(Client(proxy.client_url), "Lease/LeaseKeepAlive", request, STALL_S)
        await asyncio.sleep(STALL_S - TTL_S)
        _expect_responses(living)
    if response is None or response.TTL:
        fail(f"the renewal of an expired lease got {response}")
    await world.expect_service(world.nodes, "after the stall")
    await holders.expect_end(late, KERNEL.now + TTL_S + LATE_S)
    holders.expect_alive(living)
    return world


async def an_expired_lease_is_renewed_at_a_stalled_leader(seed: int) -> World:
    world, nodes = await _start_ordered(seed, 3)
    return await _renew_late(world, nodes[0])


async def an_expired_lease_is_renewed_at_a_stalled_follower(seed: int) -> World:
    world, nodes = await _start_ordered(seed, 3)
    return await _renew_late(world, nodes[1])
