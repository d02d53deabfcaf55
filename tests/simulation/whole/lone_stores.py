"""Seeds in which machines have each run alone, and then get flags that list them all.

Each of two or three stores is empty, has keys, was restored, forced or shrunk, or is a copy of
another. The flags are `--join`, or `--initial-cluster` with either state. The members start
together or apart, sometimes in a partition, and sometimes clients write as early as they can.

The rules are:

1. Of members that can reach each other when they start, at most one accepts a write.
2. Of members that meet later, at most one accepts writes after `MEETING_S`.
3. If only one store has keys, it serves. No other does, even if it boots first after a power cut.
4. Each member that does not serve says which store has keys.
5. Once a person has emptied all stores but one, they all serve that store's keys.
"""

import asyncio
import random
from base64 import b64encode
from itertools import permutations
from typing import NamedTuple

from tests.simulation.whole import operator, scenarios
from tests.simulation.whole.ledger import markers_on
from tests.simulation.whole.node import Node
from tests.simulation.whole.system.sockets import LINKS
from tests.simulation.whole.violation import fail
from tests.simulation.whole.world import Mode, World, initial_cluster

PASTS = ("empty", "keys", "restored", "forced", "shrunk", "copy")
LISTINGS = ("new", "existing", "join")
#: A pause between two rounds, and the timeouts of a round before and after it.
MEETING_S = 7.0
#: Longer than an empty store waits for a silent address.
APART_S = 8.0
#: With these, all machines have the same cluster ID and member ID, as with the shipped settings.
_SHIPPED = {
    "name": "single",
    "initial_advertise_peer_urls": "http://127.0.0.1:2380",
    "initial_cluster": "single=http://127.0.0.1:2380",
}
_PUT = {"key": b64encode(b"key").decode(), "value": b64encode(b"~W000000~").decode()}


class Plan(NamedTuple):
    pasts: tuple[str, ...]  # in the order of the starts
    listing: str
    gap_s: float = 0.0  # between two starts
    has_equal_ids: bool = False
    is_partitioned: bool = False
    has_eager_clients: bool = False


async def run_seed(seed: int) -> World:
    chance = random.Random(f"lone stores {seed}")
    plan = Plan(
        tuple(chance.choices(PASTS, (6, 3, 1, 1, 1, 1), k=chance.choice((2, 2, 3)))),
        chance.choice(LISTINGS),
        gap_s=chance.choice((0.0, 0.0, chance.random(), APART_S)),
        has_equal_ids=chance.random() < 0.5,
        is_partitioned=chance.random() < 0.25,
        has_eager_clients=chance.random() < 0.6,
    )
    return await run_plan(seed, plan)


async def run_plan(seed: int, plan: Plan) -> World:
    world = await prepare(seed, plan)
    await _start(world, plan)
    holders = [node for node in world.nodes if markers_on(node)]
    await _check_outcome(world, holders)
    if len(holders) == 1:
        await _boot_empty_stores_first(world, holders[0])
    await _apply_remedy(world, plan, world.random.choice(holders or world.nodes))
    return world


async def prepare(seed: int, plan: Plan) -> World:
    """Return stopped machines that have their pasts, and flags that list them all."""
    world = World(seed, Mode.JOIN if plan.listing == "join" else Mode.PLAIN, len(plan.pasts))
    world.note("lone stores", plan)
    for node, past in zip([*world.nodes], plan.pasts, strict=True):
        final_flags = node.flags
        node.flags = final_flags | {"join": "", "cluster_size": "", "join_token_file": ""}
        node.flags["initial_cluster"] = initial_cluster([node])
        if plan.has_equal_ids and past != "shrunk":
            node.flags |= _SHIPPED
        await _live_through(world, node, past)
        node.flags = final_flags
        if plan.listing != "join":
            node.flags["initial_cluster_state"] = plan.listing
    return world


async def write(node: Node) -> bool:
    return await node.call("kv/put", **_PUT) is not None


