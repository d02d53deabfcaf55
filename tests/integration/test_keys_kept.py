"""Keys of both APIs are there after a kill, each with its own numbers, and reach who was away by
snapshot.
"""

from pathlib import Path

from etcdpy.pb import rpc_pb2 as rpc
from tests.conformance.v3.player import Player, start
from tests.harness.cluster import Cluster
from tests.harness.compaction import FREQUENT_SNAPSHOTS
from tests.harness.process import Kind, Member, wait_until

COUNT = 60
ALL = rpc.RangeRequest(key=b"\0", range_end=b"\0", serializable=True)


def fill(player: Player, member: Member) -> None:
    """Make a history: updates, a deletion and a compaction, with writes of v2 in between."""
    for number in range(COUNT):
        if number % 10 == 0:
            member.request("PUT", f"/v2/keys/{number}", {"value": "v2"})
        request = rpc.PutRequest(key=b"%d" % (number % 7), value=b"%d" % number)
        player.ask("/etcdserverpb.KV/Put", request.SerializeToString())
    player.ask("/etcdserverpb.KV/DeleteRange", rpc.DeleteRangeRequest(key=b"0").SerializeToString())
    compaction = rpc.CompactionRequest(revision=COUNT // 2, physical=True)
    player.ask("/etcdserverpb.KV/Compact", compaction.SerializeToString())


def shown(member: Member) -> list[object]:
    """Return all keys, now and as they were, the checksum of the history, and v2's keys."""
    with Player(member.client_url) as player:
        found: list[object] = []
        for revision in (0, COUNT // 2, COUNT):
            request = rpc.RangeRequest()
            request.CopyFrom(ALL)
            request.revision = revision
            answer = player.ask("/etcdserverpb.KV/Range", request.SerializeToString())
            keys = rpc.RangeResponse.FromString(answer)
            found += [keys.header.revision, list(keys.kvs)]
        answer = player.ask("/etcdserverpb.Maintenance/HashKV", b"")
        nodes = member.request("GET", "/v2/keys/?sorted=true").json()["node"]["nodes"]
        return [*found, rpc.HashKVResponse.FromString(answer).hash, nodes]


def index_of(member: Member) -> int:
    """Return v2's index."""
    return member.request("GET", "/v2/keys/").index


def test_a_killed_member_has_its_keys(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path, *FREQUENT_SNAPSHOTS) as member:
        with Player(member.start().client_url) as player:
            before = index_of(member)
            fill(player, member)
        assert index_of(member) == before + COUNT // 10  # v3's writes are none of v2's
        keys = shown(member)
        assert keys[0] == COUNT + 2
        member.kill()
        member.start()
        assert shown(member) == keys
        assert index_of(member) == before + COUNT // 10 + 1  # the member has told its URLs


def test_a_member_that_was_away_gets_the_keys_by_snapshot(tmp_path: Path) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 3, *FREQUENT_SNAPSHOTS, steady=True) as cluster:
        leader = start(cluster).leader()
        away = cluster.followers()[0]
        away.kill()
        with Player(leader.client_url) as player:
            fill(player, leader)
        expected = shown(leader)
        away.start()

        def has_caught_up() -> bool:
            return shown(away) == expected and index_of(away) == index_of(leader)

        wait_until(has_caught_up, 20, "the keys are there")
        away.wait_for_log("finished applying incoming snapshot")
