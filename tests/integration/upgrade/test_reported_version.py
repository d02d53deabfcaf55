"""`--reported-version` changes what clients see, and nothing that members agree on."""

from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest

from etcdpy import CLUSTER_VERSION, ETCD_VERSION, PEER_VERSION
from etcdpy.pb import rpc_pb2 as rpc
from tests.conformance.v3.calls import ask, failure
from tests.conformance.v3.player import Player, start
from tests.harness.client import Connection
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import AS_3_5, Kind, Member, wait_until
from tests.harness.releases import PREVIOUS, unpack_release

QUOTA = 123_456_789


def versions(url: str) -> dict[str, str]:
    with Connection(url) as connection:
        return connection.request("GET", "/version").json()


def backup(member: Member) -> list[rpc.SnapshotResponse]:
    with Player(member.client_url) as player:
        stream = player.open("Maintenance/Snapshot")
        parts = []
        stream.send(rpc.SnapshotRequest())
        stream.close()
        while not isinstance(part := stream.receive(), dict):
            parts.append(part)
    assert part == {"end": {"code": "OK"}}
    return parts


def check_reports(member: Member, version: str, line: str, storage: str) -> None:
    """`storage` is empty for a version that lacks the fields of 3.6."""
    expected = {"etcdserver": version, "etcdcluster": f"{line}.0"}
    assert versions(member.client_url) == expected | ({"storage": storage} if storage else {})
    with Player(member.client_url) as player:
        revision = ask(player, "KV/Put", key=b"a").header.revision
        status = ask(player, "Maintenance/Status")
        assert (status.version, status.storageVersion) == (version, storage)
        assert status.dbSizeQuota == (QUOTA if storage else 0)
        assert status.HasField("downgradeInfo") == bool(storage)
        hashed = [ask(player, "Maintenance/HashKV", revision=at).hash_revision for at in (0, 1)]
        assert hashed == ([revision, 1] if storage else [0, 0])
        odd = {"key": b"a", "sort_order": 5}
        rejection = ("INVALID_ARGUMENT", "etcdserver: invalid sort option") if storage else None
        assert failure(player, "KV/Range", **odd) == rejection
        nested = [
            {"request_put": {"key": b"b"}},
            {"request_txn": {"failure": [{"request_range": odd}]}},
        ]
        assert failure(player, "KV/Txn", success=nested) == rejection
        request = rpc.RangeRequest(key=b"a").SerializeToString()  # served whatever the version
        part = player.ask("/etcdserverpb.KV/RangeStream", request)
        assert rpc.RangeStreamResponse.FromString(part).range_response.count == 1
    parts = backup(member)
    assert {part.version for part in parts} == {storage}
    file = b"".join(part.blob for part in parts)
    assert b"clusterVersion3.5.0" in file  # or etcd 3.5 would refuse to start on it
    assert b"storageVersion" not in file
    metrics = member.request("GET", "/metrics").body.decode()
    labels = 'grpc_method="RangeStream",grpc_service="etcdserverpb.KV",grpc_type="server_stream"'
    assert f"grpc_server_started_total{{{labels}}} 1" in metrics
    assert f'etcd_server_version{{server_version="{version}"}} 1' in metrics
    assert f'etcd_cluster_version{{cluster_version="{line}"}} 1' in metrics


@pytest.mark.slow
def test_a_mixed_cluster_agrees_on_the_version_of_the_released_member(tmp_path: Path) -> None:
    released = unpack_release(PREVIOUS)
    flags = (f"--quota-backend-bytes={QUOTA}", "--strict-reconfig-check=false")
    with Cluster(Kind.ETCDPY, tmp_path, 3, *flags, steady=False) as cluster:
        new, modest, old = cluster.members
        new.options += ("--max-learners=2",)
        modest.options += (AS_3_5,)
        old.sources = released
        leader = start(cluster).leader()
        with Player(leader.client_url) as player:  # only the leader proposes a cluster version
            ask(player, "Maintenance/MoveLeader", targetID=int(new.id, 16))
        agreed = {"etcdserver": PEER_VERSION, "etcdcluster": CLUSTER_VERSION}
        for member in cluster.members:
            wait_until(lambda m=member: versions(m.peer_url) == agreed, DEADLINE_S, "agreement")
        check_reports(new, ETCD_VERSION, "3.7", "3.7.0")
        check_reports(modest, "3.5.30", "3.5", "")

        with Player(new.client_url) as player:  # the other two allow only one learner
            joining = cluster.prepare()
            for url in (joining.peer_url, "http://127.0.0.1:1"):
                ask(player, "Cluster/MemberAdd", peerURLs=[url], isLearner=True)
        for member in cluster.members:
            with Player(member.client_url) as player:
                listed = ask(player, "Cluster/MemberList", linearizable=True).members
                assert sum(one.isLearner for one in listed) == 2, member.name

        # A released member checks the peers' version before it joins.
        joining.sources = released
        cluster.configure_join(joining)
        joining.peers = [*joining.peers, "absent=http://127.0.0.1:1"]
        joining.launch()
        joining.wait_ready()
        assert versions(joining.peer_url) == agreed


@pytest.mark.live
def test_the_hash_at_the_compacted_revision_is_that_of_a_restarted_etcd(tmp_path: Path) -> None:
    found = []
    for kind in (Kind.ETCD, Kind.ETCDPY):
        (tmp_path / kind).mkdir()
        with Member(kind, tmp_path / kind) as member:
            with Player(member.start().client_url) as player:
                if ask(player, "Maintenance/Status").version.startswith("3.4."):
                    pytest.skip("etcd 3.4 rejects the compacted revision")
                for key, value in ((b"a", b"1"), (b"a", b"2"), (b"b", b"")):
                    ask(player, "KV/Put", key=key, value=value)
                ask(player, "KV/Compact", revision=3, physical=True)
            if kind is Kind.ETCD:  # it forgets the hash that it took during the compaction
                member.stop()
                member.start()
            with Player(member.client_url) as player:
                response = ask(player, "Maintenance/HashKV", revision=3)
            found.append((response.hash, response.compact_revision))
    assert found[0] == found[1]


@pytest.mark.parametrize(
    ("flags", "challenge"), [((), "etcdserver: invalid auth token"), ((AS_3_5,), None)]
)
def test_the_gateways_401_has_a_challenge_from_3_6_on(
    tmp_path: Path, flags: tuple[str, ...], challenge: str | None
) -> None:
    with Member(Kind.ETCDPY, tmp_path, *flags) as member:
        with Player(member.start().client_url) as player:
            ask(player, "Auth/UserAdd", name="root", options={"no_password": True})
            ask(player, "Auth/UserGrantRole", user="root", role="root")
            ask(player, "Auth/AuthEnable")
        with closing(HTTPConnection(member.client_url.removeprefix("http://"))) as connection:
            for token, expected in (("x.1", (401, challenge)), ("", (400, None))):
                headers = {"Authorization": token} if token else {}
                connection.request("POST", "/v3/kv/range", '{"key":"YQ=="}', headers)
                response = connection.getresponse()
                response.read()
                assert (response.status, response.getheader("WWW-Authenticate")) == expected
