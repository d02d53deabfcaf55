"""Faults of machines, disks and the network. Each one ends by itself after a while."""

import errno
from contextlib import suppress

from etcdpy.base.errors import FatalError
from tests.simulation.machine import PendingCrash
from tests.simulation.member import SimulatedMember
from tests.simulation.network import Link
from tests.simulation.plan import Act, Action
from tests.simulation.scheduler import MS
from tests.simulation.world import World

SLOWNESS = 20  # how many times slower a slow disk is
# The delay of the messages that a stale leader receives, in election timeouts.
STALE_ELECTIONS = 2.5
SLOWNESSES = (20, 100, 400)  # how many times slower a slow link can be


def crash(world: World, action: Action) -> None:
    """Handle CRASH and STOP: end a member now, or during its next write."""
    machine = world.machine_at(action.a)
    is_crash = action.act is Act.CRASH
    pending_crash = PendingCrash(is_crash and action.c % 8 > 1, action.b * MS)
    member = machine.member
    if is_crash and action.c % 2 and member is not None and not member.is_busy:
        machine.pending_crash = pending_crash
        return
    machine.pending_crash = None
    if member is not None and not is_crash:
        with suppress(FatalError):
            member.storage.record_end()
    world.end(machine, is_power_lost=pending_crash.is_power_lost, is_in_write=is_crash)
    world.boot_later(machine, pending_crash.duration)


def partition(world: World, action: Action) -> None:
    """Handle PARTITION, ONE_WAY and ISOLATE_LEADER: block links for a while."""

    def unblock(ends: tuple[int, int]) -> None:
        world.network.unblock(*ends)

    for sender, receiver in _severed(world, action):
        world.network.block(sender, receiver)
        world.scheduler.after(action.b * MS, unblock, (sender, receiver))


def _severed(world: World, action: Action) -> list[tuple[int, int]]:
    ids = [machine.member_id for machine in world.machines if machine.member_id]
    if action.act is Act.ONE_WAY:
        sender = ids[action.a % len(ids)]
        receiver = ids[action.c % len(ids)]
        return [(sender, receiver)] if sender != receiver else []
    if action.act is Act.PARTITION:
        pairs = [(one, other) for one in ids for other in ids if one != other]
        return [(s, r) for s, r in pairs if (action.a >> s % 16 ^ action.a >> r % 16) & 1]
    leader = world.leader()
    if leader is None:
        return []
    out = [(leader.id, other) for other in ids if other != leader.id]
    into = [(receiver, sender) for sender, receiver in out]
    # In the last variant the learners stay with the leader. No number of them makes a quorum.
    voters = set(leader.core.state.voters) - {leader.id}
    leader_side = [other for other in ids if other not in voters]
    across = [(one, other) for one in leader_side for other in sorted(voters)]
    across += [(other, one) for one, other in across]
    return (out + into, out, into, across)[action.c % 4]


def make_stale(world: World, action: Action) -> None:
    """Handle STALE_LEADER: isolate the leader, except for delayed messages from one follower.

    It then considers itself the leader for longer than it is, and reads must still be correct. The
    follower's link is delayed first. The other links are blocked when the delayed messages arrive.
    """
    leader = world.leader()
    others = [machine.member_id for machine in world.machines if machine.member_id]
    if leader is None or len(others) < 3 or leader.id not in others:
        return
    leader_id = leader.id
    others.remove(leader_id)
    delayed_id = others[action.a % len(others)]
    link = world.network.link(delayed_id, leader_id)
    link.extra_delay = int(STALE_ELECTIONS * world.profile.election_ticks * world.profile.tick)
    ends = [(leader_id, other) for other in others]
    ends += [(other, leader_id) for other in others if other != delayed_id]

    def sever(_: None) -> None:
        if world.is_healed:
            return
        for sender, receiver in ends:
            world.network.block(sender, receiver)

    def restore(_: None) -> None:
        link.extra_delay = 0
        for sender, receiver in ends:
            world.network.unblock(sender, receiver)

    world.scheduler.after(link.extra_delay, sever, None)
    world.scheduler.after(2 * link.extra_delay, restore, None)


def slow_link(world: World, action: Action) -> None:
    """Handle SLOW_LINK: multiply a link's delays for a while."""
    ends = world.machine_at(action.a).member_id, world.machine_at(action.c).member_id
    _slow_down(world, world.network.link(*ends), action.b)


def _slow_down(world: World, link: Link, duration_ms: int) -> None:
    link.slowness = world.random.choice(SLOWNESSES)

    def restore(_: None) -> None:
        link.slowness = 1

    world.scheduler.after(duration_ms * MS, restore, None)


def cut(world: World, action: Action) -> None:
    """Handle CUT: drop the messages in flight between two members."""
    one = world.machine_at(action.a).member_id
    other = world.machine_at(action.c).member_id
    world.network.cut(one, other)
    world.network.cut(other, one)


def pause(world: World, action: Action) -> None:
    """Handle PAUSE: suspend a member for a while."""
    member = world.member_at(action.a)
    if member is not None:
        member.pause(world.scheduler.now + action.b * MS)


def slow_disk(world: World, action: Action) -> None:
    """Handle SLOW_DISK: slow down a member's disk for a while."""
    member = world.member_at(action.a)
    if member is None:
        return
    member.disk_slowness = SLOWNESS

    def restore(slow: SimulatedMember) -> None:
        slow.disk_slowness = 1

    world.scheduler.after(action.b * MS, restore, member)


def full_disk(world: World, action: Action) -> None:
    """Handle FULL_DISK: limit a disk's free space for a while."""
    machine = world.machine_at(action.a)
    machine.files.free_bytes = action.c % 200

    def free(_: None) -> None:
        machine.files.free_bytes = None

    world.scheduler.after(action.b * MS, free, None)


def fail_sync(world: World, action: Action) -> None:
    """Handle FAIL_SYNC: make a member's next fsync fail."""
    machine = world.machine_at(action.a)
    if machine.member is None:
        return

    def fail(operation: str, path: str) -> None:
        if operation in ("fdatasync", "fsync_dir"):
            machine.files.on_operation = None
            machine.has_sync_failed = True
            raise OSError(errno.EIO, "Input/output error", path)

    machine.files.on_operation = fail
