"""What happens in a run: random faults from a seed, or one case of the enumeration.

A seed creates three or five voters with `--join`, `--auto-repair` or neither, sometimes with a
standby. First a minority suffers kills, power cuts, pauses, wipes, damage, old copies, clones, new
addresses, full, slow and stalled disks, partitions, delay and narrow links, often under the
robustness workload. Then any number of members may, and people restore, recover and force clusters.
In a quarter of these seeds, an old copy first starts beside members that were down, and the members
with all writes follow within 1.5 s. No write may be lost (`old_copies.py`).

`--enumerate` instead makes each of three members intact, empty, damaged, fetching, restored or
down, in every start order and each mode.

The rules are:

1. Faults on a minority need no person, stop no other member, raise no alarm and change no role. The
   exceptions are lost disks without `--auto-repair`, and a member that stays away. If clients fill
   the leader's links of 2 kB/s, the others must serve once these carry 20 kB/s.
2. After the faults, each member serves or names a remedy, and that remedy works.
3. In the end, `cluster status --check` is OK. It must instead report a split if two members were
   forced or recovered and both serve, or if empty members have founded a cluster beside a forced
   member that `--join` omits.
"""

import asyncio
import random
from contextlib import AsyncExitStack, asynccontextmanager, nullcontext
from itertools import product

from tests import robustness
from tests.simulation.whole import (
    advice,
    empty_majority,
    faults,
    holders,
    old_copies,
    operator,
    passwords,
    v2_clients,
)
from tests.simulation.whole.ledger import markers_on
from tests.simulation.whole.node import Node, wait_until
from tests.simulation.whole.product import EVICT_AFTER_S
from tests.simulation.whole.status_check import expect_check
from tests.simulation.whole.system.kernel import KERNEL
from tests.simulation.whole.violation import fail
from tests.simulation.whole.world import PATIENCE_S, Mode, World

STATES = ("intact", "empty", "damaged", "fetching", "restored")
#: The pause between two starts in a case of the enumeration.
START_GAP_S = 5.0


def list_cases() -> list[str]:
    """Return each mode with the states of the members that start, in the order of their starts.

    The others are down. They are intact, and start after the faults have ended.
    """
    orders = [states for count in range(4) for states in product(STATES, repeat=count)]
    return [f"{mode}:{','.join(states)}" for states in orders for mode in Mode]


async def run_case(case: str, seed: int) -> World:
    mode, _, listed = case.partition(":")
    world = World(seed, Mode(mode), 3)
    advice.Judge(world)
    await create_cluster(world)
    await world.write(6)
    backup = await world.back_up(world.nodes[0])
    await world.write(18)
    await asyncio.sleep(1.0)
    for node in world.nodes:
        node.kill()
        assert not node.files(r"-0+1\.segment"), "the log alone would replace the snapshots"
    nodes = world.random.sample(world.nodes, 3)
    states = [*filter(None, listed.split(","))]
    for node, state in zip(nodes, states, strict=False):
        await put_into(world, node, state, backup)
    world.spawn(world.keep_writing())
    for node in nodes[: len(states)]:
        node.start()
        await asyncio.sleep(START_GAP_S)
    if len(states) < len(nodes):
        await asyncio.sleep(START_GAP_S)
    await finish(world)
    return world


async def run_seed(seed: int) -> World:
    chance = random.Random(f"shape {seed}")
    mode = chance.choice((Mode.JOIN, Mode.JOIN, Mode.AUTO_REPAIR, Mode.PLAIN))
    world = World(seed, mode, chance.choice((3, 3, 3, 5)))
    if mode is Mode.JOIN and chance.random() < 0.4:
        world.add_node()
        world.configure()
    if chance.random() < 0.6:
        for node in world.nodes:
            node.flags["experimental_initial_corrupt_check"] = "true"
            node.flags["experimental_corrupt_check_time"] = "5s"
    world.note("cluster", mode, world.size, world.nodes)
    advice.Judge(world)
    v2 = v2_clients.plan_clients(world, seed)
    passwords.plan(world, seed)
    has_grpc = not world.password  # those clients do not log in
    await world.grow_old(seed)
    await create_cluster(world, has_early_fault=chance.random() < 0.3)
    await world.write(chance.randint(3, 25))
    world.spawn(world.keep_writing())
    async with (
        v2 or nullcontext(),
        serving_clients(world, seed) if chance.random() < 0.4 and has_grpc else nullcontext(),
        holders.holding_leases(world, seed) if seed % 2 and has_grpc else nullcontext(),
    ):
        for _ in range(chance.randint(0, 2)):
            await hit_minority(world)
    if old_copies.is_drawn(seed):
        await old_copies.start_beside_lagging_members(world)
    if empty_majority.is_drawn(seed) and mode is not Mode.JOIN:
        await empty_majority.lose_most_disks(world)
    elif chance.random() < 0.7:
        await _hit_many(world)
    await finish(world)
    return world


