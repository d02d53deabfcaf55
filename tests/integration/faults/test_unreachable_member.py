"""A member that its peers cannot dial, because of NAT or a wrong address, still works fully.

It dials them, and they respond on its connections, as in etcd. Only a snapshot cannot reach it,
because that needs a connection from the leader, also as in etcd.
"""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.harness.cluster import Cluster, ClusterMember, request_json
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, wait_until


@contextmanager
def three(kind: Kind, directory: Path) -> Iterator[Cluster]:
    with Cluster(kind, directory, 3, steady=kind is Kind.ETCDPY) as cluster:
        cluster.members[-1].advertise_unreachable_url()
        yield cluster.start()


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with three(Kind.ETCDPY, tmp_path_factory.mktemp("undialled")) as founded:
        yield founded


def unreachable_member(cluster: Cluster) -> ClusterMember:
    return cluster.member("m3")


def write_through_all(cluster: Cluster, key: str) -> None:
    """Write through each member, and read it back through every other one."""
    for writer in cluster.running:
        path = f"/v2/keys/{key}/{writer.name}"
        response = writer.request("PUT", path, {"value": writer.name})
        assert response.status == 201, response
        for reader in cluster.running:
            read = reader.request("GET", f"{path}?quorum=true")
            assert read.json()["node"]["value"] == writer.name


def test_an_unreachable_member_serves_reads_and_writes(cluster: Cluster) -> None:
    write_through_all(cluster, "first")
    for member in cluster.members:
        assert json.loads(member.request("GET", "/health").body) == {"health": "true", "reason": ""}


@pytest.mark.live
def test_the_real_etcd_behaves_the_same(tmp_path: Path) -> None:
    with three(Kind.ETCD, tmp_path) as cluster:
        write_through_all(cluster, "first")


def test_an_unreachable_member_counts_towards_the_quorum(cluster: Cluster) -> None:
    """Another member is down, so no write could be acknowledged without this one."""
    other = next(m for m in cluster.followers() if m is not unreachable_member(cluster))
    other.kill()
    write_through_all(cluster, "majority")
    cluster.restart()
    write_through_all(cluster, "all")


def test_an_unreachable_member_can_lead(cluster: Cluster) -> None:
    unreachable = unreachable_member(cluster)

    def is_leader() -> bool:
        leader = cluster.leader()
        if leader is not unreachable:
            leader.stop()
            cluster.restart()
        return cluster.leader() is unreachable

    wait_until(is_leader, DEADLINE_S, "the hidden one leads")
    write_through_all(cluster, "led")


def test_an_unreachable_member_rejoins_after_a_restart(cluster: Cluster) -> None:
    unreachable = unreachable_member(cluster)
    unreachable.kill()
    last = cluster.leader().request("PUT", "/v2/keys/meanwhile", {"value": "1"}).index
    cluster.restart()
    wait_until(
        lambda: unreachable.request("GET", "/v2/keys/meanwhile?quorum=false").index >= last,
        DEADLINE_S,
        "catching up",
    )
    write_through_all(cluster, "again")


def test_the_address_can_be_corrected_while_the_member_serves(cluster: Cluster) -> None:
    unreachable = unreachable_member(cluster)
    body = {"peerURLs": [unreachable.peer_url]}
    response = request_json(unreachable.client_url, "PUT", f"/v2/members/{unreachable.id}", body)
    assert response.status == 204
    write_through_all(cluster, "mended")


def test_an_unreachable_member_can_join(tmp_path: Path) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 1, steady=True) as cluster:
        cluster.start()
        write_through_all(cluster, "before")
        joining = cluster.add(is_hidden=True)
        joining.launch()
        joining.wait_ready()
        assert joining.request("GET", "/v2/keys/before/m1").status == 200
        write_through_all(cluster, "after")
