"""The bytes that the S3 server receives for the same changes to a small and a large store."""

import os

from benchmarks.storage import objects, operations
from benchmarks.storage.bench import MB, Bench, size_text
from benchmarks.storage.servers import DEADLINE_S, QUOTA
from benchmarks.v3.caller import pour
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.pb.requests import PutRequest
from tests.harness.cluster import Cluster
from tests.harness.process import Kind
from tests.harness.seaweedfs import SeaweedFS
from tests.harness.shipping import (
    CHECKPOINT_LOG_BYTES,
    key_flag,
    wait_for_checkpoints,
)

STORE_BYTES = (10 * MB, 500 * MB)
#: Whether the leader changes first, and the size of the puts.  100 MB make a checkpoint due.
STEPS = ((False, 10 * MB), (False, 100 * MB), (True, 10 * MB), (False, 100 * MB))
PUT_BYTES, PUT_KEYS = 10_000, 1_000
#: Three members and the load share the CPUs, and an unplanned election would change the figures.
ELECTION_TIMEOUT = "--election-timeout=5000"


def measure(bench: Bench) -> None:
    """Run the same steps on three members for each size."""
    with bench.directory() as place, SeaweedFS(place) as s3:
        for size_bytes in map(bench.scaled, STORE_BYTES):
            _measure_store(bench, s3, size_bytes)


def _measure_store(bench: Bench, s3: SeaweedFS, size_bytes: int) -> None:
    options = (QUOTA, ELECTION_TIMEOUT, f"--snapshot-count={bench.scaled(2_000)}")
    url, before_bytes = s3.url(str(size_bytes)), s3.received_bytes()
    with bench.directory() as place, Cluster(Kind.ETCDPY, place, 3, *options) as cluster:
        store = f"store of {size_text(size_bytes)}"
        numbers = range(objects.count_for(size_bytes))
        objects.load_with_snapshots(cluster.start().leader(), numbers, bench.scaled(2_000))
        # Shipping starts after the load, so that the first checkpoint covers all of it.
        for member in cluster.members:
            member.stop()
            member.options += (f"--backup-url={url}", key_flag(place))
            member.constants = {CHECKPOINT_LOG_BYTES: bench.scaled(64 << 20)}
        cluster.restart()
        before_count = wait_for_checkpoints(cluster.members, DEADLINE_S)
        uploaded_mb = (s3.received_bytes() - before_bytes) / MB
        bench.record(f"{store}: first backup", "MB uploaded", Kind.ETCDPY, uploaded_mb)
        for step, (moves_leader, change_bytes) in enumerate(STEPS, 1):
            count, before_bytes = (
                max(1, bench.scaled(change_bytes) // PUT_BYTES),
                s3.received_bytes(),
            )
            _change(cluster, count, moves_leader=moves_leader)
            checkpoint_count = wait_for_checkpoints(cluster.members, DEADLINE_S)
            change = f"{'leader change, ' if moves_leader else ''}{size_text(count * PUT_BYTES)}"
            case = f"{store}, step {step}: {change} of puts"
            bench.record(
                case, "MB uploaded", Kind.ETCDPY, (s3.received_bytes() - before_bytes) / MB
            )
            bench.record(case, "checkpoints", Kind.ETCDPY, checkpoint_count - before_count)
            before_count = checkpoint_count


def _change(cluster: Cluster, count: int, *, moves_leader: bool) -> None:
    if moves_leader:
        request = rpc.MoveLeaderRequest(targetID=int(cluster.followers()[0].id, 16))
        operations.ask(cluster.leader(), "Maintenance/MoveLeader", request)
    puts = (PutRequest(b"hot/%04d" % (n % PUT_KEYS), os.urandom(PUT_BYTES)) for n in range(count))
    leader = cluster.leader()
    pour(leader, "Put", puts)
    # Without a compaction, a checkpoint would hold as much as the log, and would never be due.
    operations.compact(leader)
