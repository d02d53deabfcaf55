"""A person who knows the manual, and does what the members that do not serve tell them to."""

import asyncio
import re

from tests.simulation.whole.ledger import markers_on
from tests.simulation.whole.node import DATA, Node
from tests.simulation.whole.system.kernel import KERNEL
from tests.simulation.whole.violation import fail
from tests.simulation.whole.world import PATIENCE_S, POLL_S, Mode, World, initial_cluster

#: The cluster has settled if no member has changed its role for this long.
SETTLE_S = 12.0
ROUNDS_MAX = 8

SALVAGE = re.compile(r"etcdpy salvage|its /readyz says why")
REPLACE = re.compile(
    r"member remove|member add|remove [a-z ]+ from the cluster|[Rr]eplace (it|th\w+ member)"
    # Errors of etcd, whose remedy is in docs/guides/bootstrap.md.
    r"|member count is unequal|could not retrieve cluster information|no match found for existing"
)
EMPTY = re.compile(r"(empty|remove) (its|the|all|this member's) data[ -]dir|data-dir .* removed")
UPDATE = re.compile(r"member update ([0-9a-f]+) --peer-urls")
RECOVER = re.compile(r"etcdpy recover")
RESTORE = re.compile(r"restore-from-backup\.md")
RESTART = re.compile(r"each machine that may have data .* restart this member")
#: Of forced members that have removed each other. `_rebuild` picks the one with the most data.
CHOOSE = re.compile(r"stop all members, and continue with one of them")
#: Of a backup that both a recovered cluster and its old majority have written to.
TIMELINE = re.compile(r"choose one with --timeline")
REMEDIES = (RESTORE, SALVAGE, REPLACE, EMPTY, UPDATE, RECOVER, RESTART, CHOOSE, TIMELINE)
LISTED_TIMELINE = re.compile(r"(\S+): from revision \d+ at \S+ to revision (\d+)")
HIDDEN = re.compile(r"member ([0-9a-f]+) is connected to .* or stop it")
MUST_NOT_RUN = re.compile(r"Make sure that (.+) cannot run with the old data")


