"""A learner replicates the log without voting, and can be promoted once it has caught up.

Source: spec/v3/cluster-maintenance.md section 1.
"""

import subprocess
from pathlib import Path

import grpc
import pytest

from etcdpy.pb import rpc_pb2 as rpc
from tests.conformance.v3.player import Player, start
from tests.harness import commands
from tests.harness.auth_requests import http, succeed
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.learners import add_learner, promote
from tests.harness.process import Kind, wait_until

NOT_FOR_LEARNERS = "etcdserver: rpc not supported for learner"


def read(player: Player, *, is_local: bool) -> bytes:
    request = rpc.RangeRequest(key=b"a", serializable=is_local)
    response = player.ask("/etcdserverpb.KV/Range", request.SerializeToString())
    found = rpc.RangeResponse.FromString(response).kvs
    return found[0].value if found else b""


def watch_error(url: str) -> str:
    command = [*commands.ETCDCTL, f"--endpoints={url}", "watch", "a"]
    return subprocess.run(
        command, capture_output=True, text=True, timeout=DEADLINE_S, check=False
    ).stderr


@pytest.mark.slow
def test_a_learner_serves_serializable_reads_and_is_promoted_through_a_follower(
    tmp_path: Path,
) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 2, "--strict-reconfig-check=false", steady=True) as cluster:
        start(cluster).leader()
        follower = cluster.followers()[0]
        with Player(follower.client_url) as player:
            player.ask(
                "/etcdserverpb.KV/Put", rpc.PutRequest(key=b"a", value=b"1").SerializeToString()
            )
            learner, member_id = add_learner(cluster, player)
            assert promote(player, member_id).endswith("which is in sync with leader")
            learner.launch()
            learner.wait_ready()
            with Player(learner.client_url) as own:
                wait_until(lambda: read(own, is_local=True) == b"1", DEADLINE_S, "it has the key")
                with pytest.raises(grpc.RpcError, match=NOT_FOR_LEARNERS):
                    read(own, is_local=False)
                assert NOT_FOR_LEARNERS in watch_error(learner.client_url)
                wait_until(lambda: not promote(player, member_id), DEADLINE_S, "it is promoted")
                assert promote(player, member_id) == "etcdserver: can only promote a learner member"
                wait_until(lambda: _can_vote(own), DEADLINE_S, "it knows that it has a vote")
            # The two remaining members have a quorum only if the promoted one votes.
            cluster.leader().kill()
            assert cluster.leader()


@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")
def test_the_root_of_v2_logs_in_at_a_learner(tmp_path: Path) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 1, steady=True) as cluster:
        leader = start(cluster).leader()
        succeed(leader, "put", "a", "1")
        with Player(leader.client_url) as player:
            learner, _ = add_learner(cluster, player)
        learner.launch()
        learner.wait_ready()
        root = {"user": "root", "password": "pw"}
        assert http(leader, "PUT", "/v2/auth/users/root", root).status == 201
        assert http(learner, "PUT", "/v2/auth/enable").status == 200
        assert succeed(learner, "--user=root:pw", "get", "a", "--consistency=s") == "a\n1\n"
        succeed(learner, "--user=root:pw", "snapshot", "save", tmp_path / "backup.db")


def _can_vote(player: Player) -> bool:
    response = player.ask("/etcdserverpb.Maintenance/Status", b"")
    return not rpc.StatusResponse.FromString(response).isLearner


def test_only_the_leader_can_transfer_leadership(tmp_path: Path) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 3, steady=True) as cluster:
        leader = start(cluster).leader()
        follower = cluster.followers()[0]
        request = rpc.MoveLeaderRequest(targetID=int(follower.id, 16)).SerializeToString()
        rejected = pytest.raises(grpc.RpcError, match="etcdserver: not leader")
        with Player(follower.client_url) as player, rejected:
            player.ask("/etcdserverpb.Maintenance/MoveLeader", request)
        with Player(leader.client_url) as player:
            player.ask("/etcdserverpb.Maintenance/MoveLeader", request)
        assert cluster.leader() is follower
