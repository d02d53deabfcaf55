"""The check reports writes that keep failing or coming late, whatever the cause."""

import asyncio

from tests.simulation.whole.directed.slow_disks import _slow_down
from tests.simulation.whole.node import Node
from tests.simulation.whole.scenarios import create_cluster
from tests.simulation.whole.status_check import expect_check, run_check
from tests.simulation.whole.violation import fail
from tests.simulation.whole.world import Mode, World

V2 = ("/v2/keys/key?value=1", None, 2.0, "PUT")
V3 = ("/v3/kv/put", {"key": "a2V5"}, 2.0)


async def _order(world: World) -> list[Node]:
    """Create the cluster, and return its members with the leader first."""
    await create_cluster(world)
    await expect_check(world)
    stats = {node: (await node.request("/v2/stats/self"))[1] for node in world.nodes}
    return sorted(world.nodes, key=lambda node: "StateLeader" not in stats[node])


async def _expect_now(world: World, text: str = "") -> None:
    found = await run_check(world, ())
    if not (text in found if text else found == "ok"):
        fail(f"the check does not say '{text or 'ok'}', but '{found}'")


async def _outwait_stall(world: World) -> None:
    """Such disks sometimes count as stalled for a few seconds, which the check names first."""
    for _ in range(10):
        if not (await run_check(world, ())).startswith(("critical quorum", "warning member")):
            return
        await asyncio.sleep(1)


async def _write_slowly(seed: int, size: int, sync_s: float, put: tuple, pauses_s: list) -> World:
    world = World(seed, Mode.JOIN, size)
    node = (await _order(world))[-1]
    _slow_down(world.nodes, sync_s)
    for pause_s in pauses_s:
        if (await node.request(*put))[0] in (200, 201):
            fail("a write succeeds")
        await asyncio.sleep(pause_s)
    await _outwait_stall(world)
    await _expect_now(world, "warning overload: writes through")
    for one in world.nodes:
        del one.disk.wait_for_sync
    await asyncio.sleep(15)
    await node.request(*put)
    await expect_check(world)
    return world


async def syncs_of_four_seconds_fail_v2_writes(seed: int) -> World:
    return await _write_slowly(seed, 3, 4.0, V2, [1] * 25)


async def a_rare_v3_writer_gives_up_before_the_member(seed: int) -> World:
    return await _write_slowly(seed, 3, 2.5, V3, [200, 100])


async def a_single_member_is_slow_for_a_rare_v2_writer(seed: int) -> World:
    return await _write_slowly(seed, 1, 2.5, V2, [200, 200, 600])


async def mistakes_an_election_and_a_past_outage_are_no_problem(seed: int) -> World:
    world = World(seed, Mode.JOIN, 3)
    leader, other, node = await _order(world)
    for stopped, count in (([leader], 3), ([leader, other], 30)):
        for one in stopped:
            one.kill()
        for _ in range(count):
            await asyncio.gather(node.request(*V2), asyncio.sleep(3))
        await asyncio.sleep(8)
        for one in stopped:
            one.start()
        await expect_check(world)
    for _ in range(8):
        await node.request("/v2/keys/none?prevValue=1&value=", None, 2.0, "PUT")
        await node.request("/v3/kv/put", {"key": "a2V5", "lease": 1})
        await node.request("/v3/kv/put", {"key": "a2V5"}, 0.002)
        await asyncio.sleep(10)
        await _expect_now(world)
    return world


async def a_rare_fast_write_does_not_hide_the_failing_ones(seed: int) -> World:
    world = World(seed, Mode.JOIN, 1)
    (node,) = await _order(world)
    for _ in range(4):
        _slow_down([node], 2.5)
        for _ in range(6):
            await asyncio.gather(node.request(*V2), asyncio.sleep(4))
        del node.disk.wait_for_sync
        await asyncio.sleep(5)
        await asyncio.gather(node.request(*V2), asyncio.sleep(1))
    await _expect_now(world, "warning overload: writes through")
    await expect_check(world)
    return world
