"""A rolling upgrade under load, from the last release without v3 to the current one.

Members can be downgraded until all have been upgraded. After that, the old release is rejected.
"""

import shutil
from functools import partial
from pathlib import Path

import pytest

from etcdpy.base.levels import LATEST, LEVEL_V2
from etcdpy.http.grpc.client_call import Status
from etcdpy.pb import rpc_pb2 as rpc
from tests.harness.blocking_client import BlockingClient
from tests.harness.cluster import ClusterMember
from tests.harness.compaction import write_past_snapshot, write_until_compacted
from tests.harness.process import ROOT, Kind, Member, wait_until
from tests.harness.releases import V2_ONLY, unpack_release
from tests.integration import recovered
from tests.integration.campaign import Clients, Round, header, wait_until_idle
from tests.integration.upgrades import (
    DEADLINE_S,
    OPTIONS,
    PLAN,
    SHORT_TAIL,
    catch_up,
    formats,
    has_enough_history,
    make_cluster,
    restart_with,
    wait_for_logs,
)
from tests.robustness.statuses import NOT_CAPABLE

#: Each start takes most of a second of CPU time, and these tests make many in sequence.
pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]

RAISED = f"raised the level of the cluster from 1 to {LATEST}"
READY = "ready to serve client requests"
TOO_OLD = f"the cluster requires feature level {LATEST}; level 1 is too old"


@pytest.fixture(scope="module")
def old() -> Path:
    """The program of the last release before v3."""
    return unpack_release(V2_ONLY)


def test_a_rolling_upgrade_and_downgrade_under_load(tmp_path: Path, old: Path) -> None:
    with Clients() as clients, make_cluster(tmp_path, old) as cluster:
        load = Round(cluster.start(), PLAN, clients)
        load.begin()
        first, second, last = cluster.members
        restart_with(ROOT, first, second)
        restart_with(old, second, first)
        restart_with(ROOT, first, second)
        last.stop()
        copy = shutil.copytree(last.data_dir, tmp_path / "double" / "data")
        assert formats(cluster) == {LEVEL_V2}
        assert v3_status(first) == v3_status(second) == NOT_CAPABLE
        restart_with(ROOT, last)
        wait_for_logs(RAISED, cluster.members)
        assert formats(cluster) == {LATEST}
        check_rejected_by_members(last, copy, old)
        wait_until(partial(has_enough_history, clients), DEADLINE_S, "both APIs make progress")
        load.end()
        check_rejected_by_directory(last, old)


def v3_status(member: Member) -> Status:
    """Return the result of a v3 request to the member."""
    with BlockingClient([member.client_url]) as client:
        request = rpc.PutRequest(key=b"foo", value=b"bar").SerializeToString()
        return client.call("/etcdserverpb.KV/Put", request, timeout_s=DEADLINE_S).status


def check_rejected_by_members(member: ClusterMember, copy: Path, old: Path) -> None:
    """Start a copy of `member` that lacks the new level, and check that its peers reject it."""
    with ClusterMember(member.kind, copy.parent, *OPTIONS, name=member.name) as double:
        double.data_dir, double.sources, double.peers = copy, old, member.peers
        double.launch()
        wait_until(lambda: TOO_OLD in double.log_text(), DEADLINE_S, "the old member is refused")


def check_rejected_by_directory(member: ClusterMember, old: Path) -> None:
    """Start the old release on a data directory that the new one has used."""
    member.sources = old
    member.launch()
    assert member.wait_exit() == 1
    assert f"unknown format version {LATEST}: this program reads version 1" in member.log_text()


def test_a_lagging_member_gets_a_snapshot_from_another_release(tmp_path: Path, old: Path) -> None:
    with make_cluster(tmp_path, old) as cluster:
        first, second, third = cluster.start().members
        # An old leader and a new follower. After a restart, the log begins at the snapshot.
        first.stop()
        write_past_snapshot(second)
        wait_for_logs("saved snapshot at index", [second, third])
        for member in (second, third):
            member.kill()
        cluster.restart([second, third])
        first.options = (*OPTIONS, *SHORT_TAIL)
        catch_up(first, ROOT)
        # A new leader and an old follower.
        third.stop()
        second.options = first.options
        restart_with(ROOT, second)
        write_until_compacted([first, second])
        catch_up(third, old)
        # Now at the new level.
        restart_with(ROOT, third)
        wait_for_logs(RAISED, cluster.members)
        write_until_compacted(
            [first, second]
        )  # the log that was retained for the member that has just caught up
        third.stop()
        write_until_compacted([first, second])
        catch_up(third, ROOT)

        wait_until_idle(cluster)
        applied = max(header(member, "x-raft-index") for member in cluster.members)
        for member in cluster.members:
            member.kill()
        assert recovered.find_faults({m.name: m.data_dir for m in cluster.members}, applied) == []


def test_a_new_single_member_serves_v3_when_it_reports_ready(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member:
        member.launch()
        wait_until(lambda: READY in member.log_text(), DEADLINE_S, "ready")
        assert v3_status(member).is_ok
        assert RAISED in member.log_text().partition(READY)[0]
