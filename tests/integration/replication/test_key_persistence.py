"""The keys of both APIs survive a kill, and reach a lagging member in a snapshot."""

from pathlib import Path

import pytest

from etcdpy.pb import rpc_pb2 as rpc
from tests.conformance.v3.player import Player, start
from tests.harness.cluster import Cluster
from tests.harness.compaction import FREQUENT_SNAPSHOTS
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, wait_until

pytestmark = pytest.mark.slow

COUNT = 60
ALL = rpc.RangeRequest(key=b"\0", range_end=b"\0", serializable=True)


def fill(player: Player, member: Member) -> None:
    """Write v3 updates, a deletion and a compaction, with v2 writes in between."""
    for number in range(COUNT):
        if number % 10 == 0:
            member.request("PUT", f"/v2/keys/{number}", {"value": "v2"})
        request = rpc.PutRequest(key=b"%d" % (number % 7), value=b"%d" % number)
        player.ask("/etcdserverpb.KV/Put", request.SerializeToString())
    player.ask("/etcdserverpb.KV/DeleteRange", rpc.DeleteRangeRequest(key=b"0").SerializeToString())
    compaction = rpc.CompactionRequest(revision=COUNT // 2, physical=True)
    player.ask("/etcdserverpb.KV/Compact", compaction.SerializeToString())


def read_state(member: Member) -> list[object]:
    """Return the current and past v3 keys, the hash of the history, and the v2 keys."""
    with Player(member.client_url) as player:
        found: list[object] = []
        for revision in (0, COUNT // 2, COUNT):
            request = rpc.RangeRequest()
            request.CopyFrom(ALL)
            request.revision = revision
            response = player.ask("/etcdserverpb.KV/Range", request.SerializeToString())
            keys = rpc.RangeResponse.FromString(response)
            found += [keys.header.revision, list(keys.kvs)]
        response = player.ask("/etcdserverpb.Maintenance/HashKV", b"")
        nodes = member.request("GET", "/v2/keys/?sorted=true").json()["node"]["nodes"]
        return [*found, rpc.HashKVResponse.FromString(response).hash, nodes]


def index_of(member: Member) -> int:
    """Return the v2 index."""
    return member.request("GET", "/v2/keys/").index


def test_a_killed_member_has_its_keys(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path, *FREQUENT_SNAPSHOTS) as member:
        with Player(member.start().client_url) as player:
            before = index_of(member)
            fill(player, member)
        assert index_of(member) == before + COUNT // 10  # v3 writes do not change the v2 index
        keys = read_state(member)
        assert keys[0] == COUNT + 2
        member.kill()
        member.start()
        assert read_state(member) == keys
        assert index_of(member) == before + COUNT // 10 + 1  # the member has published its URLs


def test_a_lagging_member_gets_the_keys_in_a_snapshot(tmp_path: Path) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 3, *FREQUENT_SNAPSHOTS, steady=True) as cluster:
        leader = start(cluster).leader()
        lagging = cluster.followers()[0]
        lagging.kill()
        with Player(leader.client_url) as player:
            fill(player, leader)
        expected = read_state(leader)
        lagging.start()

        def has_caught_up() -> bool:
            return read_state(lagging) == expected and index_of(lagging) == index_of(leader)

        wait_until(has_caught_up, DEADLINE_S, "the keys are there")
        lagging.wait_for_log("finished applying incoming snapshot")
