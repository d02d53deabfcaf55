"""Large writes and snapshots on a narrow link that all peers share."""

import asyncio
from base64 import b64encode
from itertools import permutations

from tests.simulation.whole import faults
from tests.simulation.whole.node import Node
from tests.simulation.whole.scenarios import create_cluster
from tests.simulation.whole.system.kernel import KERNEL
from tests.simulation.whole.system.sockets import LINKS, Link
from tests.simulation.whole.violation import fail
from tests.simulation.whole.world import Mode, World

MBIT = 125_000  # in bytes per second
VALUE_BYTES = 500_000
WRITERS = 8
#: How long a small call may take. One value needs 0.2 s on a link of 20 Mbit/s.
SMALL_CALL_S = 0.15
#: What the link may carry, in proportion to one copy of each value for each follower.
OVERHEAD = 1.1


async def small_calls_pass_large_writes(seed: int) -> World:
    world, leader, followers = await _create(seed)
    link = _narrow(world, 20 * MBIT)
    term = await _term_of(leader)
    lease = (await leader.call("lease/grant", TTL=60))["ID"]
    writes = world.spawn(_write_values(leader, 3))
    await _expect_small_calls(writes, leader, followers, lease)
    await _expect_term(world, term)
    _expect_copies(link, 2 * 3 * WRITERS)
    return world


async def small_calls_pass_forwarded_writes(seed: int) -> World:
    world, leader, followers = await _create(seed)
    _narrow(world, 20 * MBIT)
    term = await _term_of(leader)
    lease = (await leader.call("lease/grant", TTL=60))["ID"]
    writes = world.spawn(_write_values(followers[0], 2))
    await _expect_small_calls(writes, leader, followers, lease)
    await _expect_term(world, term)
    return world


async def a_follower_behind_nat_keeps_its_leader(seed: int) -> World:
    world, leader, (hidden, other) = await _create(seed)
    await other.stop()
    await hidden.stop()
    LINKS[leader.machine.ip, hidden.machine.ip].rejects_dials = True
    hidden.start()
    await world.expect_service([leader, hidden], "behind NAT")
    term = await _term_of(leader)
    for one, to in permutations((leader, hidden)):
        LINKS[one.machine.ip, to.machine.ip].bytes_per_s = 10 * MBIT
    await _write_values(await _find_leader([leader, hidden]), 2)
    await _expect_term(world, term)
    return world


async def a_follower_catches_up_with_one_copy(seed: int) -> World:
    """The missed entries exceed Raft's window, and a probe takes many heartbeats to arrive."""
    return await _catch_up(seed, 5, 10 * MBIT, snapshot_count="10000")


