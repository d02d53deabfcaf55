"""A cluster that is founded beside the previous release raises its level before it serves."""

from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from etcdpy import Client
from etcdpy.base.levels import LATEST
from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import keys_of, make_leader, write_keys
from tests.harness.process import Kind
from tests.harness.releases import PREVIOUS, unpack_release
from tests.integration.upgrades import SHORT_TAIL, catch_up, restart_with

pytestmark = pytest.mark.slow

SNAPSHOT_COUNT = 10
RAISED = f" to {LATEST}\n"
READY = "ready to serve client requests"


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    options = (f"--snapshot-count={SNAPSHOT_COUNT}", *SHORT_TAIL, "--if-empty=new")
    with Cluster(Kind.ETCDPY, tmp_path, 3, *options, steady=False) as members:
        peers = [f"{member.name}={member.peer_url}" for member in members.members]
        for member in members.members:
            member.peers = peers
        yield members


def write_both_apis(member: ClusterMember, name: str) -> list[str]:
    """Write more keys than a snapshot and the kept log cover, and return them."""
    keys = [f"/key/{name}-{number:02}" for number in range(2 * SNAPSHOT_COUNT)]
    write_keys(member, keys)
    for key in keys:
        assert member.request("PUT", f"/v2/keys{key}", {"value": key}).status == 201
    return keys


def check_equal(members: Sequence[ClusterMember], keys: list[str]) -> None:
    """Check that every member has `keys` in both APIs, and the same v3 history."""
    hashes = set()
    for member in members:
        assert keys_of(member) == sorted(keys)
        listing = member.request("GET", "/v2/keys/key?quorum=true&sorted=true").json()
        assert [node["key"] for node in listing["node"]["nodes"]] == sorted(keys)
        with Client(member.client_url, timeout=DEADLINE_S) as client:
            hashes.add(client.maintenance.hash_kv().hash)
    assert len(hashes) == 1


def check_raised_before_ready(member: ClusterMember) -> None:
    before_ready, _, _ = member.wait_for_log(READY).partition(READY)
    assert RAISED in before_ready


@pytest.mark.parametrize("leader_release", ["this", "previous"])
def test_both_releases_found_a_cluster_exchange_snapshots_and_roll_back(
    cluster: Cluster, leader_release: str
) -> None:
    previous = unpack_release(PREVIOUS)
    leader, follower, third = cluster.members
    old, new = (leader, follower) if leader_release == "previous" else (follower, leader)
    old.sources = previous
    # The follower's long timeout leaves the first election to the other release.
    usual_options = follower.options
    follower.options += ("--election-timeout=50000", "--heartbeat-interval=100")
    cluster.restart([leader, follower])
    cluster.identify()
    check_raised_before_ready(new)
    keys = write_both_apis(new, "a") + write_both_apis(old, "b")
    follower.options = usual_options
    restart_with(follower.sources, follower)

    # Whichever release leads sends its snapshot to the other one.
    make_leader(cluster, leader)
    catch_up(third, follower.sources)
    check_equal(cluster.members, keys)
    third.stop()
    make_leader(cluster, follower)
    keys += write_both_apis(follower, "c")
    catch_up(third, leader.sources)
    check_equal(cluster.members, keys)

    for is_rolled_back in (False, True):
        for member in cluster.members:
            member.kill()
            if is_rolled_back:
                member.sources = previous
        cluster.restart()
        check_equal(cluster.members, keys)
