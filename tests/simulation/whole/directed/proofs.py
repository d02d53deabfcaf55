"""A repair deletes old files only with proof, and a member's past does not hold it up."""

import asyncio
from functools import partial

from etcdpy.store.disk.files import OsFiles
from tests.simulation.whole import operator
from tests.simulation.whole.node import DATA, Node, wait_until
from tests.simulation.whole.product import EVICT_AFTER_S
from tests.simulation.whole.scenarios import check_health, create_cluster
from tests.simulation.whole.status_check import fetch_report
from tests.simulation.whole.system.kernel import KERNEL
from tests.simulation.whole.violation import fail
from tests.simulation.whole.world import PATIENCE_S, Mode, World

KEPT = "may have writes that this cluster lacks"
SEGMENTS = r"data/member/log/.*\.segment$"


async def _create(seed: int, mode: Mode = Mode.JOIN, *, has_snapshots: bool = True) -> World:
    world = World(seed, mode, 3)
    for node in () if has_snapshots else world.nodes:
        node.flags["snapshot_count"] = "10000"
    await create_cluster(world)
    await world.write(3)
    return world


def _damage_frame(node: Node, content: bytes) -> None:
    """Flip a bit in the first frame that has `content`."""
    path, data = next(one for one in sorted(node.files(SEGMENTS).items()) if content in one[1])
    node.disk.flip(path, data.index(content))


async def _expect_deletion(world: World, node: Node) -> World:
    await world.expect_service(world.nodes, "after the repair")
    await wait_until(lambda: not node.files("/set-aside/"), PATIENCE_S)
    if "deleted the data that was set aside" not in "".join(node.process.output):
        fail(f"{node} has not deleted its old files: {await node.complaints()}")
    await check_health(world)
    return world


async def _read_status(node: Node) -> str:
    return " ".join((await fetch_report(node))["advice"])


async def _lose_writes(world: World, write_count: int, damage, *, elects: bool = False) -> Node:
    """Return the only member with the last writes, repaired after the others were rolled back."""
    *majority, third = world.nodes
    images = [node.disk.copy() for node in majority]
    if elects:  # the old copies will use the same term again
        for node in world.nodes:
            node.kill()
        for node in world.nodes:
            node.start()
        await world.expect_service(world.nodes, "after a restart")
    await world.write(write_count, [third])
    await third.stop()
    damage(third)
    for node, image in zip(majority, images, strict=True):
        world.roll_back(node, image)
    for node in majority:
        node.start()
    await world.expect_service(majority, "on the old copies")
    await world.write(write_count + 5, majority)
    third.start()
    await world.expect_service(world.nodes, "after the repair")
    await asyncio.sleep(3)
    if not third.files("/set-aside/1/.*segment$"):
        fail(f"{third} has deleted the last copy of acknowledged writes")
    if KEPT not in await _read_status(majority[0]):
        fail("the status does not name the old files")
    return third


async def writes_after_the_damage_are_kept_until_a_person_removes_them(seed: int) -> World:
    world = await _create(seed, has_snapshots=False)
    node = await _lose_writes(world, 21, lambda one: _damage_frame(one, b"~W000002~"))
    await node.stop()
    node.start()
    await world.expect_service(world.nodes, "after a restart")
    await asyncio.sleep(3)
    if KEPT not in await _read_status(node):
        fail("the old files are forgotten after a restart")
    await node.run_function(_remove_old_files)
    await asyncio.sleep(12)
    if KEPT in await _read_status(node):
        fail("the status names files that are gone")
    if node.files("/set-aside/"):
        fail("a marker has outlived the old files")
    return world


