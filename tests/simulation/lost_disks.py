"""Runs in which any file is damaged at any moment.

A member that cannot start afterwards is lost. All invariants hold in these runs, but a cluster that
has lost its quorum need not make progress.

A member that refuses to start must change no file.
"""

from dataclasses import replace
from heapq import merge
from os.path import basename
from random import Random

from etcdpy.store.directory.layout import VERSIONS_NAME
from tests.simulation.directed import busy_engine
from tests.simulation.plan import FAULT_GROUPS, Act, Action, Plan, draw_action, draw_plan
from tests.simulation.scheduler import MS
from tests.simulation.world import World

ACTION_COUNT = 400
#: Added to the seed, so that the plan differs from the beginning of the seed's long run.
SEED_OFFSET = 1 << 32

_WEIGHTS = {
    **FAULT_GROUPS["crash"],
    **FAULT_GROUPS["partition"],
    **FAULT_GROUPS["membership"],
    Act.SNAPSHOT: 10,
}


def lost_disks(seed: int) -> Plan:
    """Return a plan that mixes damaged files with other faults and membership changes."""
    random = Random(f"{seed}/lost disks")
    _, profile, actions = draw_plan(seed + SEED_OFFSET, ACTION_COUNT)
    profile = replace(profile, snapshot_count=random.choice((3, 10, 40)))
    if random.random() < 0.25:
        return _with_damaged_engine(seed, random)
    # That fault needs the other snapshot to be intact, and real sizes take too long here.
    kept = [one for one in actions if one.act not in (Act.DAMAGE_SNAPSHOT, Act.SIZED)]
    acts = random.choices(list(_WEIGHTS), list(_WEIGHTS.values()), k=random.choice((0, 10, 25)))
    acts += [Act.DAMAGE_FILE] * random.choice((1, 2, 8))
    # In half of the runs, the faults gather around the founding of the cluster.
    power = random.choice((1, 4))
    added = [
        draw_action(random, act, int(random.random() ** power * kept[-1].at), profile)
        for act in acts
    ]
    late_count = random.choice((0, 0, 1, 2))
    added += [Action(0, Act.STOP, slot, random.randrange(1_000), 0) for slot in range(late_count)]
    return Plan(seed, profile, tuple(merge(kept, sorted(added), key=lambda action: action.at)))


def _with_damaged_engine(seed: int, random: Random) -> Plan:
    """Return a plan whose members have many version files."""
    _, profile, actions = busy_engine(random.randrange(1 << 16))
    changed = [
        one._replace(act=Act.DAMAGE_FILE) if one.act is Act.DAMAGE_SNAPSHOT else one
        for one in actions[:ACTION_COUNT]
    ]
    return Plan(seed, profile, tuple(changed))


def damage_file(world: World, action: Action) -> None:
    """DAMAGE_FILE: flip a bit in any file, truncate it or remove it, while its member is down.

    The end of the log is recorded first, because damage to the last second is a stated limit.
    """
    machine = world.machine_at(action.a)
    random = Random(action.c)
    member = machine.member
    if member is None or machine.is_disk_faulty or machine.files.on_operation is not None:
        return
    member.storage.record_end()
    world.end(machine, is_power_lost=random.random() < 0.5, is_in_write=False)
    files = machine.files
    contents = {path: data for path, data in sorted(files.contents().items()) if data}
    # Version files exist only late in a run, so they are preferred once they do.
    versions = [path for path in contents if VERSIONS_NAME in path]
    path = random.choice(versions if versions and random.random() < 0.5 else list(contents))
    data = contents[path]
    # Half of the damage is near the end of the data, where it looks most like a torn write.
    used = len(data.rstrip(b"\0")) or 1
    offset = random.choice((random.randrange(len(data)), max(0, used - random.randint(1, 40))))
    how = random.choice(("flipped", "flipped", "truncated", "removed"))
    if how == "flipped":
        files.flip(path, offset, 1 << random.randrange(8))
    elif how == "truncated":
        files.poke(path, data[:offset])
    else:
        files.remove(path)
    world.note(f"{how} {path} of {machine.member_id} at {offset}")
    world.count(f"damage: files of the kind .{basename(path).rpartition('.')[2]}")
    machine.is_damaged = True
    world.boot_later(machine, action.b * MS)