async def a_snapshot_arrives_on_a_very_narrow_link(seed: int) -> World:
    """A block of the snapshot takes longer than the timeout for a stalled transfer."""
    return await _catch_up(seed, 1, MBIT // 2, snapshot_count="4")


async def only_an_overloaded_leader_excuses_slow_followers(seed: int) -> World:
    """The values are small, so that the open fault of the next scenario plays no part."""
    return await _overload_links(seed, 30.0, 500)


async def a_leader_keeps_its_term_while_its_links_are_full_for_minutes(seed: int) -> World:
    """An open fault: the leader can lose its term, on half of all seeds even within 30 s.

    One value occupies a link for longer than the shortest election timeout.
    """
    return await _overload_links(seed, 90.0, 2000)


async def a_leader_keeps_its_term_on_full_links_of_128_kbit_s(seed: int) -> World:
    """This is the lowest rate that the manual promises. The clients write twice as much."""
    world, leader, _ = await _create(seed)
    term = await _term_of(leader)
    value = b64encode(bytes(8000)).decode()
    _narrow_member(world, leader, 16_000)
    for _ in range(480):
        world.spawn(leader.call("kv/put", key="eA==", value=value))
        await asyncio.sleep(0.25)
    await _expect_term(world, term)
    return world


async def _overload_links(seed: int, overload_s: float, value_bytes: int) -> World:
    world, leader, followers = await _create(seed)
    term = await _term_of(leader)
    value = b64encode(bytes(value_bytes)).decode()

    async def overload() -> None:
        while True:
            world.spawn(leader.call("kv/put", key="eA==", value=value))
            await asyncio.sleep(value_bytes / (2 * faults.NARROW_RATES[0]))

    async def expect_no_excuse(nodes: list[Node], when: str) -> None:
        relieve = faults.watch_overload(world)
        await asyncio.sleep(10.0)
        await world.expect_service(nodes, when)
        if await relieve():
            fail(f"the links were widened {when}")

    _narrow_member(world, leader, faults.NARROW_RATES[0])
    await expect_no_excuse(followers, "without load")
    _narrow_member(world, leader, 0)
    _narrow_member(world, followers[0], faults.NARROW_RATES[0])
    world.spawn(overload())
    await expect_no_excuse([leader, followers[1]], "beside a follower with full links")
    _narrow_member(world, followers[0], 0)
    await world.expect_service(world.nodes, "on wide links")
    _narrow_member(world, leader, faults.NARROW_RATES[0])
    await asyncio.sleep(10.0)
    relieve = faults.watch_overload(world)
    await world.expect_service(followers, "beside full links", relieve, overload_s)
    await _expect_term(world, term)
    return world


async def _catch_up(seed: int, rounds: int, bytes_per_s: int, snapshot_count: str) -> World:
    world, leader, (late, _) = await _create(seed, snapshot_count)
    await late.stop()
    await _write_values(leader, rounds)
    await world.write(8, [leader])
    await asyncio.sleep(2.0)
    term = await _term_of(leader)
    link = LINKS[leader.machine.ip, late.machine.ip]
    link.bytes_per_s = bytes_per_s
    late.start()
    await world.expect_service([late], "on a narrow link")
    await asyncio.sleep(3.0)
    await _expect_term(world, term)
    _expect_copies(link, rounds * WRITERS)
    return world


async def _create(seed: int, snapshot_count: str = "10000") -> tuple[World, Node, list[Node]]:
    """Return a cluster with the default timers, its leader and its followers."""
    world = World(seed, Mode.PLAIN, 3)
    for node in world.nodes:
        node.flags |= {"heartbeat_interval": "", "snapshot_count": snapshot_count}
    await create_cluster(world)
    leader = await _find_leader(world.nodes)
    return world, leader, [node for node in world.nodes if node is not leader]


async def _find_leader(nodes: list[Node]) -> Node:
    for node in nodes:
        status = await node.call("maintenance/status")
        if status.get("leader") == status["header"]["member_id"]:
            return node
    return fail("there is no leader")


def _narrow(world: World, bytes_per_s: int) -> Link:
    link = Link()
    link.bytes_per_s = bytes_per_s
    for one, to in permutations(world.nodes, 2):
        LINKS[one.machine.ip, to.machine.ip] = link
    return link


def _narrow_member(world: World, node: Node, bytes_per_s: int) -> None:
    for ends in permutations(world.nodes, 2):
        if node in ends:
            LINKS[ends[0].machine.ip, ends[1].machine.ip].bytes_per_s = bytes_per_s


async def _write_values(node: Node, rounds: int) -> None:
    value = b64encode(bytes(VALUE_BYTES)).decode()

    async def write(number: int) -> None:
        key = b64encode(b"large%d" % number).decode()
        for _ in range(rounds):
            if await node.call("kv/put", 10.0, key=key, value=value) is None:
                fail(f"a large write to {node} failed")

    await asyncio.gather(*map(write, range(WRITERS)))


async def _expect_small_calls(
    writes: asyncio.Task, leader: Node, followers: list[Node], lease: str
) -> None:
    """A follower's read is not among them, because it needs the committed values."""
    calls = [(leader, "kv/range", {"key": "eA=="})]
    calls += [(node, "lease/keepalive", {"ID": lease}) for node in (leader, *followers)]
    while not writes.done():
        for node, path, body in calls:
            start_s = KERNEL.now
            response = await node.call(path, 10.0, **body)
            if response is None or KERNEL.now - start_s > SMALL_CALL_S:
                fail(f"{path} at {node} took {KERNEL.now - start_s:.2f} s: {response}")
        await asyncio.sleep(0.2)


async def _term_of(node: Node) -> str:
    return (await node.call("maintenance/status"))["raftTerm"]


async def _expect_term(world: World, term: str) -> None:
    for node in world.nodes:
        if node.is_running and await _term_of(node) != term:
            fail(f"{node} has seen an election")


def _expect_copies(link: Link, value_count: int) -> None:
    if link.carried_bytes > OVERHEAD * value_count * VALUE_BYTES:
        fail(f"the link carried {link.carried_bytes} bytes for {value_count} values")
