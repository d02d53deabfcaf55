"""The end of a self-healing run: the cluster regains its size, and then stays as it is."""

from etcdpy.base.levels import SELF_HEALING
from etcdpy.tree.command import Command, CommandKind
from etcdpy.tree.members import cluster_size, list_members
from tests.simulation.healing.checks import REPAIRS_MAX
from tests.simulation.healing.machine import HealingMachine
from tests.simulation.healing.timers import ELECTION, EVICT_AFTER, PROMOTE_AFTER
from tests.simulation.healing.world import HealingWorld
from tests.simulation.member import SimulatedMember
from tests.simulation.violation import Violation

REGAINS_SIZE = "after healing, the cluster regains its size"
STAYS = "a cluster that has its size makes no further change"

TIMEOUT_ELECTIONS = 150
#: The time for which a cluster that seems to have lost its quorum may still recover.
STUCK_ELECTIONS = 15
#: Longer than any of the timers that could still cause a change.
QUIET = PROMOTE_AFTER + EVICT_AFTER


def finish(world: HealingWorld) -> None:
    """Heal, and wait for the repairs."""
    world.heal()
    if not world.has_losses:
        world.count("healing: runs with only crashes and partitions")
    scheduler = world.scheduler
    scheduler.run_until(scheduler.now + 3 * ELECTION)  # for the requests in flight
    stuck_count = 0
    for _ in range(TIMEOUT_ELECTIONS):
        scheduler.run_until(scheduler.now + ELECTION)
        problem = _find_problem(world)
        if not problem:
            _check_quiet(world)
            return
        limit = _find_limit(world) if world.may_be_stuck and not world.must_heal else ""
        stuck_count = stuck_count + 1 if limit else 0
        if stuck_count > STUCK_ELECTIONS:
            world.count(f"healing: runs that end {limit}")
            return
    raise Violation(REGAINS_SIZE, f"{problem}; the members are {world.checks.roster}")


def _find_problem(world: HealingWorld) -> str:
    """Describe what the cluster still has to repair, or return an empty string."""
    leader, roster = world.leader(), world.checks.roster
    if leader is None or leader.id not in roster or leader.level.current < SELF_HEALING:
        return "no leader can make changes"
    running = {one.id for one in world.alive() if one.id not in world.lost_ids} & roster.keys()
    for machine in world.machines:
        if machine.member_id in running:
            is_misplaced = machine.url not in roster[machine.member_id][1]
            if is_misplaced or machine.member.applied < world.agreement.truth.committed:
                return f"{machine.member_id} is behind, or has not updated its address"
        elif machine.is_on and not _needs_operator(world, machine, running):
            return f"machine {machine.slot} has no member"
    return _find_due_change(world, leader, running)


def _find_due_change(world: HealingWorld, leader: SimulatedMember, running: set[int]) -> str:
    """Describe the change that the leader still has to make, or return an empty string."""
    size, voters = cluster_size(leader.tree), {*leader.core.state.voters}
    learners = world.checks.managed_ids & {*leader.core.state.learners}
    if world.healing.join and not size:
        return "the cluster has no size"
    if learners & running and (not size or len(voters) < size):
        return "a learner is not promoted"
    if learners & running and len(voters) == size and voters - running:
        return "a standby has not taken over"
    if learners - running and 0 < size < len(voters) + len(learners):
        return "a lost standby is not removed"
    return "" if 2 * len(voters & running) > len(voters) else "there is no quorum"


def _needs_operator(world: HealingWorld, machine: HealingMachine, running: set[int]) -> bool:
    """Return whether a machine without a member is in one of the cases that are not repaired."""
    checks, joiner = world.checks, machine.process and machine.process.joiner
    if machine.is_rejected or joiner is None:
        return machine.is_rejected
    old_id = next((one for one, (_, urls) in checks.roster.items() if machine.url in urls), 0)
    if not old_id:
        return not world.healing.join
    return (
        old_id in running
        or (checks.roster[old_id][0] and old_id not in checks.managed_ids)
        or (old_id != joiner.request.former_id and joiner.request.former_id in checks.roster)
        or (checks.loss_counts[old_id] >= REPAIRS_MAX and _is_limited(world, old_id))
    )


def _is_limited(world: HealingWorld, member_id: int) -> bool:
    """Return whether the leader counts all repairs of a member. It may skip interrupted ones."""
    leader = world.leader()
    member = next((one for one in list_members(leader.tree) if one.id == member_id), None)
    is_counted = member and (not member.is_learner or leader.core.state.progress[member_id].match)
    return bool(is_counted) and len(member.repairs) >= REPAIRS_MAX


def _find_limit(world: HealingWorld) -> str:
    """Return why the losses of this run rule out repairs, or ""."""
    members = [one for one in world.alive() if one.id in world.checks.roster]
    running = {one.id for one in members} - world.lost_ids
    confs = (world.agreement.truth.conf, *(one.core.state.conf for one in members))
    leader = world.leader()
    if leader is None:
        is_lost = any(2 * len(running & {*one.voters}) <= len(one.voters) for one in confs)
        return "without a quorum" if is_lost else ""
    absent = [one for one in list_members(leader.tree) if one.id not in running]
    if absent and leader.level.current < SELF_HEALING:
        return "with a disk that was lost before feature level 7"
    if any(not one.name and one.id in leader.bindings.records.stores for one in absent):
        return "with a disk that was lost during its admission"
    return ""


def _check_quiet(world: HealingWorld) -> None:
    """Write through each member, and let every old join request arrive once more."""
    checks, leader = world.checks, world.leader()
    before, members = checks.roster, [one for one in world.alive() if one.id in checks.roster]
    count, waiting = checks.change_count, {one.id for one in members} - world.lost_ids
    for member in members:
        _probe(member, waiting)
    for source, request in list(world.requests):
        world.fetch(source, world.by_id[leader.id].url, request, lambda _: None)
    world.scheduler.run_until(world.scheduler.now + QUIET // 2)
    for member in members:
        if member.id in waiting:  # a write that arrives in a snapshot gets no response
            _probe(member, waiting)
    world.scheduler.run_until(world.scheduler.now + QUIET - QUIET // 2)
    if checks.change_count > count:
        raise Violation(STAYS, f"from {before} to {checks.roster}")
    if waiting:
        raise Violation(REGAINS_SIZE, f"{sorted(waiting)} cannot write")
    for member in members:
        world.agreement.compare_digest(member, member.applied)
    is_full = {*leader.core.state.voters} <= {one.id for one in members}
    world.count(
        f"healing: runs that end {'whole' if is_full else 'with a voter to replace by hand'}"
    )


def _probe(member: SimulatedMember, waiting: set[int]) -> None:
    command = Command(CommandKind.SET, member.now_ns, b"/1/probe", b"probe")
    member.propose(command, lambda outcome: outcome and waiting.discard(member.id))
