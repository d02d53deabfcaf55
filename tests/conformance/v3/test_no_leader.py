"""A member without a quorum serves what it can locally, and fails other calls as etcd does."""

from pathlib import Path

import grpc
import pytest

from etcdpy.pb import rpc_pb2 as rpc
from tests.conformance.v3.player import Player, start
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, wait_until

pytestmark = pytest.mark.slow

#: Shorter timers, so that the member notices the lost leader and times out writes sooner.
SHORT_TIMERS = ("--heartbeat-interval=50", "--election-timeout=500")
REQUIRE_LEADER = (("hasleader", "true"),)
NO_LEADER = "etcdserver: no leader"
SERIALIZABLE_READ = rpc.RangeRequest(key=b"a", serializable=True).SerializeToString()
WATCH = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"a"))
LINEARIZABLE_READ = rpc.RangeRequest(key=b"a").SerializeToString()
PUT = rpc.PutRequest(key=b"a").SerializeToString()


def error_of(player: Player, method: str, message: bytes) -> tuple[grpc.StatusCode, str | None]:
    with pytest.raises(grpc.RpcError) as raised:
        player.ask(f"/etcdserverpb.{method}", message, REQUIRE_LEADER)
    return raised.value.code(), raised.value.details()


def test_the_responses_of_a_member_without_a_leader(tmp_path: Path) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 3, *SHORT_TIMERS) as cluster:
        left, *others = start(cluster).members
        with Player(left.client_url) as player:
            player.ask("/etcdserverpb.KV/Put", PUT)
            watching = [player.open("Watch/Watch", metadata) for metadata in (REQUIRE_LEADER, ())]
            for stream in watching:
                stream.send(WATCH)
                assert stream.receive().created
            renewing = player.open("Lease/LeaseKeepAlive")
            for other in others:
                other.kill()

            def errors() -> list[str]:
                response = player.ask("/etcdserverpb.Maintenance/Status", b"")
                return list(rpc.StatusResponse.FromString(response).errors)

            wait_until(lambda: errors() == [NO_LEADER], DEADLINE_S, "the leader is missed")
            renewing.send(rpc.LeaseKeepAliveRequest(ID=1))
            ended = {"end": {"code": "UNAVAILABLE", "message": NO_LEADER}}
            assert watching[0].receive() == ended
            response = player.ask("/etcdserverpb.KV/Range", SERIALIZABLE_READ)
            assert rpc.RangeResponse.FromString(response).count == 1
            for method, message in (("KV/Range", SERIALIZABLE_READ), ("KV/Put", PUT)):
                assert error_of(player, method, message) == (grpc.StatusCode.UNAVAILABLE, NO_LEADER)
            with pytest.raises(grpc.RpcError) as late:  # there is no leader to accept it
                player.ask("/etcdserverpb.KV/Put", PUT)
            assert late.value.code() is grpc.StatusCode.DEADLINE_EXCEEDED
            assert late.value.details() == "context deadline exceeded"
            assert renewing.receive() == ended
            assert watching[1].receive(0) is None  # it stays open until there is a leader again


def test_calls_survive_an_election(tmp_path: Path) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 3) as cluster:
        start(cluster)
        leader = cluster.leader()
        follower = cluster.followers()[0]
        with Player(follower.client_url) as player:
            player.ask("/etcdserverpb.KV/Put", PUT)
            leader.kill()
            response = player.ask("/etcdserverpb.KV/Range", LINEARIZABLE_READ)
            assert rpc.RangeResponse.FromString(response).count == 1
            player.ask("/etcdserverpb.KV/Put", PUT)
