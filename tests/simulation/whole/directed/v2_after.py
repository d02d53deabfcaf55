"""A read with `after` at a member that is left behind, or that installs a snapshot."""

import asyncio

from etcdpy.base.error_texts import KEY_NOT_FOUND
from etcdpy.server.member import left_behind
from tests.simulation.whole import faults, product
from tests.simulation.whole.directed.v2 import _start
from tests.simulation.whole.stalls import list_voters
from tests.simulation.whole.v2_clients import put
from tests.simulation.whole.v2_followers import WAIT_S, raw
from tests.simulation.whole.violation import fail
from tests.simulation.whole.world import World


async def a_wait_fails_at_a_member_that_is_left_behind(seed: int) -> World:
    world = await _start(seed)
    leader, node, _ = await list_voters(world)
    index = await put(world, "/k", value="old")
    waiting = world.spawn(raw(node, "GET", f"/k?after={index}", timeout_s=WAIT_S / 2))
    await asyncio.sleep(0.1)
    async with faults.split([leader], [node]):
        await raw(leader, "PUT", "/k", "new")
        late = (raw(node, "GET", f"/k?after={n}", timeout_s=WAIT_S / 2) for n in (0, index))
        for response in await asyncio.gather(waiting, *late):
            if response is None or response.error_code != 300:
                fail(f"a member that is left behind responds with {response}")
    await world.expect_service(world.nodes, "after the split")
    await asyncio.sleep(left_behind.INTERVAL_S)  # reads are sent away until the monitor's next tick
    response = await raw(node, "GET", f"/k?after={index}")
    if response is None or response.body != "new":
        fail(f"a member that has caught up responds with {response}")
    return world


async def _install_snapshot(seed: int) -> World:
    """The member is cut off too briefly to send its waiting clients away."""
    world = await _start(seed, snapshot_count="10")
    leader, node, _ = await list_voters(world)
    for key in ("/quiet", "/changed", "/gone/a", "/list/a"):
        index = await put(world, key, value="old")
    wanted = {"/changed": "new", "/gone/": KEY_NOT_FOUND, "/list/": "a=old\nb=new\n"}
    quiet, *waits = (
        world.spawn(raw(node, "GET", f"{path}?after={index}", timeout_s=WAIT_S / 2))
        for path in ("/quiet", *wanted)
    )
    await asyncio.sleep(0.1)
    async with faults.split([leader], [node]):
        for _ in range(300):  # the link keeps the first 256 appends, and delivers them later
            await raw(leader, "PUT", "/busy", "x")
        await raw(leader, "PUT", "/changed", "new")
        await raw(leader, "PUT", "/list/b", "new")
        await raw(leader, "DELETE", "/gone?recursive=true")
        for _ in range(50):
            await raw(leader, "PUT", "/busy", "x")
    responses = await asyncio.gather(*waits)
    if not any("finished applying incoming snapshot" in line for line in node.process.output):
        fail("the member has installed no snapshot")
    outcomes = [response and (response.error_code or response.body) for response in responses]
    if outcomes != [*wanted.values()]:
        fail(f"waits get {responses} from a member that installs a snapshot")
    await asyncio.sleep(1.0)
    await put(world, "/quiet", value="new")
    if (response := await quiet) is None or response.body != "new":
        fail(f"a quiet wait ends with {response}")
    return world


async def a_snapshot_ends_the_waits_whose_changes_are_in_its_history(seed: int) -> World:
    return await _install_snapshot(seed)


async def a_snapshot_ends_the_waits_whose_changes_have_left_its_history(seed: int) -> World:
    product.shorten_history(5)
    return await _install_snapshot(seed)
