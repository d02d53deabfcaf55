"""Regression tests for bugs that other v3 servers have had, and that no recording covers.

Source: spec/v3/lessons.md, whose last table maps each lesson to its tests.
"""

import json
import re
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import grpc
import psutil
import pytest

from etcdpy.pb import election_pb2, lock_pb2
from etcdpy.pb import rpc_pb2 as rpc
from tests.conformance.v3.permission_matrix import ANONYMOUS, PASSWORD, Caller
from tests.conformance.v3.player import Player, messages_of, start
from tests.conformance.v3.scenario_groups import FOUND
from tests.harness.auth_requests import basic
from tests.harness.blocking_client import BlockingClient
from tests.harness.boltfile import BoltFile
from tests.harness.cluster import Cluster
from tests.harness.compaction import FREQUENT_SNAPSHOTS, write_until_compacted
from tests.harness.deadlines import DEADLINE_S
from tests.harness.learners import add_learner, promote
from tests.harness.link_proxy import Cut
from tests.harness.ports import free_port
from tests.harness.process import ROOT, Kind, Member, wait_until
from tests.integration.nemesis import INSTALLED


def ask(member: Member, method: str, user: str = ANONYMOUS, /, **request: Any) -> Any:
    """Return a member's response. Raises: grpc.RpcError."""
    with Player(member.client_url) as player:
        caller = Caller(player)
        if user != ANONYMOUS:
            caller.log_in(user)
        return messages_of(method)[1].FromString(caller.ask(method, request, user))


@pytest.mark.slow
def test_a_read_that_fails_a_transaction_fails_it_on_all_members(tmp_path: Path) -> None:
    operations = [{"request_put": {"key": "b"}}, {"request_range": {"key": "a", "revision": 1}}]
    with Cluster(Kind.ETCDPY, tmp_path, 3) as cluster:
        members = start(cluster).members
        ask(members[0], "KV/Put", key="a")
        ask(members[0], "KV/Compact", revision=2)
        for member in members:
            with pytest.raises(grpc.RpcError, match="has been compacted"):
                ask(member, "KV/Txn", success=operations)
        for member in members:
            found = ask(member, "KV/Range", key="b")
            assert (found.header.revision, found.count) == (2, 0)


