"""A cluster of the last release before v3 becomes one of today's, member by member, under load.

Until every member is of today's program one can go back; from then on the old one is refused.
"""

import json
import shutil
from collections.abc import Sequence
from functools import partial
from pathlib import Path

import pytest

from etcdpy.base.levels import LATEST, V2
from etcdpy.http.grpc.client_connection import Status
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.store.layout import FORMAT_NAME
from tests.harness.blocking_client import BlockingClient
from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.process import ROOT, Kind, Member, wait_until
from tests.harness.releases import V2_ONLY, unpack_release
from tests.integration import recovered
from tests.integration.campaign import FAST, Clients, Plan, Round, header, rest
from tests.integration.nemesis import INSTALLED, raft_metric
from tests.integration.v3_sessions import NOT_CAPABLE

#: A start takes most of a second of a processor, and here they come one after the other.
pytestmark = pytest.mark.timeout(400)

DEADLINE_S = 30.0
SNAPSHOT_COUNT = 30
OPTIONS = (*FAST, "--snapshot-count", str(SNAPSHOT_COUNT))
#: What of its log a leader of today's program keeps for who lags; the old one always keeps 5000.
SHORT_TAIL = ("--experimental-snapshot-catchup-entries", "5")
PLAN = Plan("upgrade", 3, OPTIONS, SNAPSHOT_COUNT, sessions=2, strikes=())
RAISED = f"raised the level of the cluster from 1 to {LATEST}"
READY = "ready to serve client requests"
TOO_OLD = f"the cluster requires feature level {LATEST}; level 1 is too old"


@pytest.fixture(scope="module")
def old() -> Path:
    """The program of the last release before v3."""
    return unpack_release(V2_ONLY)


def make_cluster(directory: Path, sources: Path) -> Cluster:
    """Return a cluster of that program, not started."""
    cluster = Cluster(Kind.ETCDPY, directory, PLAN.size, *OPTIONS, links=True)
    for member in cluster.members:
        member.sources = sources
    return cluster


def go_on_with(sources: Path, *members: ClusterMember) -> None:
    """Have members run another program, one after the other."""
    for member in members:
        if member.is_running:
            member.stop()
        member.sources = sources
        member.launch()
        member.wait_ready()


def await_words(words: str, members: Sequence[ClusterMember]) -> None:
    """Wait until the logs of all these members have said that since they were started."""
    for member in members:
        wait_until(partial(has_said, member, words), DEADLINE_S, f"{member.name}: {words}")


def has_said(member: ClusterMember, words: str) -> bool:
    """Tell whether its log has these words since it was last started."""
    return words in member.log_text()


def formats(cluster: Cluster) -> set[int]:
    """Return the versions of all data directories."""
    paths = [member.data_dir / FORMAT_NAME for member in cluster.members]
    return {json.loads(path.read_text())["version"] for path in paths}


def test_one_by_one_and_back_under_load(tmp_path: Path, old: Path) -> None:
    with Clients() as clients, make_cluster(tmp_path, old) as cluster:
        load = Round(cluster.start(), PLAN, clients)
        load.begin()
        first, second, last = cluster.members
        go_on_with(ROOT, first, second)
        go_on_with(old, second, first)
        go_on_with(ROOT, first, second)
        last.stop()
        copy = shutil.copytree(last.data_dir, tmp_path / "double" / "data")
        assert formats(cluster) == {V2}
        assert ask_v3(first) == ask_v3(second) == NOT_CAPABLE
        go_on_with(ROOT, last)
        await_words(RAISED, cluster.members)
        assert formats(cluster) == {LATEST}
        check_refused_by_members(last, copy, old)
        wait_until(partial(have_done_enough, clients), DEADLINE_S, "clients of both APIs go on")
        load.end()
        check_refused_by_directory(last, old)