async def restore_service(world: World) -> None:
    """Apply remedies until every member serves."""
    for number in range(ROUNDS_MAX):
        # A member whose flags list dead machines waits for them at each step of a repair.
        roles, complaints = await _settle(world, SETTLE_S * (1 + number // 2))
        if not complaints:
            return
        for node, text in complaints.items():
            world.note("complaint", node, repr(text))
        if serving := [node for node in roles if roles[node] == "voter"]:
            if not await _undo_second_cluster(world, complaints, serving):
                await _bring_back(world, complaints, serving)
        elif waiting := [node for node in complaints if RESTART.search(complaints[node])]:
            for node in waiting:
                world.note("restart to forget a retired machine", node)
                await node.stop()
                node.start()
        elif asking := [node for node in complaints if TIMELINE.search(complaints[node])]:
            await _restore_timeline(world, asking[0], complaints[asking[0]])
        else:
            await _rebuild(world, complaints)
    fail(f"the remedies do not work: {complaints}")


async def _settle(world: World, settle_s: float) -> tuple[dict[Node, str], dict[Node, str]]:
    """Return the roles, and what each member without one says."""
    roles = {}
    changed_s = KERNEL.now
    while True:
        if roles != (roles := await world.find_roles()):
            changed_s = KERNEL.now
        troubled = [node for node in roles if not roles[node]]
        if not troubled:
            return roles, {}
        if KERNEL.now > changed_s + settle_s:
            texts = await asyncio.gather(*(node.complaints() for node in troubled))
            complaints = dict(zip(troubled, texts, strict=True))
            mute = [one for one in troubled if not any(r.search(complaints[one]) for r in REMEDIES)]
            if not mute:
                return roles, complaints
            if KERNEL.now > changed_s + PATIENCE_S:
                fail(f"{mute[0]} neither serves nor names a remedy: {complaints[mute[0]]}")
        await asyncio.sleep(2 * POLL_S)


async def _undo_second_cluster(
    world: World, complaints: dict[Node, str], serving: list[Node]
) -> bool:
    """If empty members have founded a cluster again, recover from one that they reject.

    That is the remedy in docs/guides/bootstrap.md.
    """
    # A member that says that it is the second cluster gets the remedy that it names.
    rejected = [
        node
        for node, text in complaints.items()
        if "store ID mismatch" in text and "it founded a new cluster" not in text
    ]
    if world.mode is not Mode.PLAIN or not rejected:
        return False
    survivor = max(rejected, key=lambda node: len(markers_on(node)))
    writes = markers_on(survivor)
    if not writes or any(writes & markers_on(node) for node in serving):
        return False
    for node in serving:
        world.wipe(node)
    if not await recover(world, survivor):
        fail(f"{survivor} cannot be recovered after a second cluster was stopped")
    await world.expect_service([survivor], "after a recovery")
    for node in serving:
        await replace(world, node, survivor)
    return True


async def _bring_back(world: World, complaints: dict[Node, str], serving: list[Node]) -> None:
    """Apply each member's remedy in a cluster that serves."""
    for node, text in complaints.items():
        if found := UPDATE.search(text):
            world.note("member update", node)
            member_id = str(int(found[1], 16))
            await serving[0].call("cluster/member/update", ID=member_id, peerURLs=[node.peer_url])
            continue
        await node.stop()
        if SALVAGE.search(text):
            await _salvage(world, node)
        world.wipe(node)
        if world.mode is Mode.PLAIN or REPLACE.search(text):
            await replace(world, node, serving[0])
        node.start()


async def replace(world: World, node: Node, helper: Node) -> None:
    world.note("member remove and add", node)
    await remove(world, node, helper)
    if world.mode is not Mode.JOIN:
        await add(world, node, helper)


async def remove(world: World, node: Node, helper: Node) -> None:
    async def attempt() -> bool:
        members = await world.list_members(helper)
        old = [m for m in members if node.peer_url in m["peerURLs"] or m.get("name") == node.name]
        for member in old:
            await helper.call("cluster/member/remove", ID=member["ID"])
        return bool(members) and not old

    await world.retry(attempt, f"remove {node}")


async def add(world: World, node: Node, helper: Node) -> None:
    """Add a learner, start it with the flags that `member add` prints, and promote it."""

    async def attempt() -> list[dict]:
        await helper.call("cluster/member/add", peerURLs=[node.peer_url], isLearner=True)
        members = await world.list_members(helper)
        urls = {url for one in members for url in one["peerURLs"]}
        if node.peer_url in urls:
            return members
        # Emptied founders list the machines of their flags again, even retired ones. As in etcd,
        # no member can be added while such a voter is down.
        for machine in world.retired:
            if machine.peer_url in urls:
                await remove(world, machine, helper)
        return []

    async def promote() -> bool:
        await helper.call("cluster/member/promote", ID=new["ID"])
        return not any(one.get("isLearner") for one in await find_new() or [new])

    async def find_new() -> list[dict]:
        return [m for m in await world.list_members(helper) if node.peer_url in m["peerURLs"]]

    members = await world.retry(attempt, f"add {node}")
    new = next(one for one in members if node.peer_url in one["peerURLs"])
    if world.mode is not Mode.JOIN:
        names = {one.peer_url: one.name for one in world.machines}
        urls = [one["peerURLs"][0] for one in members]
        listed = ",".join(f"{names.get(url, 'moved')}={url}" for url in urls)
        node.flags |= {"initial_cluster": listed, "initial_cluster_state": "existing"}
        node.flags.pop("if_empty", None)
    node.start()
    await world.retry(promote, f"promote {node}")


async def _salvage(world: World, node: Node) -> str | None:
    """Return the file with the stopped member's data, or None if it has none."""
    world.note("salvage", node)
    file = world.new_file()
    code, output = await node.run("salvage", DATA, file, "--assume-no-auth")
    if code not in (0, 1) and node.files(r"data/member/log/"):
        fail(f"{node} cannot be salvaged: {output}")
    return file if code in (0, 1) else None


async def _restore_timeline(world: World, node: Node, complaint: str) -> None:
    """Restore the timeline with the highest revision, at the member that asks for a choice."""
    timeline, _ = max(LISTED_TIMELINE.findall(complaint), key=lambda found: int(found[1]))
    world.note("a timeline is chosen", node, timeline)
    await node.stop()
    world.wipe(node)
    world.ledger.note_fork()
    code, output = await node.run(
        *("restore", node.flags["backup_url"], f"--timeline={timeline}", f"--data-dir={DATA}"),
        f"--name={node.name}",
        f"--initial-advertise-peer-urls={node.peer_url}",
        f"--initial-cluster={initial_cluster([node])}",
    )
    if code != 0:
        fail(f"the restore of timeline {timeline} on {node} failed: {output}")
    node.start()


async def _rebuild(world: World, complaints: dict[Node, str]) -> None:
    """No member serves, so make a cluster of the one with the most data."""
    nodes = sorted(complaints, key=lambda node: -len(markers_on(node)))
    for node in nodes:
        if node.is_running and markers_on(node) and await recover(world, node, may_stop=True):
            return
    for node in nodes:
        if markers_on(node) and SALVAGE.search("".join(complaints.values())):
            await node.stop()
            if file := await _salvage(world, node):
                await _stop_and_wipe(world)
                world.ledger.note_fork(is_salvage=True)
                await world.restore(node, file, [node])
                node.start()
                await world.expect_service([node], "after a salvage")
                for other in nodes:
                    if other is not node and world.mode is not Mode.JOIN:
                        await replace(world, other, node)
                    other.start()
                return
    if markers_on(nodes[0]) and nodes[0].files(r"data/member/log/"):
        fail(f"no member serves, and no remedy works: {complaints}")
    await _stop_and_wipe(world)
    world.founders = [*world.nodes] if world.mode is not Mode.JOIN else world.founders
    if world.shared_flags.get("backup_url"):
        world.share_flags(if_empty="restore" if world.mode is Mode.JOIN else "new")
    world.configure()
    for node in world.nodes:
        node.flags.pop("initial_cluster_state", None)
        node.start()


async def _stop_and_wipe(world: World) -> None:
    for node in world.nodes:
        node.kill()
    for node in world.nodes:
        world.wipe(node)


async def recover(world: World, node: Node, *, may_stop: bool = False) -> bool:
    """Run `etcdpy recover` beside a member, and return whether it has recovered the cluster.

    With `may_stop`, a member that the command says to stop is stopped until the command is done.
    """
    command = ("recover", DATA, "--accept-data-loss")
    world.ledger.note_fork()
    code, output = await node.run(*command)
    if lost := re.findall(r"^(\S+) \((?:voter|learner) .*\): lost", output, re.MULTILINE):
        code, output = await node.run(*command, f"--confirm-stopped={','.join(lost)}")
    world.ledger.note_fork()
    world.note("recover" if code == 0 else "recover, refused", node)
    if code != 0 and may_stop and (other := _find_member_to_stop(world, output)):
        world.note("stop for a recovery", other)
        await other.stop()
        await asyncio.sleep(POLL_S)
        is_recovered = await recover(world, node, may_stop=True)
        other.start()
        return is_recovered
    return code == 0


def _find_member_to_stop(world: World, output: str) -> Node | None:
    """Return a running member that the error of `etcdpy recover` says to stop."""
    hidden = HIDDEN.search(output)
    lost = MUST_NOT_RUN.search(output)
    for node in world.nodes:
        if node.is_running and (
            (hidden and f"starting member {hidden[1]} " in "".join(node.process.output))
            or (lost and node.name in re.split(", | and ", lost[1]))
        ):
            return node
    return None
