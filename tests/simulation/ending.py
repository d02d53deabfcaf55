"""The end of every run: all members restart from their newest snapshots; a backup is restored."""

from collections.abc import Sequence
from contextlib import suppress

from etcdpy.mvcc.engine.version_file import index_name, versions_name
from tests.simulation.engine.inspection import inspected
from tests.simulation.member import SimulatedMember
from tests.simulation.violation import Violation
from tests.simulation.world import World
from tests.sizes.round_trips import contents, differences, restored_from_backup

RESTARTS = "a member restarts from its newest snapshot"
RESTORES = "a restored backup has all keys, history, leases and users"
NO_LEAK = "only the store and the two newest snapshots keep version files"
#: Ticks until a snapshot holds all that a member has applied; expirations may still be applied.
SNAPSHOT_TICKS_MAX = 1_000
REMOVAL_TICKS_MAX = 200


def restart_and_restore(world: World, members: Sequence[SimulatedMember]) -> None:
    """One member takes a snapshot of its final state first; the others use the one they have."""
    for member in members:
        _check_files(world, member)
    chosen = members[world.plan.seed % len(members)]
    _take_snapshot(world, chosen)
    world.agreement.compare_digest(chosen, chosen.applied)
    with inspected(chosen.keys.store):
        expected = contents(chosen.keys.store)
    for member in members:
        again = _restart(world, member)
        if member is chosen:
            with inspected(again.keys.store):
                _compare(RESTARTS, differences(contents(again.keys.store), expected))
                restored = restored_from_backup(again.keys)
            _compare(RESTORES, differences(contents(restored), expected))


def _check_files(world: World, member: SimulatedMember) -> None:
    """Wait until the member has removed the version files that it does not need."""
    for _ in range(REMOVAL_TICKS_MAX):
        leaked = _leaked_names(world, member)
        if not leaked:
            return
        world.scheduler.run_until(world.scheduler.now + world.profile.tick)
    raise Violation(NO_LEAK, f"{member.id} keeps {sorted(leaked)}")


def _leaked_names(world: World, member: SimulatedMember) -> set[str]:
    runner = member.engine.runner
    numbers = {file.number for file in member.keys.store.engine.files}
    numbers.update(hold.number for held in runner._retention._held[-2:] for hold in held.sizes)
    names: set[str] = set()
    with suppress(FileNotFoundError):
        names.update(world.by_id[member.id].files.names(runner.directory.path))
    return names.difference(map(versions_name, numbers), map(index_name, numbers))


def _take_snapshot(world: World, member: SimulatedMember) -> None:
    for _ in range(SNAPSHOT_TICKS_MAX):
        is_whole = member.storage.snapshot_meta().index == member.applied
        if is_whole and not member.pump.is_entry_in_progress:
            return
        member.want_snapshot()
        world.scheduler.run_until(world.scheduler.now + world.profile.tick)
    raise Violation(RESTARTS, f"{member.id} takes no snapshot at {member.applied}")


def _restart(world: World, member: SimulatedMember) -> SimulatedMember:
    """Cut the power and start again; `World.boot` compares v3's history with the model."""
    machine = world.by_id[member.id]
    newest = member.storage.snapshot_meta().index
    world.end(machine, is_power_lost=True, is_in_write=False)
    world.boot(machine)
    again = machine.member
    if again is None or again.storage.snapshot_meta().index < newest:
        raise Violation(RESTARTS, f"{member.id} did not start from its snapshot at {newest}")
    world.agreement.compare_digest(again, again.applied)
    return again


def _compare(promise: str, parts: Sequence[str]) -> None:
    if parts:
        raise Violation(promise, f"these differ: {', '.join(parts)}")