async def _live_through(world: World, node: Node, past: str) -> None:
    world.note(f"past: {past}", node)
    if past == "copy" and node is not world.nodes[0]:
        world.move_disk(world.nodes[0], node)
        return
    node.start()
    await world.expect_service([node], "alone")
    if past != "empty":
        await world.retry(lambda: write(node), "write alone")
    if past == "restored":
        await world.restore(node, await world.back_up(node), [node])
    elif past == "forced":
        await node.stop()
        node.start(force_new_cluster="true")
        await world.expect_service([node], "when forced")
    elif past == "shrunk":
        added = await node.call(
            "cluster/member/add", peerURLs=["http://10.0.9.9:1"], isLearner=True
        )
        await node.call("cluster/member/remove", ID=added["member"]["ID"])
    await node.stop()


async def _start(world: World, plan: Plan) -> None:
    writers: set[Node] = set()

    async def keep_writing(node: Node) -> None:
        while True:
            if await write(node):
                writers.add(node)
            await asyncio.sleep(0.5 if node in writers else 0.05)

    _set_partition(world, is_cut=plan.is_partitioned)
    clients = [world.spawn(keep_writing(node)) for node in world.nodes if plan.has_eager_clients]
    for node in world.nodes:
        node.start()
        await asyncio.sleep(plan.gap_s)
    await asyncio.sleep(APART_S)
    if plan.is_partitioned:
        _set_partition(world, is_cut=False)
        await asyncio.sleep(MEETING_S)
    elif len(writers) > 1:
        fail(f"{sorted(map(str, writers))} have each accepted a write")
    for client in clients:
        client.cancel()
    had_one_store_with_keys = sum(past != "empty" for past in plan.pasts) == 1
    is_together = plan.gap_s < APART_S and not plan.is_partitioned
    if had_one_store_with_keys and is_together:
        for node, past in zip(world.nodes, plan.pasts, strict=True):
            if past == "empty" and node in writers:
                fail(f"{node} was empty, and has taken over by starting a moment sooner")


def _set_partition(world: World, *, is_cut: bool) -> None:
    for one, other in permutations(world.nodes, 2):
        LINKS[one.machine.ip, other.machine.ip].is_cut = is_cut


async def _check_outcome(world: World, holders: list[Node]) -> None:
    serving = [node for node in world.nodes if await world.ledger.read(node) is not None]
    expected = holders if len(holders) == 1 else []
    if serving != expected:
        fail(f"{serving} serve, although the stores with keys are {holders}")
    for node in world.nodes:
        if node in serving:
            continue
        if node in holders:
            finding = "both have had data"
        elif holders:
            finding = "only that cluster has had data"
        else:
            finding = "neither has had data"
        if finding not in (reason := await node.complaints()):
            fail(f"{node} does not say '{finding}': {reason}")


async def _boot_empty_stores_first(world: World, holder: Node) -> None:
    for node in world.nodes:
        node.cut_power()
    empty = [node for node in world.nodes if node is not holder]
    for node in empty:
        node.start()
        await asyncio.sleep(APART_S)
        if await write(node):
            fail(f"{node} has taken over while {holder} was down")
    holder.start()
    await world.expect_service([holder], "beside empty stores")


async def _apply_remedy(world: World, plan: Plan, kept: Node) -> None:
    had_keys = bool(markers_on(kept))
    others = [node for node in world.nodes if node is not kept]
    for node in others:
        world.wipe(node)
    await kept.stop()
    kept.start()
    await world.expect_service([kept], "once it is the only store")
    if plan.listing != "join":  # otherwise the member registers its new address by itself
        (own,) = await world.list_members(kept)
        await kept.call("cluster/member/update", ID=own["ID"], peerURLs=[kept.peer_url])
    for node in others:
        if plan.listing != "join":
            await operator.add(world, node, kept)
        node.start()
    await world.expect_service(world.nodes, "after the remedy")
    for node in world.nodes:
        found = await node.call("kv/range", key=_PUT["key"])
        if bool(found and found.get("kvs")) != had_keys:
            fail(f"{node} does not serve the keys of {kept}")
    await scenarios.check_health(world)
