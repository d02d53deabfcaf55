"""Plain v2 reads at real members, while the disk of one of them hangs."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.harness import cluster as clusters
from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.process import Kind
from tests.integration.stalling_member import StallingMember

pytestmark = pytest.mark.slow

KEY = "/v2/keys/key"


@contextmanager
def hung_disk(member: ClusterMember) -> Iterator[None]:
    marker = member.directory / "stalled"
    marker.touch()
    try:
        yield
    finally:
        marker.unlink()


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    monkeypatch.setattr(clusters, "ClusterMember", StallingMember)
    with Cluster(Kind.ETCDPY, tmp_path, 3, "--election-timeout=1000") as cluster:
        cluster.start().request_any("PUT", f"{KEY}?value=old")
        for member in cluster.members:  # each has written the entry before a disk hangs
            member.request("GET", KEY)
        yield cluster


def test_the_followers_serve_reads_while_the_leaders_disk_hangs(cluster: Cluster) -> None:
    leader = cluster.leader()
    followers = cluster.followers()
    with hung_disk(leader):
        leader.try_request("PUT", "/v2/keys/other", {"value": "1"}, deadline_s=0.3)
        for follower in followers:
            response = follower.request("GET", KEY)
            assert response.status == 200, response
            assert response.json()["node"]["value"] == "old"


def test_a_follower_whose_disk_hangs_sends_a_read_away(cluster: Cluster) -> None:
    hung, healthy = cluster.followers()
    with hung_disk(hung):
        cluster.leader().request("PUT", KEY, {"value": "new"})
        assert healthy.request("GET", KEY).json()["node"]["value"] == "new"
        with hung.connect() as connection:  # curl gets a complete response
            response = connection.request("GET", KEY, headers={"User-Agent": "curl/8"})
        assert "the cluster advances without this member" in response.json()["cause"]
        assert hung.request("GET", f"{KEY}?quorum=false").json()["node"]["value"] == "old"
