"""Under load, a cluster repairs wipes, bit flips, full disks and new addresses without an operator.

The clients and their checks are those of `tests/integration/campaign.py`. ETCDPY_SEED and
ETCDPY_SOAK_S work as in `tests/integration/test_faults.py`.
"""

import itertools
import random
import shutil
import time
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from etcdpy import Client
from etcdpy.http.grpc.client_connection import Status
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.pb.errors import NO_SPACE
from tests.harness.blocking_client import BlockingClient
from tests.harness.cluster import ClusterMember
from tests.harness.healing import DEADLINE_S, HealingCluster
from tests.harness.loop_disk import LoopDisk, open_or_skip
from tests.harness.process import wait_until
from tests.harness.soak import SOAK_S, draw_seed, reporting_seed
from tests.integration.campaign import Clients, Plan, Round, RoundFailedError, Tally
from tests.integration.storage import full_disks
from tests.integration.storage.campaign import storage_options
from tests.integration.storage.members import set_file_bytes
from tests.server.healing.nemesis import HEAL_DEADLINE_S, Fault, HealingNemesis
from tests.sizes.draws import Padding

#: Room for the reserve, and for a log that is set aside beside the new one.
DISK_BYTES = 512 << 20
#: The longest that a round may take after the time is up.
ROUND_DEADLINE_S = 600
#: Each round injects these faults in random order.
FAULTS = (*Fault, Fault.WIPE, Fault.FLIP_STOPPED, Fault.FLIP_RUNNING, Fault.FLIP_RUNNING)
#: Values of more than 512 bytes are read from the version files.
PADDING = Padding(0.3, 4096)
PAUSE_S = 0.2
#: Values that no client overwrites, so that damage to them stays until it is repaired.
COLD = {b"cold/%03d" % number: b"%03d" % number * 1000 for number in range(100)}


def make_cluster(stack: ExitStack, directory: Path, source: random.Random):
    """Return a cluster that has not started, and each member's disk by name."""
    size = source.choice([3, 3, 3, 5])
    options = storage_options(source.choice([50, 200, 10_000]), source.choice([0, 100_000]))
    disks: dict[str, LoopDisk] = {
        name: stack.enter_context(open_or_skip(directory / name, DISK_BYTES))
        for name in (f"m{number + 1}" for number in range(size))
    }
    cluster = stack.enter_context(HealingCluster(directory, size, *options, size=size))
    file_bytes, promote_after_s = source.choice([None, 128 << 10]), source.choice([0, 2, 10])
    for member in cluster.members:
        member.data_dir = disks[member.name].path / "data"
        set_file_bytes(member, file_bytes)
        member.constants |= full_disks.QUICK | {
            "etcdpy.server.healing.planner.PROMOTE_AFTER_S": promote_after_s,
            "etcdpy.server.healing.join_rules.REPAIRS_MAX": 1000,
        }
    print(f"{size} members, {options}, {file_bytes=}, {promote_after_s=}", flush=True)
    return cluster, disks


def find_hash(member: ClusterMember, revision: int) -> tuple[int, int] | None:
    """Return the compacted revision and the hash, or None if the member has none now."""
    request = rpc.HashKVRequest(revision=revision).SerializeToString()
    with BlockingClient([member.client_url]) as client:
        reply = client.call("/etcdserverpb.Maintenance/HashKV", request, timeout_s=10.0)
    response = rpc.HashKVResponse.FromString(reply.message)
    return (response.compact_revision, response.hash) if reply.status.is_ok else None


def compare_hashes(cluster: HealingCluster, nemesis: HealingNemesis, clients: Clients) -> None:
    """Wait for new writes, and compare all members. HashKV also reads every damaged value."""
    history = clients.revisions
    wanted = history.revision + 3

    def are_equal() -> bool:
        revision = history.revision
        nemesis.supervise(0.3)
        if faults := [*history.faults, *clients.record.faults]:
            raise RoundFailedError("\n".join(faults[:20]))
        hashes = {find_hash(member, revision) for member in cluster.members}
        if None in hashes or len({compacted for compacted, _ in hashes}) > 1:
            return False
        if len(hashes) > 1:
            raise RoundFailedError(f"HashKV differs at revision {revision}: {hashes}")
        return revision >= wanted

    wait_until(are_equal, HEAL_DEADLINE_S, "all members have a hash of new writes")
    nemesis.wait_until_healed()


def check_cold_values(member: ClusterMember) -> None:
    def are_intact() -> bool:
        with suppress(ConnectionError, TimeoutError):
            assert {kv.key: kv.value for kv in client.get_prefix("cold/")} == COLD
            return True
        return False

    with Client(member.client_url) as client:
        wait_until(are_intact, DEADLINE_S, f"the cold values of {member.name}")


def run_round(directory: Path, label: str, end_s: float) -> Tally:
    """Inject as many of `FAULTS` as fit before `end_s` into a new cluster, and check it."""
    source = random.Random(label)
    with ExitStack() as stack:
        cluster, disks = make_cluster(stack, directory, source)
        clients = stack.enter_context(Clients())
        # A full disk rejects writes, and a process without a store rejects everything.
        clients.record.rejections = {403, 503}
        clients.revisions.rejections = {Status(*NO_SPACE)}
        plan = Plan(label, cluster.size, (), 0, 3, (), pause_s=PAUSE_S, padding=PADDING)
        nemesis, load = HealingNemesis(cluster, disks, source), Round(cluster, plan, clients)
        try:
            with Client(cluster.start().client_urls, timeout=DEADLINE_S) as client:
                for key, value in COLD.items():
                    client.put(key, value)
                clients.revisions.first_revision = client.get(key).mod_revision
            load.begin()
            for fault in source.sample(FAULTS, len(FAULTS)):
                nemesis.supervise(source.uniform(0.0, 3.0))
                nemesis.strike(fault, source.uniform(0.5, 5.0))
                compare_hashes(cluster, nemesis, clients)
                if time.monotonic() > end_s:
                    break
            for member in cluster.members:
                check_cold_values(member)
            tally = load.end()
            # Checksums catch every flipped bit, so none may have reached a member's state.
            logs = "".join(member.log_path.read_text(errors="replace") for member in cluster.all)
            assert [line for line in logs.splitlines() if "divergence:" in line] == []
        except BaseException as error:
            error.add_note(cluster.log_tail())
            raise
    tally.faults = Counter({str(name): count for name, count in nemesis.counts.items()})
    return tally


@pytest.mark.soak
@pytest.mark.timeout(SOAK_S + ROUND_DEADLINE_S)
def test_a_cluster_heals_itself_in_a_long_campaign(
    tmp_path: Path, record_property: Callable[[str, object], None]
) -> None:
    """Run the rounds `SEED.0`, `SEED.1`, ... until the time is up, or the one that SEED names."""
    seed, tally, end_s = draw_seed(), Tally(), time.monotonic() + SOAK_S
    for number in itertools.count():
        label = seed if "." in seed else f"{seed}.{number}"
        with reporting_seed(label):
            done = run_round(tmp_path / label, label, end_s)
        print(f"{label}: {done}\n", flush=True)
        tally.add(done)
        shutil.rmtree(tmp_path / label)
        if label == seed or time.monotonic() > end_s:
            break
    assert min(tally.outcomes["acknowledged"], tally.outcomes["v3 acknowledged"]) > 10, tally
    assert min(tally.events, tally.v3_events) > 10, tally
    print(f"ETCDPY_SEED={seed}: {tally}")
    record_property("tally", f"ETCDPY_SEED={seed}: {tally}")
