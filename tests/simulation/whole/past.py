"""Seeds in which a cluster has a past: an operator's procedures come first, and then the faults.

The cluster begins with one member or three, sometimes with a join token, a continuous backup and
`--if-empty`. An operator then performs two to five procedures (`procedures.py`): a resize, `member
add`, the replacement of a machine, a repair, a restore, a recovery or a change of the token. Then
everything reboots in a drawn order, including the retired machines. Each disk is intact, empty, an
older copy, or damaged in its log, its snapshots or its identity files.

The rules are:

1. Each procedure ends with all voters, sooner than an eviction would.
2. After a reboot, only one of the clusters that reach each other accepts writes. The exception is a
   restored cluster with neither `--join` nor `--auto-repair`.
"""

import asyncio
import random
from typing import NamedTuple

from tests.simulation.whole import advice, passwords, procedures, scenarios
from tests.simulation.whole.ledger import markers_on
from tests.simulation.whole.node import Node
from tests.simulation.whole.system.bucket import BUCKET
from tests.simulation.whole.system.disks import Disk
from tests.simulation.whole.violation import fail
from tests.simulation.whole.world import Mode, World

#: The states of the disks in a reboot are drawn from one of these.
MIXTURES = (
    ("intact",),
    ("intact", "intact", "empty", "old", "damaged", "fetching", "nameless"),
    ("old", "old", "damaged"),
    ("empty", "empty", "intact"),
)
#: Two clusters that can reach each other must have noticed that after this long.
CONTEST_S = 6.0


class Recovery(NamedTuple):
    voters: list[Node]  # before it
    lost: set[Node]  # those of them that were retired with their data
    witness: int  # a write that the recovered cluster has acknowledged


async def run_seed(seed: int) -> World:
    chance = random.Random(f"past {seed}")
    mode = chance.choices([*Mode], (5, 5, 1))[0]
    begins_alone = chance.random() < (0.2 if mode is Mode.JOIN else 0.8)
    world = World(seed, mode, 1 if begins_alone else 3)
    world.note("cluster with a past", mode, world.nodes)
    if mode is Mode.AUTO_REPAIR and chance.random() < 0.4:
        world.change_token()
    if mode is not Mode.PLAIN and chance.random() < 0.6:
        if_empty = chance.choice(("restore", "restore", "restore", "wait"))
        world.back_up_continuously(if_empty if mode is Mode.JOIN else "")
        if begins_alone:
            world.nodes[0].flags["if_empty"] = if_empty
    world.spawn(advice.Judge(world).keep_asking())
    passwords.plan(world, seed)
    await scenarios.create_cluster(world)
    await world.write(3)
    world.spawn(world.keep_writing())
    images: dict[Node, Disk] = {}  # the first of each machine
    recoveries: list[Recovery] = []
    for number in range(chance.choice((2, 2, 3, 3, 4, 5))):
        procedure = procedures.resize if begins_alone and not number else _draw_procedure(world)
        world.note(f"procedure: {procedure.__name__.replace('_', ' ')}")
        images = {node: node.disk.copy() for node in world.nodes} | images
        before = [*world.nodes]
        await procedure(world)
        await scenarios.check_health(world)
        if procedure is procedures.recover:
            lost = {*before} - {*world.nodes}
            recoveries.append(Recovery(before, lost, max(world.ledger.writes)))
    if chance.random() < 0.2 and max(world.repair_counts.values(), default=0) < 2:
        await scenarios.hit_minority(world)
    await _reboot(world, images, recoveries)
    await scenarios.finish(world)
    return world


def _draw_procedure(world: World):
    is_small = len(world.nodes) < 5
    has_repairs = world.mode is not Mode.PLAIN
    weights = {
        procedures.repair: 1 if world.repair_counts else 4,
        procedures.restore: 2,
        procedures.recover: 4 if world.repair_counts else 1,
        procedures.change_token: 2 * has_repairs,
        procedures.replace_machine: 1.5,
        procedures.add_voter: is_small * (1.5 if world.mode is Mode.JOIN else 0.3),
        procedures.resize: 0.5 if is_small else 4,
    }
    return world.random.choices([*weights], [*weights.values()])[0]


