"""The actions that only self-healing runs have, besides the usual faults."""

from collections.abc import Callable
from functools import partial
from typing import Any

from etcdpy.cluster.membership import admission
from etcdpy.cluster.membership.conf_changes import change_to_add, change_to_remove
from etcdpy.consensus.status import Status
from etcdpy.tree.members import Member, list_members, set_cluster_size
from tests.simulation import lost_disks
from tests.simulation.healing.machine import Copy, HealingMachine, address
from tests.simulation.healing.timers import ELECTION
from tests.simulation.healing.world import HealingWorld, Observer
from tests.simulation.plan import SLOT_COUNT, Act, Action
from tests.simulation.scheduler import MS

#: The IDs of members that the operator adds begin above those of machines without a store.
FIRST_ADDED_ID = 1_000


def start(world: HealingWorld, action: Action) -> None:
    """Handle START: turn a machine on."""
    machine = world.machine_at(action.a)
    machine.is_on = not machine.is_dead
    if machine.is_down:
        world.boot(machine)


def lose(world: HealingWorld, action: Action) -> None:
    """Handle LOSE: a disk is wiped, damaged or rolled back, or its machine dies."""
    machine, kind = world.machine_at(action.a), action.c % 10
    member_id, is_whole = machine.member_id, world.can_spare(machine.member_id)
    if not machine.is_on or world.is_healed:
        return
    if world.healing.is_guarded and not is_whole:  # it strikes as soon as the last repair ends
        world.scheduler.after(ELECTION, partial(lose, world), action)
        return
    world.may_be_stuck |= not is_whole
    world.kill_count = 0
    if kind < 3 and _roll_back(world, machine, action):
        return
    if kind in (3, 4, 5) and machine.member is not None:
        world.wiped_ids.add(member_id)
        world.lost_ids.add(member_id)
        machine.experienced_at = None
        lost_disks.damage_file(world, action)
        return
    if kind == 6 and world.healing.join:
        world.count("healing: machines that died")
        machine.is_on, machine.is_dead = False, True
    world.wipe(machine, action.b * MS)
    if not world.healing.is_guarded and action.c % 7 == 0:
        lose(world, action._replace(a=action.a + 1, c=action.c // 7 * 10 + 9))


def back_up(world: HealingWorld, action: Action) -> None:
    """Handle BACK_UP: copy every disk, unless its member could elect itself from the copy."""
    for machine in world.machines:
        member = machine.member
        if member is None or machine.is_damaged or member.id in world.observers:
            continue
        if len(member.core.state.voters) > 1 and not Status(member.core).has_unapplied_change:
            files = machine.files.crash(1.0)
            machine.copies.append(Copy(files, member.id, member.core.state.log.last_index))


def _roll_back(world: HealingWorld, machine: HealingMachine, action: Action) -> bool:
    """Start from a copy that the leader can recognize as old, if there is one."""
    leader = world.leader()
    if leader is None or not machine.copies or machine.member is leader:
        return False
    copy, state = machine.copies[action.c // 10 % len(machine.copies)], leader.core.state
    until = world.scheduler.now + action.b * MS + 5 * ELECTION
    if copy.member_id in state.removed:
        observer = Observer(0, 0, until)
    elif (
        copy.member_id in state.progress and state.progress[copy.member_id].match > copy.last_index
    ):
        observer = Observer(leader.id, state.term, until)
    else:
        return False
    world.count("healing: rollbacks")
    world.wipe(machine, action.b * MS)
    world.identify(machine, copy.member_id)
    world.wiped_ids.add(copy.member_id)
    world.checker.rolled_back(copy.member_id, observer)
    machine.files = copy.files.crash(1.0)
    world.boot_later(machine, action.b * MS)
    return True


def move(world: HealingWorld, action: Action) -> None:
    """Handle MOVE: restart a machine at another address, and the joiners with updated flags."""
    machine = world.machine_at(action.a)
    if not world.checks.roster or (world.healing.is_guarded and not world.can_spare(0)):
        return
    world.count("healing: address changes")
    world.move_count += 1
    is_reused = world.vacant_urls and action.c % 2
    url = world.vacant_urls.pop() if is_reused else address(SLOT_COUNT + world.move_count)
    world.vacant_urls.append(machine.url)
    machine.url = url
    for one in world.machines:
        if one is machine or (one.process is not None and one.process.joiner is not None):
            world.end(one, is_power_lost=False, is_in_write=False)
            world.boot_later(one, action.b * MS if one is machine else 0)


def operate(world: HealingWorld, action: Action) -> None:
    """Handle OPERATE: change the members or the size by hand, whatever the cluster is doing."""
    contacted, roster, kind = world.member_at(action.a), world.checks.roster, action.c % 5
    if contacted is None or not roster:
        return
    world.may_be_stuck = True
    member_id = list(roster)[action.b % len(roster)]
    taken = {url for _, urls in roster.values() for url in urls}
    free = [one for one in world.machines if one.url not in taken and one.member_id not in roster]
    if kind == 0 and world.healing.join:
        contacted.propose_without_result(set_cluster_size(2 + action.b % 4, contacted.now_ns))
        return
    if kind == 1 and roster[member_id][0]:
        change = change_to_add(Member(member_id, roster[member_id][1]))
    elif kind in (2, 3) and free and not free[0].is_dead:
        machine = free[0]
        machine.is_on = machine.is_added = True
        if machine.is_rejected or machine.is_down:
            world.wipe(machine, action.b % 100 * MS)
        added = Member(FIRST_ADDED_ID + action.b, (machine.url,), is_learner=kind == 2)
        change = change_to_add(added)
    else:
        world.removal_count += 1
        change = change_to_remove(member_id)
    if not admission.find_unbound(change, list_members(contacted.tree), contacted.bindings):
        world.note(f"operator {change.kind} {change.member_id}")
        contacted.propose_change(change)


def replay(world: HealingWorld, action: Action) -> None:
    """Handle REPLAY: deliver an earlier join request again."""
    leader = world.leader()
    if leader is not None and world.requests:
        source, request = world.requests[action.a % len(world.requests)]
        world.fetch(source, world.by_id[leader.id].url, request, lambda _: None)


HANDLERS: dict[Act, Callable[[Any, Action], None]] = {
    Act.START: start,
    Act.LOSE: lose,
    Act.BACK_UP: back_up,
    Act.MOVE: move,
    Act.OPERATE: operate,
    Act.REPLAY: replay,
}