async def create_cluster(world: World, *, has_early_fault: bool = False) -> None:
    world.spawn(world.watch_meetings())
    for node in world.random.sample(world.founders, world.size):
        node.start()
        await asyncio.sleep(world.random.random() / 10)
    if has_early_fault:
        victim = world.random.choice(world.founders)
        await wait_until(lambda: victim.files(r"\.segment$"), PATIENCE_S)
        await asyncio.sleep(world.random.uniform(0, 0.6))
        kinds = (faults.kill, faults.power_cut, *[faults.wipe] * 2 * (world.mode is Mode.JOIN))
        fault = world.random.choice(kinds)
        if fault is faults.wipe and _has_leader(victim):
            # Otherwise the cluster's first entries may be left on a minority, which needs a person.
            await wait_until(lambda: all(map(_has_leader, world.founders)), PATIENCE_S)
        async with _inject(world, fault, victim):
            await asyncio.sleep(world.random.random())
    await world.expect_service(world.founders, "in a new cluster")
    for node in world.nodes:
        node.start()
    await world.expect_service(world.nodes, "after it has joined")


def _has_leader(node: Node) -> bool:
    return "elected leader" in "".join(node.process.output)


@asynccontextmanager
async def serving_clients(world: World, seed: int):
    """Run the robustness workload, and check it. There must be only one history meanwhile."""
    world.note("robustness workload")

    def endpoints() -> list[str]:
        return [node.client_url for node in world.nodes if node.is_running]

    workload = robustness.Workload(endpoints, seed, "robust/", world.random.choice((0.25, 1, 1)))
    until = asyncio.Event()
    running = world.spawn(workload.run(until))
    await asyncio.sleep(2.0)
    yield
    until.set()
    await running
    robustness.check(history := await workload.finish())
    await asyncio.sleep(1.0)
    for node in world.nodes:
        segments = node.files(r"data/member/log/.*\.segment$").values()
        robustness.check_log(history, robustness.read_log(map(bytes, segments)))


def _inject(world: World, fault, node: Node):
    world.note(f"fault: {fault.__name__.replace('_', ' ')}", node)
    return fault(world, node)