def have_done_enough(clients: Clients) -> bool:
    """Tell whether there is enough to be judged."""
    return (
        clients.record.outcomes["acknowledged"] > 100
        and clients.revisions.outcomes["v3 acknowledged"] > 10
        and sum(len(watch.seen) for watch in clients.watches) > 100
    )


def ask_v3(member: Member) -> Status:
    """Return how a member's v3 API ends a request."""
    with BlockingClient([member.client_url]) as client:
        request = rpc.PutRequest(key=b"foo", value=b"bar").SerializeToString()
        return client.call("/etcdserverpb.KV/Put", request, timeout_s=DEADLINE_S).status


def check_refused_by_members(member: ClusterMember, copy: Path, old: Path) -> None:
    """Start a double of `member` that knows nothing of the new level: nobody has to do with it."""
    with ClusterMember(member.kind, copy.parent, *OPTIONS, name=member.name) as double:
        double.data_dir, double.sources, double.peers = copy, old, member.peers
        double.launch()
        wait_until(lambda: TOO_OLD in double.log_text(), DEADLINE_S, "the old member is refused")


def check_refused_by_directory(member: ClusterMember, old: Path) -> None:
    """Start the old program where a new one has been."""
    member.sources = old
    member.launch()
    assert member.wait_exit() == 1
    assert f"unknown format version {LATEST}: this program reads version 1" in member.log_text()


def test_members_that_lag_are_caught_up_by_another_release(tmp_path: Path, old: Path) -> None:
    with make_cluster(tmp_path, old) as cluster:
        first, second, third = cluster.start().members
        # An old leader and a new follower.  A log that was read at a start begins at the snapshot.
        first.stop()
        write_past_snapshot(second)
        await_words("saved snapshot at index", [second, third])
        for member in (second, third):
            member.kill()
        cluster.restart([second, third])
        first.options = (*OPTIONS, *SHORT_TAIL)
        catch_up(first, ROOT)
        # A new leader and an old follower.
        third.stop()
        second.options = first.options
        go_on_with(ROOT, second)
        let_forget([first, second])
        catch_up(third, old)
        # Now at the new level.
        go_on_with(ROOT, third)
        await_words(RAISED, cluster.members)
        let_forget([first, second])  # what was kept for the one that has just been caught up
        third.stop()
        let_forget([first, second])
        catch_up(third, ROOT)

        rest(cluster)
        applied = max(header(member, "x-raft-index") for member in cluster.members)
        for member in cluster.members:
            member.kill()
        assert recovered.find_faults({m.name: m.data_dir for m in cluster.members}, applied) == []


def write_past_snapshot(member: ClusterMember) -> None:
    """Write so much that a snapshot is due; what is lost in an election is written again."""
    with member.connect(deadline_s=DEADLINE_S) as connection:

        def is_written(number: int) -> bool:
            return connection.request("PUT", f"/v2/keys/{number}", {"value": "v"}).status < 300

        for number in range(SNAPSHOT_COUNT + 10):
            wait_until(partial(is_written, number), DEADLINE_S, f"key {number} is written")


def let_forget(members: Sequence[ClusterMember]) -> None:
    """Write until whoever has only what there is now needs a snapshot of these members."""
    last = raft_metric(members[0], "log_last_index")

    def have_forgotten() -> bool:
        write_past_snapshot(members[0])
        return min(raft_metric(member, "log_first_index") for member in members) > last + 1

    wait_until(have_forgotten, DEADLINE_S, f"a log that begins after {last}")


def catch_up(member: ClusterMember, sources: Path) -> None:
    """Start a member that lags, with that program: it is sent a snapshot."""
    go_on_with(sources, member)
    await_words(INSTALLED, [member])


def test_a_new_member_alone_serves_v3_when_it_says_that_it_is_ready(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member:
        member.launch()
        wait_until(lambda: READY in member.log_text(), DEADLINE_S, "ready")
        assert ask_v3(member).is_ok
        assert RAISED in member.log_text().partition(READY)[0]