async def _reboot(world: World, first_images: dict[Node, Disk], recoveries: list[Recovery]) -> None:
    """Everything reboots in a drawn order, also the retired machines, and in any state."""
    chance = world.random
    images = first_images | {node: node.disk.copy() for node in world.nodes}
    await world.write(chance.randint(3, 12))
    states = _draw_states(world)
    emptied = [node for node in world.nodes if states[node] == "empty"]
    if len(emptied) > 1 and chance.random() < 0.6:  # seconds apart, while the others still run
        for node in emptied:
            world.wipe(node)
            node.start()
            states[node] = "intact"
            await asyncio.sleep(chance.choice((0.5, 2, 4)))
    world.note("everything reboots", states)
    for node in world.nodes:
        chance.choice((node.kill, node.cut_power))()
    await asyncio.sleep(0.5)
    for node, state in states.items():
        if state == "old":
            world.roll_back(node, images.get(node) or node.disk)
        else:
            await scenarios.put_into(world, node, state)
    are_all_empty = not any(map(markers_on, world.machines))
    order = chance.sample([*states], len(states))
    if chance.random() < 0.7:  # a machine without data has nothing to check or to load
        order.sort(key=lambda node: (bool(markers_on(node)), node is not world.nodes[0]))
    for node in order:
        node.start()
        await asyncio.sleep(chance.choice((0, 3, 3, 5) if node is order[0] else (0, 0.5, 3)))
    await asyncio.sleep(CONTEST_S)
    for recovery in recoveries:
        await _stop_old_majority(world, recovery, states)
    await _check_one_cluster(world)
    restores = world.shared_flags.get("if_empty") == "restore" and BUCKET.objects
    if are_all_empty and restores:
        await empty_unfilled_members(world)
        await world.expect_service(world.nodes, "although --if-empty=restore has a backup")
    await _sort_out_retired(world, {node for node in states if states[node] == "intact"})
    world.note("the faults end")


def _draw_states(world: World) -> dict[Node, str]:
    chance = world.random
    mixture = chance.choice(MIXTURES)
    if world.shared_flags.get("if_empty") and chance.random() < 0.4:
        mixture = ("empty",)
    # Without replacement, so that a mixture's proportions hold in a small cluster too.
    drawn = chance.sample(mixture * -(-len(world.nodes) // len(mixture)), len(world.nodes))
    states = dict(zip(world.nodes, drawn, strict=True))
    if mixture == ("intact",) or (world.mode is not Mode.JOIN and chance.random() < 0.5):
        states = dict.fromkeys(world.nodes, "intact") | {world.nodes[0]: "empty"}
    booting = [node for node in world.retired if chance.random() < 0.7]
    return states | {node: chance.choice(("intact", *MIXTURES[1])) for node in booting}


async def _stop_old_majority(world: World, recovery: Recovery, states: dict[Node, str]) -> None:
    """Do the operator's part if the voters that a recovery gave up serve as a second cluster.

    A limit: only a member at an address that they know can tell them of the recovery.
    """
    voters, lost, witness = recovery
    booted = {node for node in lost if states.get(node, "empty") != "empty"}
    can_tell = any(states.get(one) == "intact" and witness in markers_on(one) for one in voters)
    if can_tell or 2 * len(booted) <= len(voters):
        return
    running = [node for node in world.machines if node.is_running]
    reads = dict(zip(running, await asyncio.gather(*map(world.ledger.read, running)), strict=True))
    old = [node for node, served in reads.items() if served and witness not in served]
    is_told = any(witness in (reads.get(node) or ()) for node in voters)
    if is_told or 2 * len(booted.intersection(old)) <= len(voters):
        return
    world.note("an old majority is stopped", old)
    for node in running:
        if node in old or node in booted:
            node.kill()
    for node in old:
        if node in world.nodes:  # it was empty, and has joined them
            world.wipe(node)
            node.start()
    world.ledger.note_fork()


async def empty_unfilled_members(world: World) -> None:
    """Do the operator's part for members that had joined, but received nothing before the loss.

    A limit: such a member has a store, so `--if-empty=restore` waits.
    """
    for node in world.nodes:
        if "the log ends at index 0 of term 0" not in "".join(node.process.output):
            continue
        _, readiness = await node.request("/readyz")
        if "it has no leader, and has not received the cluster's data" in readiness:
            world.note("a member that has received nothing is emptied", node)
            world.wipe(node)
            node.start()


async def _check_one_cluster(world: World) -> None:
    """No person has ordered a second cluster, so each write must be in every later response."""
    written: dict[int, Node] = {}
    for node in [*filter((await world.find_roles()).get, world.nodes)] * 2:
        if number := await world.ledger.write(node):
            earlier = world.ledger.writes[number].earlier
            for other in [written[one] for one in written if one not in earlier]:
                if await world.ledger.write(other):
                    fail(f"two clusters serve: {node} lacks a write that {other} has acknowledged")
            written[number] = node


async def _sort_out_retired(world: World, intact: set[Node]) -> None:
    """Keep the retired machines that have become members again, and switch off the others."""
    lists = await asyncio.gather(*map(world.list_members, world.nodes))
    urls = {url for members in lists for member in members for url in member["peerURLs"]}
    for node in [*world.retired]:
        if node.is_running and node.peer_url in urls:
            is_unwanted = node in world.removed and node in intact
            if is_unwanted and await world.find_role(node):
                fail(f"{node} is a member again, although an operator has removed it")
            world.note("a retired machine is a member again", node)
            world.retired.remove(node)
            world.nodes.append(node)
            if not {*world.shared_flags.items()} <= {*node.flags.items()}:
                node.flags |= world.shared_flags  # it has missed a change of the token
                await node.stop()
        else:
            node.kill()
