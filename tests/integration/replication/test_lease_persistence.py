"""Leases and watches survive a leader change, and only leases renewed in time keep their keys."""

import signal
import time
from pathlib import Path

import pytest

from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.pb.kv_pb2 import Event
from tests.conformance.v3.player import Player, start
from tests.conformance.v3.streams import Stream
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member

pytestmark = pytest.mark.slow

TTL_S = 3
READY = "ready to serve client requests"


def attach(player: Player) -> Stream:
    """Grant a lease and attach a key; return a watch on that key."""
    grant = rpc.LeaseGrantRequest(ID=7, TTL=TTL_S)
    player.ask("/etcdserverpb.Lease/LeaseGrant", grant.SerializeToString())
    put = rpc.PutRequest(key=b"a", lease=7)
    player.ask("/etcdserverpb.KV/Put", put.SerializeToString())
    watching = player.open("Watch/Watch")
    watching.send(rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"a")))
    assert watching.receive().created
    return watching


def left_s(player: Player) -> int:
    request = rpc.LeaseTimeToLiveRequest(ID=7)
    response = player.ask("/etcdserverpb.Lease/LeaseTimeToLive", request.SerializeToString())
    return rpc.LeaseTimeToLiveResponse.FromString(response).TTL


def test_a_new_leader_takes_over_the_leases(tmp_path: Path) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 3, steady=False) as cluster:
        leader = start(cluster).leader()
        with Player(cluster.followers()[0].client_url) as player:
            watching = attach(player)
            renewing = player.open("Lease/LeaseKeepAlive")
            leader.kill()
            renewing.send(rpc.LeaseKeepAliveRequest(ID=7))
            assert renewing.receive().TTL == TTL_S
            assert left_s(player) >= TTL_S - 1
            (event,) = watching.receive().events
            assert (event.type, event.kv.key) == (Event.DELETE, b"a")
            assert left_s(player) == -1


def test_a_killed_member_restores_its_leases(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member:
        with Player(member.start().client_url) as player:
            attach(player)
        member.kill()
        with Player(member.start().client_url) as player:
            assert left_s(player) >= TTL_S - 1
            watching = player.open("Watch/Watch")
            since = rpc.WatchCreateRequest(key=b"a", start_revision=2)
            watching.send(rpc.WatchRequest(create_request=since))
            assert watching.receive().created
            events = [event.type for _ in range(2) for event in watching.receive().events]
            assert events == [Event.PUT, Event.DELETE]


def pause_replay(member: Member, pause_s: float) -> None:
    member.send_signal(signal.SIGSTOP)
    if READY in member.log_text():
        pytest.skip("the replay was over before the member could be paused")
    time.sleep(pause_s)
    member.send_signal(signal.SIGCONT)


def test_the_time_spent_replaying_the_log_does_not_count_against_a_lease(tmp_path: Path) -> None:
    """Pausing the member during the replay simulates a log of any length."""
    puts = [rpc.RequestOp(request_put=rpc.PutRequest(key=b"%d" % n)) for n in range(128)]
    txn = rpc.TxnRequest(success=puts).SerializeToString()
    with Member(Kind.ETCDPY, tmp_path) as member:
        with Player(member.start().client_url) as player:
            attach(player)
        member.kill()
        member.options = ("--election-timeout", "50000")  # added to the lease while the log grows
        with Player(member.start().client_url) as player:
            player.ask_at_once("/etcdserverpb.KV/Txn", [txn] * 600)
        member.kill()
        member.options = ()
        member.launch()
        member.wait_for_log("became leader", deadline_s=DEADLINE_S)
        pause_replay(member, 0.6)  # makes the lessor's timer due, so that it sees the election
        member.wait_for_log("the event loop stood still", deadline_s=DEADLINE_S)
        pause_replay(member, TTL_S + 1.5)
        member.wait_ready()
        with Player(member.client_url) as player:
            renewing = player.open("Lease/LeaseKeepAlive")
            renewing.send(rpc.LeaseKeepAliveRequest(ID=7))
            assert renewing.receive().TTL == TTL_S
