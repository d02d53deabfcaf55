"""By default, initial members that are connected do not wait for a full election timeout."""

from pathlib import Path

import pytest

from tests.harness.cluster import Cluster
from tests.harness.process import Kind

pytestmark = pytest.mark.slow

ADVANCE_LOG_LINE = "fast-forwarding 8 ticks (election ticks 10)"


@pytest.mark.parametrize("is_advanced", [True, False])
def test_the_first_election_starts_early_once_a_majority_is_connected(
    tmp_path: Path, is_advanced: bool
) -> None:
    flag = f"--initial-election-tick-advance={str(is_advanced).lower()}"
    # Long enough that no member is elected before the others are connected.
    times = ["--heartbeat-interval=300", "--election-timeout=3000"]
    with Cluster(Kind.ETCDPY, tmp_path, 3, flag, *times) as cluster:
        cluster.start()
        logs = [member.wait_for_log("ready to serve client requests") for member in cluster.members]
        assert any(ADVANCE_LOG_LINE in log for log in logs) is is_advanced
