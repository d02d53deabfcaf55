"""Adds and promotes learners through the v3 API."""

import grpc

from etcdpy.pb import rpc_pb2 as rpc
from tests.conformance.v3.player import Player
from tests.harness.cluster import Cluster, ClusterMember


def add_learner(cluster: Cluster, player: Player) -> tuple[ClusterMember, int]:
    """Announce a learner; return it, not started, and its id."""
    learner = cluster.prepare()
    request = rpc.MemberAddRequest(peerURLs=[learner.advertised_peer_url], isLearner=True)
    answer = player.ask("/etcdserverpb.Cluster/MemberAdd", request.SerializeToString())
    cluster.configure_join(learner)
    return learner, rpc.MemberAddResponse.FromString(answer).member.ID


def promote(player: Player, member_id: int) -> str:
    """Ask for a vote; return why there is none, or nothing."""
    request = rpc.MemberPromoteRequest(ID=member_id).SerializeToString()
    try:
        player.ask("/etcdserverpb.Cluster/MemberPromote", request)
    except grpc.RpcError as error:
        status: object = error
        assert isinstance(status, grpc.Call)
        return str(status.details())
    return ""
