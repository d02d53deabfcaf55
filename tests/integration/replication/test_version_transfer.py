"""A follower that catches up from a snapshot gets the versions that the snapshot only names."""

import random
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdpy.pb import rpc_pb2 as rpc
from tests.conformance.v3.player import Player, path_of, start
from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.deadlines import DEADLINE_S
from tests.harness.link_proxy import Rule
from tests.harness.process import Kind, wait_until
from tests.integration.grpc_calls import call
from tests.integration.lagging import INSTALLED, RECEIVING, cut_off

pytestmark = pytest.mark.slow

SNAPSHOT_COUNT = 20
SAVED = re.compile(r"saved snapshot at index (\d+)")
OPTIONS = (
    *("--snapshot-count", str(SNAPSHOT_COUNT)),
    *("--experimental-snapshot-catchup-entries", "5", "--max-request-bytes", str(8 << 20)),
)
EVERYTHING = rpc.RangeRequest(key=b"\0", range_end=b"\0", serializable=True)


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    with Cluster(Kind.ETCDPY, tmp_path, 3, *OPTIONS, links=True, steady=True) as three:
        yield start(three)


def put(member: ClusterMember, sizes: list[int]) -> list[bytes]:
    """Put values of these sizes into ten keys, and return the values."""
    values = [random.Random(at).randbytes(size) for at, size in enumerate(sizes)]
    puts = [rpc.PutRequest(key=b"k%d" % (at % 10), value=value) for at, value in enumerate(values)]
    call(member, "KV/Put", *puts)
    return values


def snapshot_past(leader: ClusterMember) -> None:
    """Write until two more snapshots exist. The second is at the last entry of the log."""

    def saved_index() -> int:
        return int([0, *SAVED.findall(leader.log_text())][-1])

    def last_index() -> int:
        status = call(leader, "Maintenance/Status", rpc.StatusRequest())
        return rpc.StatusResponse.FromString(status).raftIndex

    for _ in range(3):  # the first may have begun earlier
        saved = saved_index()
        while last_index() <= saved + SNAPSHOT_COUNT:
            leader.request("PUT", "/v2/keys/filler", {"value": ""})
        wait_until(lambda saved=saved: saved_index() > saved, DEADLINE_S, "a snapshot")


def keys_of(member: ClusterMember) -> list[object]:
    return list(rpc.RangeResponse.FromString(call(member, "KV/Range", EVERYTHING)).kvs)


def hash_of(member: ClusterMember) -> int:
    return rpc.HashKVResponse.FromString(
        call(member, "Maintenance/HashKV", rpc.HashKVRequest())
    ).hash


def files_of(member: ClusterMember) -> set[Path]:
    return set(member.data_dir.glob("member/versions/*.versions"))


def test_reads_and_watches_continue_across_an_installation(cluster: Cluster) -> None:
    assert cluster.links is not None
    put(cluster.leader(), [2000] * 10)
    snapshot_past(cluster.leader())
    before = keys_of(cluster.leader())
    wait_until(
        lambda: all(keys_of(each) == before and files_of(each) for each in cluster.members),
        DEADLINE_S,
        "replication",
    )
    leader, follower = cut_off(cluster)
    old_files = files_of(follower)
    installed_count = follower.log_text().count(INSTALLED)
    with Player(follower.client_url) as player:
        watch = player.open("Watch/Watch")
        watch.send(rpc.WatchRequest(create_request={"key": b"k", "range_end": b"l"}))
        assert watch.receive().created
        values = put(leader, [3 << 20, *[10, 600, 20_000] * 10])
        snapshot_past(leader)
        after = keys_of(leader)
        cluster.links.heal()

        def has_caught_up() -> bool:
            data = player.ask(path_of("KV/Range"), EVERYTHING.SerializeToString())
            keys = list(rpc.RangeResponse.FromString(data).kvs)
            assert keys in (before, after)
            return keys == after

        wait_until(has_caught_up, DEADLINE_S, "catching up")
        seen: list[bytes] = []
        while len(seen) < len(values):
            seen += [event.kv.value for event in watch.receive().events]
        assert seen == values
        follower.wait_for_log(INSTALLED, installed_count + 1)
        wait_until(lambda: not old_files & files_of(follower), DEADLINE_S, "the old files' removal")
    follower.kill()
    cluster.restart([follower])
    assert (keys_of(follower), hash_of(follower)) == (after, hash_of(leader))


@pytest.mark.soak
def test_the_leader_compacts_and_rewrites_during_a_transfer(cluster: Cluster) -> None:
    assert cluster.links is not None
    leader, follower = cut_off(cluster)
    put(leader, [1 << 20] * 40)
    snapshot_past(leader)
    sent_files = files_of(leader)
    cluster.links.heal()
    cluster.links.set_rules({(leader.name, follower.name): Rule(bytes_s=1 << 20)})
    wait_until(lambda: RECEIVING in follower.log_text(), DEADLINE_S, "a snapshot on its way")
    put(leader, [100] * 10)
    call(leader, "KV/Compact", rpc.CompactionRequest(revision=51, physical=True))
    wait_until(lambda: files_of(leader) - sent_files, DEADLINE_S, "a rewrite")
    snapshot_past(leader)
    assert sent_files <= files_of(leader)
    cluster.links.heal()
    # Between the snapshot and the later entries, the keys exceed the client's limit of 4 MB.
    wait_until(lambda: hash_of(follower) == hash_of(leader), DEADLINE_S, "catching up")
    assert keys_of(follower) == keys_of(leader)
    assert "failed to be sent" not in leader.log_text().partition("start to send")[2]
    wait_until(lambda: not sent_files & files_of(leader), DEADLINE_S, "the sent files' removal")
