"""After kill -9 or SIGTERM under load, each acknowledged write exists once, at its index.

This covers v2 indexes and v3 revisions. v3 writes must not change the v2 index, and every increment
of that index is accounted for.

ETCDPY_SEED replays the choices of a failed run (not its timing); ETCDPY_SOAK_ROUNDS is the number
of rounds in soak runs.
"""

import os
import random
import secrets
import signal
import threading
import time
from contextlib import closing
from dataclasses import dataclass

import pytest

from tests.harness.client import Connection, query
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Launcher, Member, wait_until
from tests.harness.reference import is_at_least
from tests.integration.durability_checker import Tree, find_faults, read_tree
from tests.integration.load import COUNTERS, Action, Write, start_writers
from tests.integration.robust_clients import RobustClients
from tests.integration.sessions import Target
from tests.robustness import Traffic

pytestmark = pytest.mark.slow

pytest_plugins = ("tests.harness.plugin",)

WRITERS = 8
V3_TRAFFIC = Traffic(3, kept_revisions=100, has_progress=False)
V3_PACE_S = 0.01
LOAD_S = (0.1, 0.8)
HISTORY = 1000
# From several snapshots per round to none at all.
SNAPSHOT_COUNTS = (20, 100, 700, 100_000)
ROUNDS_PER_DATA_DIR = 20
SOAK_ROUNDS = int(os.environ.get("ETCDPY_SOAK_ROUNDS", "200"))


@dataclass(frozen=True, slots=True)
class Round:
    """What one round does, drawn from the seed."""

    label: str
    load_s: float
    ending: signal.Signals
    snapshot_count: int
    crash_while_starting_s: float | None


def draw_round(label: str, source: random.Random) -> Round:
    ending = signal.SIGTERM if source.random() < 0.2 else signal.SIGKILL
    starting = source.uniform(0.05, 0.6) if source.random() < 0.25 else None
    load_s = source.uniform(*LOAD_S)
    snapshot_count = source.choice(SNAPSHOT_COUNTS)
    return Round(label, load_s, ending, snapshot_count, starting)


def start(member: Member, snapshot_count: int) -> None:
    member.options = ("--snapshot-count", str(snapshot_count))
    member.start()


def make_counters(member: Member) -> None:
    for i in range(COUNTERS):
        assert member.request("PUT", f"/v2/keys/n/{i}", {"value": "0"}).status == 201


def write_until_stopped(member: Member, plan: Round, v3: RobustClients) -> list[Write]:
    """Stop the member under load, and return the v2 writes."""
    ending = threading.Event()
    v3_count = v3.acknowledged_count()
    writers = start_writers(member.client_url, WRITERS, plan.label, ending)

    def has_load() -> bool:
        count = sum(len(writer.writes) for writer in writers)
        return count > WRITERS and v3.acknowledged_count() > v3_count + 1

    time.sleep(plan.load_s)
    wait_until(has_load, DEADLINE_S, "writes of both APIs")
    ending.set()
    assert member.stop(plan.ending) == -plan.ending
    for thread in writers:
        thread.join(DEADLINE_S)
        assert not thread.is_alive(), f"{thread.name} is still waiting for a response"
    faults = [fault for writer in writers for fault in writer.faults]
    assert not faults, faults[:10]
    return [write for writer in writers for write in writer.writes]


def restart(member: Member, plan: Round) -> range:
    """Restart the member, maybe with a crash during start-up; return the possible start counts."""
    if plan.crash_while_starting_s is None:
        start(member, plan.snapshot_count)
        return range(1, 2)
    member.launch()
    time.sleep(plan.crash_while_starting_s)
    member.kill()
    start(member, plan.snapshot_count)
    return range(1, 3)


