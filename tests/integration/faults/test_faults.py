"""A cluster under load keeps its guarantees under each fault, and under combinations of them.

ETCDPY_SEED replays the choices of a failed run, but not its timing. A label `SEED.NUMBER` replays
just that round of the campaign. ETCDPY_SOAK_S is the duration of the campaign.
"""

import itertools
import shutil
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

import pytest

from tests.harness.deadlines import DEADLINE_S, LONG_DEADLINE_S
from tests.harness.ports import free_port
from tests.harness.process import Kind, wait_until
from tests.harness.reference import is_at_least
from tests.harness.soak import SOAK_S, STRIKES, draw_seed, reporting_seed
from tests.integration.campaign import (
    FAST,
    PADDING,
    Clients,
    Plan,
    Strike,
    Tally,
    draw_plan,
    run_round,
)
from tests.integration.nemesis import Fault
from tests.integration.round_ending import Sizes
from tests.integration.sessions import Target
from tests.sizes.writes import Reach

HOLD_S = 0.8
#: Longer pauses than in the campaign, because the clients use more CPU time than the faults.
SHORT_PAUSE_S = 0.15
SNAPSHOT_COUNT = 150
TAIL_COUNT = 150
OPTIONS = (*FAST, "--strict-reconfig-check=false", "--snapshot-count", str(SNAPSHOT_COUNT))
SHORT_SIZES = Sizes(2, Reach(256 * 1024, 2 << 20, key_count=1_024, request_count=64))

ENDS = [Fault.KILL_ALL, Fault.KILL_BUSY, Fault.FLAP]
ONE_WAY = [Fault.ONE_WAY, Fault.ONE_WAY_FROM_LEADER, Fault.ONE_WAY_TO_LEADER]
#: Each group runs on one cluster, one fault after another. Every group costs three member starts.
GROUPS: dict[str, tuple[int, list[Fault]]] = {
    "kills": (3, [Fault.KILL_ONE, Fault.KILL_LEADER, Fault.KILL_MAJORITY, *ENDS]),
    "pauses": (3, [Fault.PAUSE_ONE, Fault.PAUSE_LEADER, Fault.PAUSE_MAJORITY, Fault.CLOCKS]),
    "partitions": (3, [Fault.SPLIT, Fault.LEADER_IN_MINORITY, Fault.ISOLATE_EACH, *ONE_WAY]),
    "bad-links": (3, [Fault.SLOW, Fault.LOSSY, Fault.ROLLING_RESTART]),
    "members": (3, [Fault.REPLACE, Fault.CHURN]),
    "held-back": (3, [Fault.HOLD_BACK]),
    "from-one": (1, [Fault.RESIZE]),
    "five": (5, [Fault.KILL_MAJORITY, Fault.LEADER_IN_MINORITY]),
}
#: Each of these faults is also in another group.
LONG = {"five"}


def short_plan(seed: str, size: int, faults: Sequence[Fault]) -> Plan:
    strikes = tuple(Strike((fault,), HOLD_S, delay_s=0.2) for fault in faults)
    return Plan(
        seed, size, OPTIONS, SNAPSHOT_COUNT, sessions=4, strikes=strikes, pause_s=SHORT_PAUSE_S
    )


def with_short_tail(plan: Plan) -> Plan:
    """Return a plan (etcdpy only) in which a lagging member needs a snapshot sooner."""
    tail = ("--experimental-snapshot-catchup-entries", str(TAIL_COUNT))
    return replace(plan, options=(*plan.options, *tail), tail_count=TAIL_COUNT)


def test_every_fault_is_in_a_group() -> None:
    short = [faults for name, (_, faults) in GROUPS.items() if name not in LONG]
    assert {fault for faults in short for fault in faults} == set(Fault)


@pytest.mark.slow
@pytest.mark.parametrize(
    "group",
    [pytest.param(name, marks=[pytest.mark.soak] if name in LONG else []) for name in GROUPS],
)
def test_guarantees_hold(tmp_path: Path, group: str) -> None:
    seed = draw_seed()
    with reporting_seed(seed):
        plan = with_short_tail(short_plan(seed, *GROUPS[group]))
        plan = replace(plan, padding=PADDING, sizes=SHORT_SIZES, work_min=11, is_current=True)
        plan = replace(plan, has_linearizable_gets=True)
        tally = run_round(Kind.ETCDPY, tmp_path, plan)
        assert tally.outcomes["acknowledged"] > 10, tally
        assert tally.outcomes["v3 acknowledged"] > 10, tally
        assert min(tally.events, tally.v3["events"]) > 10, tally
        assert tally.v3["leases"] > 0, tally
        assert tally.restores == 1, tally


def test_the_clients_of_a_failed_round_are_stopped() -> None:
    unreachable = [Target("m1", f"http://127.0.0.1:{free_port()}")]
    clients = Clients()
    clients.start(lambda: unreachable, ["m1"], replace(short_plan("0", 1, []), is_current=True))
    wait_until(lambda: clients.record.outcomes["unsent"] > 0, DEADLINE_S, "a request")
    with pytest.raises(ZeroDivisionError), clients:
        raise ZeroDivisionError
    assert clients.sessions
    assert clients.watches
    threads = (*clients.sessions, *clients.watches, clients.robust.thread)
    assert not any(thread.is_alive() for thread in threads)


@pytest.mark.live
@pytest.mark.soak
def test_the_reference_passes_the_same_test(tmp_path: Path) -> None:
    faults = [Fault.KILL_ALL, Fault.LEADER_IN_MINORITY, Fault.ONE_WAY_TO_LEADER, Fault.REPLACE]
    seed = draw_seed()
    with reporting_seed(seed):
        # etcd's leases can expire early: a former leader accepts renewals that the new one never
        # sees.
        plan = replace(short_plan(seed, 3, faults), has_leases=False)
        plan = replace(plan, is_current=is_at_least("3.5.21"))  # for its progress notifications
        run_round(Kind.ETCD, tmp_path, plan)


@pytest.mark.soak
@pytest.mark.timeout(SOAK_S + LONG_DEADLINE_S)
def test_guarantees_hold_in_a_long_campaign(
    tmp_path: Path, record_property: Callable[[str, object], None]
) -> None:
    """Run rounds, each on a new cluster, until the time is up."""
    seed = draw_seed()
    record_property("tally", f"ETCDPY_SEED={seed}: {run_campaign(tmp_path, seed)}")


def run_campaign(directory: Path, seed: str) -> Tally:
    """Run the rounds `SEED.0`, `SEED.1`, ... or the one that `seed` names."""
    tally = Tally()
    end_s = time.monotonic() + SOAK_S
    for number in itertools.count():
        label = seed if "." in seed else f"{seed}.{number}"
        with reporting_seed(label):
            shown = run_round(Kind.ETCDPY, directory / label, draw_plan(label, STRIKES))
        print(f"{label}: {shown}\n", flush=True)
        tally.add(shown)
        shutil.rmtree(directory / label)
        if label == seed or time.monotonic() > end_s:
            break
    return tally
