"""When the leader is stopped or killed, clients do not have to wait for an election timeout.

The timeout is so long here that a timely write proves a leadership transfer or an early pre-vote.
"""

import re
from collections.abc import Iterator

import pytest

from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.process import Kind, wait_until

ELECTION_S = 25
#: Far less than the election timeout, and far more than either mechanism needs.
DEADLINE_S = 8.0
#: For one attempt to write. A later attempt may overtake it.
WRITE_DEADLINE_S = 1.0
OPTIONS = (f"--election-timeout={ELECTION_S * 1000}", "--strict-reconfig-check=false")
EARLY = re.compile(r"lost the connection to leader (\w+): starting an election")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A cluster grown from one member to three, which avoids waiting for the first election."""
    with Cluster(Kind.ETCDPY, tmp_path_factory.mktemp("failover"), 1, *OPTIONS) as growing:
        growing.start()
        for _ in range(2):
            growing.add().launch()
            growing.wait_ready()
        yield growing


@pytest.fixture
def leader(cluster: Cluster) -> ClusterMember:
    """The current leader, after restarting any member that an earlier test stopped."""
    cluster.restart()
    return cluster.leader()


def early_elections(cluster: Cluster, of: ClusterMember) -> int:
    """Return how often members have campaigned because the stream of this leader broke."""
    texts = [member.log_path.read_text() for member in cluster.members]
    return sum(found == of.id for text in texts for found in EARLY.findall(text))


def write_in_time(members: list[ClusterMember]) -> None:
    """Write through any of the members, well within the election timeout."""

    def is_written() -> bool:
        responses = [
            member.try_request("PUT", "/v2/keys/a", {"value": "1"}, WRITE_DEADLINE_S)
            for member in members
        ]
        return any(response is not None and response.status < 300 for response in responses)

    wait_until(is_written, DEADLINE_S, "a write after the leader's end")


def test_a_leader_that_is_stopped_transfers_leadership(
    cluster: Cluster, leader: ClusterMember
) -> None:
    others = cluster.followers()
    before = early_elections(cluster, leader)
    leader.stop()
    write_in_time(others)
    logged = re.search(
        rf"{leader.id} finished leadership transfer from {leader.id} to (\w+) \(took [\d.]+ms\)",
        leader.log_text(),
    )
    assert logged, leader.log_tail()
    assert cluster.leader().id == logged[1]
    assert early_elections(cluster, leader) == before  # no follower had to detect the exit


def test_a_leader_that_is_killed_is_replaced_at_once(
    cluster: Cluster, leader: ClusterMember
) -> None:
    others = cluster.followers()
    before = early_elections(cluster, leader)
    leader.kill()
    write_in_time(others)
    wait_until(lambda: early_elections(cluster, leader) > before, DEADLINE_S, "the log line")
