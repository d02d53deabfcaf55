"""Many renewals of Go's client at the followers, while the leader's disk stalls."""

import subprocess
import time
from pathlib import Path

import pytest

from tests.harness import cluster as clusters
from tests.harness import go
from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.deadlines import scaled
from tests.harness.metrics import metrics
from tests.harness.process import Kind
from tests.integration.stalling_member import StallingMember

pytestmark = pytest.mark.soak

RENEWAL_COUNT = 20_000
STALL_S = 5.0
DEADLINE_S = scaled(120)


def count_waiting_reads(member: ClusterMember) -> float:
    samples = metrics(member.client_url)
    return sum(samples["etcdpy_queue_length", part] for part in ("reads", "quorum_reads"))


@pytest.mark.skipif(not go.has_client(), reason=go.MISSING)
def test_retries_do_not_pile_up_at_a_stalled_leader(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = go.build(Path(__file__).with_name("renewals.go"), tmp_path / "renewals")
    monkeypatch.setattr(clusters, "ClusterMember", StallingMember)
    with Cluster(Kind.ETCDPY, tmp_path, 3, "--election-timeout=1000") as cluster:
        leader = cluster.start().leader()
        addresses = [f"127.0.0.1:{one.client_port}" for one in cluster.followers()]
        words = [str(program), str(RENEWAL_COUNT), *addresses]
        pipe = subprocess.PIPE
        with subprocess.Popen(words, stdin=pipe, stdout=pipe, text=True) as clients:
            try:
                assert clients.stdout.readline() == "granted\n"
                (stalled := leader.directory / "stalled").touch()
                leader.try_request("PUT", "/v2/keys/a", {"value": ""}, deadline_s=0.3)
                print(file=clients.stdin, flush=True)
                time.sleep(STALL_S)
                waiting_count = count_waiting_reads(leader)
                stalled.unlink()
                began_s = time.monotonic()
                assert waiting_count <= RENEWAL_COUNT
                assert clients.communicate(timeout=DEADLINE_S)[0] == f"{RENEWAL_COUNT}\n"
            finally:
                clients.kill()
        assert leader.request("GET", "/v2/keys/?quorum=true", None, DEADLINE_S).status == 200
        print(f"{waiting_count:.0f} reads waited; served {time.monotonic() - began_s:.1f} s later")