def check_history(member: Member, writes: list[Write], index: int, source: random.Random) -> None:
    """Read some acknowledged writes back as watch events."""
    recent = [w for w in writes if w.index is not None and w.index > index - HISTORY + 50]
    with Connection(member.client_url) as connection:
        for write in source.sample(recent, min(10, len(recent))):
            path = query(f"/v2/keys{write.key}", wait="true", waitIndex=write.index or 0)
            event = connection.request("GET", path).json()
            wanted = "create" if write.action is Action.APPEND else str(write.action)
            assert (event["action"], event["node"]["modifiedIndex"]) == (wanted, write.index)


def run_rounds(member: Member, seed: str, rounds: int) -> None:
    """Run `rounds` consecutive rounds on one data directory."""
    source = random.Random(seed)
    start(member, source.choice(SNAPSHOT_COUNTS))
    make_counters(member)
    before = read_tree(member.client_url)
    targets = [Target(member.name, member.client_url)]
    traffic = V3_TRAFFIC
    if member.kind is Kind.ETCD and not is_at_least("3.5.16"):
        # Its watches miss a deletion at the compacted revision.
        traffic = traffic._replace(has_compactions=False)
    with closing(RobustClients(lambda: targets, seed, V3_PACE_S, traffic)) as v3:
        for number in range(rounds):
            plan = draw_round(f"{seed}.{number}", source)
            writes = write_until_stopped(member, plan, v3)
            restarts = restart(member, plan)
            after = read_tree(member.client_url)
            faults = find_faults(before, writes, after, restarts)
            assert not faults, (plan, len(writes), faults[:10])
            check_history(member, writes, after.index, source)
            before = after
        v3.finish()
    v3.check(member.kind)
    assert member.stop() < 0
    member.start()
    after = read_tree(member.client_url)
    assert after == Tree(before.index + 1, before.files)


def run_seeded(member: Member, rounds: int) -> None:
    seed = os.environ.get("ETCDPY_SEED") or f"{secrets.randbits(32):08x}"
    try:
        run_rounds(member, seed, rounds)
    except BaseException as error:
        test = os.environ.get("PYTEST_CURRENT_TEST", "").partition(" ")[0]
        error.add_note(f"again: ETCDPY_SEED={seed} pytest '{test}'")
        raise


@pytest.mark.parametrize("campaign", range(2))
def test_nothing_acknowledged_is_lost(launch_etcdpy: Launcher, campaign: int) -> None:
    run_seeded(launch_etcdpy(), rounds=5)


@pytest.mark.live
def test_the_reference_passes_the_same_test(launch_etcdpy: Launcher) -> None:
    run_seeded(launch_etcdpy(kind=Kind.ETCD), rounds=2)


LONE_WRITES = [
    ("PUT", "/v2/keys/a", {"value": "1"}),
    ("POST", "/v2/keys/q", {"value": "2"}),
    ("PUT", "/v2/keys/a?prevValue=1", {"value": "3"}),
    ("PUT", "/v2/keys/d?dir=true", {}),
    ("DELETE", "/v2/keys/a", None),
]


def test_a_single_write_is_on_disk_when_it_is_acknowledged(launch: Launcher) -> None:
    """No later write can flush it to the disk before the kill."""
    member = launch().start()
    for restarts, (method, target, form) in enumerate(LONE_WRITES):
        response = member.request(method, target, form)
        member.kill()
        assert (response.status in (200, 201), response.index) == (True, 4 + 2 * restarts)
        member.start()
        assert member.request("GET", "/v2/keys/").index == response.index + 1
        path = query("/v2/keys/", recursive="true", wait="true", waitIndex=response.index)
        event = member.request("GET", path)
        assert event.json() == response.json()


@pytest.mark.soak
@pytest.mark.parametrize("part", range(-(-SOAK_ROUNDS // ROUNDS_PER_DATA_DIR)))
def test_nothing_acknowledged_is_lost_in_many_rounds(launch_etcdpy: Launcher, part: int) -> None:
    run_seeded(launch_etcdpy(), min(ROUNDS_PER_DATA_DIR, SOAK_ROUNDS - part * ROUNDS_PER_DATA_DIR))
