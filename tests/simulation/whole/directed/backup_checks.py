"""The check reports whether writes reach the backup that all members share."""

import asyncio
import time

from tests.simulation.whole.directed.late_writes import _expect_now, _order
from tests.simulation.whole.node import Node
from tests.simulation.whole.status_check import expect_check
from tests.simulation.whole.system.bucket import BUCKET, _target
from tests.simulation.whole.system.kernel import current_process
from tests.simulation.whole.world import Mode, World


async def _begin(seed: int, size: int) -> tuple[World, Node]:
    world = World(seed, Mode.JOIN, size)
    world.back_up_continuously()
    leader, *_ = await _order(world)
    await asyncio.sleep(5)
    await world.write(3)
    await asyncio.sleep(5)
    return world, leader


async def the_leader_ships_to_its_own_disk(seed: int) -> World:
    """It finds the timeline there, so only the followers can notice."""
    world, leader = await _begin(seed, 3)
    BUCKET.local[leader.machine.name] = dict(BUCKET.objects)
    await world.write(3)
    await asyncio.sleep(450)
    await _expect_now(world, "do not reach /backup")
    BUCKET.local.clear()
    await expect_check(world)
    return world


async def late_listings_and_an_idle_cluster_are_no_problem(seed: int) -> World:
    world, leader = await _begin(seed, 3)
    list_objects = BUCKET.list_objects

    def list_late(*arguments):
        is_follower = current_process() is not leader.process
        hidden_s = max(began_s, time.time() - 90)
        return (one for one in list_objects(*arguments) if not is_follower or one[2] < hidden_s)

    began_s = time.time()
    BUCKET.list_objects = list_late
    for step in range(64):
        await world.write(step < 33)
        await asyncio.sleep(10)
        await _expect_now(world)
    return world


async def a_wiped_share_is_reported_for_an_hour(seed: int) -> World:
    from etcdpy.server.monitoring import problem_rules

    problem_rules._HOUR_S = 200
    world, _ = await _begin(seed, 1)
    BUCKET.objects.clear()
    for pause_s, text in ((60, "lost its history"), (130, "lost its history"), (40, "")):
        await asyncio.sleep(pause_s)
        await _expect_now(world, text)
    return world


async def a_share_that_is_mounted_again_has_its_history(seed: int) -> World:
    world, leader = await _begin(seed, 1)
    BUCKET.local[leader.machine.name] = {}
    await asyncio.sleep(60)
    await _expect_now(world, "lost its history")
    BUCKET.local.clear()
    await expect_check(world)
    return world


async def a_member_starts_without_the_mount(seed: int) -> World:
    from etcdpy.server.backup.shipping import resuming

    resuming._YOUNG_MS = 5000
    world, leader = await _begin(seed, 1)
    leader.cut_power()
    BUCKET.local[leader.machine.name] = {}
    leader.start()
    await asyncio.sleep(60)
    await _expect_now(world, "was not mounted on m1")
    BUCKET.local.clear()
    await expect_check(world)
    return world


def _deny(*_) -> None:
    raise _target().BackupError("permission denied")


async def a_backup_that_never_worked_has_lost_nothing(seed: int) -> World:
    BUCKET.put = _deny
    world = World(seed, Mode.JOIN, 1)
    world.back_up_continuously()
    (node,) = world.nodes
    node.start()
    await asyncio.sleep(70)
    await _expect_now(world, "backup")
    await node.stop()
    del BUCKET.put
    node.start()
    await expect_check(world)
    await asyncio.sleep(30)
    await _expect_now(world)
    return world


async def a_backup_is_read_back_soon_after_a_long_outage(seed: int) -> World:
    """A day lasts 400 seconds here, and the backup is large enough to be read once a day."""
    from etcdpy.server.backup.shipping import verifying
    from etcdpy.server.monitoring import problem_rules

    verifying.AVERAGE_BYTES_PER_S = 1
    problem_rules._HOUR_S = 10
    verifying.PAUSE_MAX_S = problem_rules._DAY_S = 400
    world, _ = await _begin(seed, 1)
    BUCKET.put = _deny
    await world.write(1)
    await asyncio.sleep(900)
    await _expect_now(world, "has not been read back")
    del BUCKET.put
    await expect_check(world)
    return world


async def one_failed_reading_of_a_large_backup_is_soon_repeated(seed: int) -> World:
    from etcdpy.server.backup.shipping import verifying

    world, _ = await _begin(seed, 1)
    verifying.AVERAGE_BYTES_PER_S = 1
    get = BUCKET.get
    BUCKET.get = lambda name: _deny() if "/log/" in name else get(name)
    await asyncio.sleep(60)
    del BUCKET.get
    await asyncio.sleep(120)
    await _expect_now(world)
    return world
