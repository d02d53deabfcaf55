"""How long a member with a wiped disk takes to become a voter again, with the default timers.

The leader first still has the whole log, and later has to send a snapshot. etcd has no counterpart.
"""

import shutil
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from benchmarks.catchup import SNAPSHOT_SENT
from benchmarks.plan import Plan
from benchmarks.samples import Sample
from benchmarks.settling import wait_for_snapshots
from benchmarks.storage import objects, operations
from benchmarks.storage.bench import MB, SNAPSHOT_COUNT, size_text
from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.process import Kind, ServerError, wait_until

SIZE_BYTES = 100 * MB
DEADLINE_S = 600.0


def measure(plan: Plan) -> Iterator[Sample]:
    """Wipe up to three members in turn for each case. Raises: ServerError if data is missing."""
    if Kind.ETCDPY not in plan.kinds:
        return
    size_bytes = round(SIZE_BYTES * plan.scale)
    options = ("--auto-repair", f"--snapshot-count={SNAPSHOT_COUNT}")
    with (
        tempfile.TemporaryDirectory(dir=plan.directory) as place,
        Cluster(Kind.ETCDPY, Path(place), 3, *options) as cluster,
    ):
        cluster.start()
        objects.load(cluster.leader(), objects.objects(range(objects.count_for(size_bytes))))
        for source in ("the log", "a snapshot"):
            if source == "a snapshot":
                objects.force_snapshot(cluster.leader(), SNAPSHOT_COUNT)
                wait_for_snapshots(cluster.running)
            case = f"{size_text(size_bytes)} from {source}: wiped member"
            for member in cluster.members[: plan.rounds]:
                serving_s, voting_s, has_snapshot = _replace(cluster, member)
                if has_snapshot != (source == "a snapshot"):
                    raise ServerError(f"{member.name} did not get its data from {source}")
                yield Sample(f"{case} has the data", "s", Kind.ETCDPY, serving_s)
                yield Sample(f"{case} is a voter", "s", Kind.ETCDPY, voting_s)


def _replace(cluster: Cluster, member: ClusterMember) -> tuple[float, float, bool]:
    """Return the times from the start until it has the data and votes, and if by a snapshot."""
    others = [other for other in cluster.members if other is not member]

    def count_sent() -> int:
        return sum(len(SNAPSHOT_SENT.findall(other.log_text())) for other in others)

    def is_voter() -> bool:
        response = member.probe("/readyz")
        return response is not None and response.status == 200

    sent_count = count_sent()
    member.kill()
    shutil.rmtree(member.data_dir)
    began_s = time.perf_counter()
    member.launch()
    member.wait_ready(DEADLINE_S)  # it has applied its own entry, which follows the data
    serving_s = time.perf_counter() - began_s
    wait_until(is_voter, DEADLINE_S, f"{member.name} is a voter")
    voting_s = time.perf_counter() - began_s
    if operations.hash_kv(member) != operations.hash_kv(others[0]):
        raise ServerError(f"{member.name} has other data than {others[0].name}")
    member.id = ""
    cluster.identify(through=[member])
    return serving_s, voting_s, count_sent() > sent_count