async def a_metric_counts_the_copies_that_later_repairs_keep(seed: int) -> World:
    world = await _create(seed)
    node = await _lose_writes(world, 14, world.damage_log, elects=True)
    await _expect_kept_count(node, 1)
    await world.write(3)
    await node.stop()
    world.damage_log(node)
    node.start()
    await world.expect_service(world.nodes, "after the second repair")
    await _expect_kept_count(node, 2)
    for number, left_count in ((2, 1), (1, 0)):
        await node.run_function(partial(_remove_old_files, number))
        await _expect_kept_count(node, left_count)
    await world.expect_service(world.nodes, "without the old files")
    return world


async def _expect_kept_count(node: Node, count: int) -> None:
    await asyncio.sleep(12)
    if f"\netcdpy_repair_kept_copies {count}\n" not in (await node.request("/metrics"))[1]:
        fail(f"{node} does not report {count} kept copies")


def _remove_old_files(number: int = 1) -> int:
    files = OsFiles()

    def remove(path: str) -> None:
        try:
            files.unlink(path)
        except IsADirectoryError:
            for name in files.list_names(path):
                remove(f"{path}/{name}")
            files.rmdir(path)

    remove(f"{DATA}/member/set-aside/{number}")
    return 0


async def a_write_that_is_not_known_to_be_committed_is_kept(seed: int) -> World:
    world = await _create(seed, Mode.AUTO_REPAIR, has_snapshots=False)
    await _lose_writes(world, 1, lambda one: _damage_frame(one, b"~W000002~"))
    return world


async def writes_of_a_term_that_had_two_leaders_are_kept(seed: int) -> World:
    world = await _create(seed)
    await _lose_writes(world, 14, world.damage_log, elects=True)
    return world


async def old_files_are_deleted_after_the_leader_has_compacted_its_log(seed: int) -> World:
    world = await _create(seed)
    node, *others = world.nodes
    await world.write(32)
    await node.stop()
    world.damage_log(node)
    await world.write(40, others)
    node.start()
    return await _expect_deletion(world, node)


async def old_files_are_deleted_if_the_start_of_their_term_is_damaged(seed: int) -> World:
    world = await _create(seed, has_snapshots=False)
    node = world.nodes[0]
    await node.stop()
    segments = sorted(node.files(SEGMENTS).items())
    path, data = next(one for one in segments if b"~W000001~" in one[1])
    for earlier, content in segments[: segments.index((path, data))]:
        for offset in range(0, len(content.rstrip(b"\0")), 16):
            node.disk.flip(earlier, offset)
    for offset in range(0, data.index(b"~W000001~"), 16):  # the segment's header too
        node.disk.flip(path, offset)
    node.start()
    return await _expect_deletion(world, node)


async def a_member_heals_without_both_identity_files(seed: int) -> World:
    world = await _create(seed)
    for node, wal_dir in zip(world.nodes, ("", f"{DATA}-wal"), strict=False):
        if wal_dir:
            world.wipe(node)
            node.flags |= {"wal_dir": wal_dir, "snapshot_count": "10000"}
            node.start()
            await world.expect_service(world.nodes, "with a --wal-dir")
        await node.stop()
        for path in node.files(r"/etcdpy\.(format|store)$"):
            node.disk.flip(path, 20)
        node.start()
        await _expect_deletion(world, node)
    return world


async def new_machines_replace_repaired_members_after_a_recovery(seed: int) -> World:
    world = await _create(seed)
    survivor, *lost = world.nodes
    for node in lost:
        world.wipe(node)
        node.start()
        await world.expect_service(world.nodes, "after a repair")
    for node in lost:
        world.wipe(node)
        world.nodes.remove(node)
    await asyncio.sleep(8)
    if not await operator.recover(world, survivor):
        fail("the recovery was rejected")
    await world.expect_service([survivor], "after the recovery")
    began_s = KERNEL.now
    new = [world.add_node() for _ in lost]
    world.configure()
    for node in new:
        node.start()
    await world.expect_service(world.nodes, "on the new machines")
    if KERNEL.now - began_s > EVICT_AFTER_S / 2:
        fail(f"the new machines have waited for {KERNEL.now - began_s:.0f} s")
    await check_health(world)
    return world