@pytest.mark.parametrize("is_recreated", [False, True])
def test_a_candidate_whose_lease_is_gone_is_not_elected(is_recreated: bool, tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member, Player(member.start().client_url) as player:
        ask(member, "KV/Put", key="e/leader")
        ask(member, "Lease/LeaseGrant", ID=2, TTL=600)
        campaign = player.open("Election/Campaign")
        campaign.send(election_pb2.CampaignRequest(name=b"e", lease=2))
        campaign.close()
        wait_until(lambda: ask(member, "KV/Range", key="e/2").count, DEADLINE_S, "it waits")
        ask(member, "Lease/LeaseRevoke", ID=2)
        if is_recreated:  # which puts it at the end of the queue
            ask(member, "KV/Put", key="e/2")
        ask(member, "KV/DeleteRange", key="e/leader")
        end = {"code": "UNKNOWN", "message": "election: session is expired"}
        assert campaign.receive() == {"end": end}


@pytest.mark.parametrize(
    ("method", "kind", "recipe"),
    [
        ("Lock/Lock", lock_pb2.LockRequest, "mutex"),
        ("Election/Campaign", election_pb2.CampaignRequest, "election"),
    ],
)
def test_a_waiter_stops_waiting_when_its_lease_ends(
    method: str, kind: Any, recipe: str, tmp_path: Path
) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member, Player(member.start().client_url) as player:
        ask(member, "KV/Put", key="e/holder")
        ask(member, "Lease/LeaseGrant", ID=2, TTL=600)
        waiter = player.open(method)
        waiter.send(kind(name=b"e", lease=2))
        waiter.close()
        wait_until(lambda: ask(member, "KV/Range", key="e/2").count, DEADLINE_S, "it waits")
        ask(member, "Lease/LeaseRevoke", ID=2)
        end = {"code": "UNKNOWN", "message": f"{recipe}: session is expired"}
        assert waiter.receive() == {"end": end}


@pytest.mark.soak
def test_passwords_and_permissions_from_a_snapshot_take_effect(tmp_path: Path) -> None:
    """The member keeps running, so it could wrongly use credentials that it has cached."""
    with Cluster(
        Kind.ETCDPY, tmp_path, 3, *FREQUENT_SNAPSHOTS, "--bcrypt-cost=4", links=True, steady=False
    ) as cluster:
        leader = start(cluster).leader()
        (away, other) = cluster.followers()
        with Player(away.client_url) as player:
            caller = Caller(player)
            caller.prepare()
            caller.ask("KV/Put", {"key": "b"}, "writer")
            caller.ask("KV/Range", {"key": "b"}, "reader")
            assert cluster.links is not None
            cluster.links.split([away.name], [leader.name, other.name], how=Cut.RESET)
            ask(leader, "Auth/UserChangePassword", "root", name="reader", password="new")
            ask(leader, "Auth/RoleRevokePermission", "root", role="write-b", key="b")
            ask(leader, "Auth/UserGrantRole", "root", user="writer", role="from-m")
            write_until_compacted([leader, other], basic(f"root:{PASSWORD}"))
            cluster.links.heal()
            wait_until(lambda: INSTALLED in away.log_text(), DEADLINE_S, "it has a snapshot")
            assert "invalid auth token" in caller.end("KV/Range", {"key": "b"}, "reader")
            with pytest.raises(grpc.RpcError, match="authentication failed"):
                caller.log_in("reader", PASSWORD)
        with pytest.raises(grpc.RpcError, match="permission denied"):
            ask(away, "KV/Put", "writer", key="b")
        ask(leader, "KV/Put", "writer", key="m/new")
        assert ask(away, "KV/Range", "writer", key="m/new").count == 1
        assert len({ask(one, "Maintenance/HashKV", "root").hash for one in (leader, away)}) == 1


def is_learner(member: Member, member_id: int) -> bool:
    """Return whether a member lists another as a learner. Its backup must agree."""
    listed = ask(member, "Cluster/MemberList", linearizable=True).members
    with Player(member.client_url) as player:
        stream = player.open("Maintenance/Snapshot")
        data = b""
        stream.send(rpc.SnapshotRequest())
        stream.close()
        while isinstance(part := stream.receive(), rpc.SnapshotResponse):
            data += part.blob
    saved = "isLearner" in json.loads(BoltFile(data).buckets[b"members"][b"%x" % member_id])
    assert {one.ID: one.isLearner for one in listed}[member_id] == saved
    return saved


@pytest.mark.soak
def test_every_member_reports_a_learner_until_it_is_promoted(tmp_path: Path) -> None:
    with Cluster(
        Kind.ETCDPY, tmp_path, 1, *FREQUENT_SNAPSHOTS, "--strict-reconfig-check=false"
    ) as cluster:
        first = start(cluster).leader()
        with Player(first.client_url) as player:
            learner, member_id = add_learner(cluster, player)
            for url in (f"http://127.0.0.1:{free_port()}", learner.advertised_peer_url):
                ask(first, "Cluster/MemberUpdate", ID=member_id, peerURLs=[url])
                assert is_learner(first, member_id)
            write_until_compacted([first])
            learner.start()
            learner.wait_for_log(INSTALLED)
            assert ask(learner, "Maintenance/Status").isLearner
            wait_until(lambda: not promote(player, member_id), DEADLINE_S, "it is promoted")
        write_until_compacted(cluster.members)
        for member in cluster.members:
            member.kill()
        cluster.restart()
        assert [is_learner(member, member_id) for member in cluster.members] == [False, False]


def test_nested_puts_fill_a_store_and_kubernetes_deletions_empty_it(tmp_path: Path) -> None:
    def put(size_bytes: int) -> None:
        inner = {"request_put": {"key": "a", "value": "v" * size_bytes}}
        ask(member, "KV/Txn", success=[{"request_txn": {"success": [inner]}}])

    with Member(Kind.ETCDPY, tmp_path, "--quota-backend-bytes=200000") as member:
        member.start()
        put(120_000)
        for size_bytes in (120_000, 1):
            with pytest.raises(grpc.RpcError, match="database space exceeded"):
                put(size_bytes)
        deletion = ask(
            member,
            "KV/Txn",
            compare=[{"key": "a", "target": "MOD", "mod_revision": 2}],
            success=[{"request_delete_range": {"key": "a"}}],
            failure=[{"request_range": {"key": "a"}}],
        )
        assert deletion.succeeded
        ask(member, "KV/Compact", revision=deletion.header.revision)
        ask(member, "Maintenance/Defragment")
        own = deletion.header.member_id
        ask(member, "Maintenance/Alarm", action="DEACTIVATE", memberID=own, alarm="NOSPACE")
        put(120_000)


def test_leases_ignore_changes_of_the_wall_clock(tmp_path: Path) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 1, clocks=True, steady=False) as cluster:
        member = start(cluster).leader()
        ask(member, "Lease/LeaseGrant", ID=1, TTL=600)
        for offset_s in (3600, -3600):
            member.move_clock(offset_s)
            assert 0 < ask(member, "Lease/LeaseTimeToLive", ID=1).TTL <= 600


@pytest.mark.soak
def test_large_unread_responses_take_little_memory(tmp_path: Path) -> None:
    """Buffering all the responses would take two gigabytes."""
    everything = rpc.RangeRequest(key=b"0", range_end=b":").SerializeToString()
    with Member(Kind.ETCDPY, tmp_path) as member, ExitStack() as clients:
        process = psutil.Process(member.start().pid)
        for number in range(400):
            ask(member, "KV/Put", key=str(number), value="v" * 100_000)
        before_bytes = process.memory_info().rss
        for _ in range(50):
            client = clients.enter_context(BlockingClient([member.client_url]))
            stream = client.open("/etcdserverpb.KV/Range")
            stream.send(everything, is_last=True)
            client.wait(timeout_s=DEADLINE_S)  # for the first bytes, and no more
            ask(member, "KV/Put", key="beside")
        page = member.request("GET", "/metrics").body
        assert re.search(rb'grpc_server_msg_received_total{grpc_method="Range".* 50\n', page)
        assert process.memory_info().rss - before_bytes < 200_000_000
        assert rpc.RangeResponse.FromString(stream.receive() or b"").count == 400


def test_each_lesson_names_tests_that_exist() -> None:
    page = (ROOT / "tests/conformance/spec" / "v3" / "lessons.md").read_text()
    rows = dict(re.findall(r"^\| (\d+) \| (.*)", page, re.MULTILINE))
    assert list(rows) == re.findall(r"^(\d+)\. ", page, re.MULTILINE)
    sources = "".join(path.read_text() for path in (ROOT / "tests").rglob("*.py"))
    there = {*re.findall(r"def (\w+)\(", sources), *FOUND}
    for row in rows.values():
        assert set() < set(re.findall(r"`(\w+)`", row)) <= there, row
