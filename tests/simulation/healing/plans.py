"""Draws the plan of a self-healing run."""

from dataclasses import replace
from random import Random

from etcdpy.base.levels import LATEST
from tests.simulation.healing.timers import ELECTION, EVICT_AFTER, TICK
from tests.simulation.network import LinkFaults
from tests.simulation.plan import Act, Action, Healing, Plan, Profile, draw_action, draw_plan
from tests.simulation.scheduler import MS, SECOND, US

DURATION = 5 * SECOND
CLIENT_COUNT = 60

_CLIENT_ACTS = (Act.SET, Act.SET, Act.SWAP, Act.DELETE, Act.READ)
_FAULTS = {
    Act.CRASH: 10,
    Act.STOP: 3,
    Act.PARTITION: 4,
    Act.ISOLATE_LEADER: 3,
    Act.ONE_WAY: 2,
    Act.PAUSE: 1,
    Act.SLOW_LINK: 1,
    Act.SLOW_DISK: 1,
    Act.TRANSFER: 3,
    Act.SNAPSHOT: 3,
}


def self_healing(seed: int) -> Plan:
    """Return a plan for a cluster that repairs itself. One in four loses no disk at all."""
    random = Random(f"{seed}/healing")
    profile = _draw_profile(seed, random)
    assert profile.healing is not None
    acts = random.choices(list(_FAULTS), list(_FAULTS.values()), k=random.choice((0, 6, 20)))
    acts += [Act.REPLAY] * 8
    if random.random() < 0.75:
        acts += [Act.LOSE] * random.choice((2, 5, 12)) + [Act.BACK_UP] * 6
        acts += [Act.MOVE] * random.choice((0, 0, 1, 4))
        acts += [Act.OPERATE] * random.choice((0, 0, 2, 6))
    # In some runs, the faults gather around the founding of the cluster.
    power = random.choice((1, 1, 1, 4))
    actions = [
        draw_action(random, act, int(random.random() ** power * DURATION), profile) for act in acts
    ]
    actions = [_varied(random, action) for action in actions]
    if random.random() < 0.15:  # one machine has a lasting fault
        actions = [one._replace(a=seed) if one.act is Act.LOSE else one for one in actions]
    for act in random.choices(_CLIENT_ACTS, k=CLIENT_COUNT):
        actions.append(draw_action(random, act, random.randrange(DURATION), profile))
    spread = random.choice((MS, ELECTION, SECOND))
    for slot in range(
        profile.healing.machine_count if profile.healing.join else profile.voter_count
    ):
        actions.append(Action(random.randrange(spread), Act.START, slot, 0, 0))
    return Plan(seed, profile, tuple(sorted(actions)))


def _varied(random: Random, action: Action) -> Action:
    """Make some outages long enough for an eviction."""
    if action.act in (Act.LOSE, Act.MOVE):
        return action._replace(b=random.randrange(random.choice((10, 300, 1_000))))
    if action.act in (Act.CRASH, Act.PARTITION) and random.random() < 0.25:
        return action._replace(b=random.randrange(2 * EVICT_AFTER // MS))
    return action


def _draw_profile(seed: int, random: Random) -> Profile:
    size = random.choices((1, 2, 3, 4, 5), (1, 1, 14, 1, 3))[0]
    healing = Healing(
        join=random.choice(("", "", "list", "list", "dns")),
        machine_count=size + random.choice((0, 1, 1, 2)),
        is_guarded=random.random() < 0.6,
        is_first_alone=random.random() < 0.5,
        kill_share=random.choice((0.0, 0.1, 0.2)),
    )
    faults = LinkFaults(
        100 * US,
        random.choice((1, 4)) * MS,
        loss=random.choice((0, 0, 0.03)),
        duplication=random.choice((0, 0.05)),
        reordering=random.choice((0, 0.05)),
        overtaken_max=ELECTION,
    )
    return replace(
        draw_plan(seed, 1, size).profile,
        groups=(),
        faults=faults,
        tick=TICK,
        election_ticks=ELECTION // TICK,
        heartbeat_ticks=1,
        sync_min=200 * US,
        sync_max=2 * MS,
        snapshot_count=random.choice((15, 1_000)),
        tail_count=random.choice((0, 5)),
        turns_max=1,  # the level is raised only in runs with a ledger or with v3
        slice_keys=0,
        founding_level=LATEST,
        level_max=LATEST,
        healing=healing,
    )