async def hit_minority(world: World) -> None:
    """Inject faults that the cluster must get over without a person, and without harm."""
    chance = world.random
    roles = await world.expect_service(world.nodes, "before the faults")
    voters = [node for node in roles if roles[node] == "voter"]
    others = [node for node in roles if node not in voters and chance.random() < 0.3]
    victims = chance.sample(voters, (len(voters) - 1) // 2) + others
    passing = faults.MISHAPS + (faults.LOSSES if world.mode is not Mode.PLAIN else ())
    exits = {node: node.exit_count for node in world.nodes if node not in victims}
    began_s = KERNEL.now
    absent = []
    async with AsyncExitStack() as stack:
        for node in victims:
            fault = chance.choice(chance.choice((faults.OUTAGES, passing)))
            other = await stack.enter_async_context(_inject(world, fault, node))
            absent += [node, other] * (fault in faults.OUTAGES)
            await asyncio.sleep(chance.choice((0, 0.5, 3)))
            if fault in passing and chance.random() < 0.4:
                await _interrupt_repair(world, node)
        await asyncio.sleep(chance.choice((0, 2, 10, 10, EVICT_AFTER_S + 10)))
        healthy = [one for one in roles if one not in absent]
        await world.expect_service(healthy, "beside a fault", faults.watch_overload(world))
    world.note("the faults end")
    is_brief = not absent or KERNEL.now - began_s < EVICT_AFTER_S - 15
    new_roles = await world.expect_service(world.nodes, "after the faults")
    if is_brief and new_roles != roles:
        fail(f"a passing fault has changed the roles from {roles} to {new_roles}")
    if exited := [node for node in exits if node.exit_count > exits[node]]:
        fail(f"{exited} had no fault, and exited")
    await check_health(world)


async def _interrupt_repair(world: World, node: Node) -> None:
    await asyncio.sleep(world.random.random() ** 4 * 5)  # most steps are in the first moments
    async with _inject(world, world.random.choice((faults.kill, faults.power_cut)), node):
        pass


async def _hit_many(world: World) -> None:
    """Let things go wrong on any number of machines, with and without a person's help."""
    chance = world.random
    backup = await world.back_up(chance.choice(world.nodes))
    images = {node: node.disk.copy() for node in world.nodes}
    await world.write(chance.randint(1, 15))
    if backup and chance.random() < 0.25:
        await _restore_one_by_one(world, backup)
        return
    async with AsyncExitStack() as stack:
        if chance.random() < 0.5:
            world.note("all members go down")
            for node in world.nodes:
                chance.choice((node.kill, node.cut_power))()
        for node in chance.sample(world.nodes, chance.randint(2, len(world.nodes))):
            act = chance.choice((*STATES, "empty", "outage", "outage", "old", "force", "recover"))
            if act == "outage":
                await stack.enter_async_context(_inject(world, chance.choice(faults.OUTAGES), node))
                continue
            if act == "old":
                world.roll_back(node, images[node])
            elif act == "force":
                await force_new_cluster(world, node)
            elif act == "recover":
                node.start()
                await asyncio.sleep(3)
                await operator.recover(world, node)
            elif backup:
                await put_into(world, node, act, backup)
            node.start()
            await asyncio.sleep(chance.choice((0, 0.5, 5)))
        await asyncio.sleep(chance.choice((0, 5, 15)))
    world.note("the faults end")


async def force_new_cluster(world: World, node: Node) -> None:
    world.note("--force-new-cluster", node)
    world.forced.add(node)
    for one in world.nodes:
        await one.stop()
    world.ledger.note_fork()
    node.start(force_new_cluster="true")
    await asyncio.sleep(3)
    await node.stop()


async def _restore_one_by_one(world: World, backup: str) -> None:
    """Restore the founders in turn, while the others run. A restored majority must serve."""
    world.note("restore one by one")
    nodes = world.random.sample(world.founders, world.size)
    count = world.random.randint(world.size // 2 + 1, world.size)
    for node in nodes[:count]:
        await node.stop()
        await world.restore(node, backup, world.founders)
        node.start()
        await asyncio.sleep(world.random.choice((0, 5, 15)))
    await world.expect_service(nodes[:count], "after the restore of a majority")


async def put_into(world: World, node: Node, state: str, backup: str = "") -> None:
    match state:
        case "empty":
            world.wipe(node)
        case "damaged":
            world.damage_log(node)
        case "fetching":
            world.damage_snapshots(node)
        case "nameless":
            world.damage_identity(node)
        case "restored":
            await world.restore(node, backup, [*dict.fromkeys([*world.founders, node])])


async def check_health(world: World) -> None:
    for node in world.nodes:
        await world.retry(lambda n=node: world.ledger.write(n), f"write at {node}")
        alarms = await node.call("maintenance/alarm")
        if alarms and alarms.get("alarms"):
            fail(f"{node} has an alarm: {alarms['alarms']}")
    world.ledger.check_copies()


async def finish(world: World) -> None:
    for node in world.nodes:
        node.start()
    await operator.restore_service(world)
    await check_health(world)
    for node in world.nodes:
        await world.ledger.read(node, with_values=True)
    await asyncio.sleep(3.0)  # in which a repaired member deletes its old files
    world.ledger.check_copies()
    await _roll_out_password(world)
    await _remove_retired_standbys(world)
    await expect_check(world, "critical split" if await _is_split_by_force(world) else "ok")


async def _roll_out_password(world: World) -> None:
    """The check rightly warns while only some members have restarted with the flag."""
    lacking = [one for one in world.nodes if "--root-password" not in " ".join(one.started_with)]
    for node in lacking if lacking != world.nodes else ():
        if node.flags.get("root_password_file"):
            await node.stop()
            node.start()
            await world.expect_service([node], "with the password")


async def _remove_retired_standbys(world: World) -> None:
    """Follow the check's remedy, because the cluster would remove them only after an hour."""
    node = world.nodes[0]
    urls = {one.peer_url for one in world.nodes}

    async def are_removed() -> bool:
        members = await world.list_members(node)
        gone = [one for one in members if one.get("isLearner") and urls.isdisjoint(one["peerURLs"])]
        for one in gone:
            await node.call("cluster/member/remove", ID=one["ID"])
        return bool(members) and not gone

    if world.retired:
        await world.retry(are_removed, "remove the retired standbys")


async def _is_split_by_force(world: World) -> bool:
    """Two members that a person has each forced or recovered can both serve, without complaints.

    So can a forced member and a cluster that was founded beside it.
    """
    fork_count = world.counts["--force-new-cluster"] + world.counts["recover"]
    if fork_count < 2 and not _is_founded_beside_forced_member(world):
        return False
    lists = [{one["ID"] for one in await world.list_members(node)} for node in world.nodes]
    return any(one and other and one.isdisjoint(other) for one, other in product(lists, lists))


def _is_founded_beside_forced_member(world: World) -> bool:
    """Return whether `--join` omits a forced member, and no listed machine has any of its writes.

    A limit: empty members ask only the listed machines, and a forced member has no peers to dial.
    """
    if world.mode is not Mode.JOIN:
        return False
    listed_writes = set().union(*map(markers_on, world.founders))
    unlisted_writes = set().union(*map(markers_on, world.forced - {*world.founders}))
    return bool(unlisted_writes) and unlisted_writes.isdisjoint(listed_writes)
