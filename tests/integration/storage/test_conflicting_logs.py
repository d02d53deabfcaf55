"""A member whose log conflicts with the leader's withdraws, and its writes can be recovered.

A and B acknowledge writes while C is down. B then starts from an old copy of its disk and forms a
quorum with C, which no running member can notice. Finally A returns.
"""

import shutil
import signal
from collections.abc import Sequence
from pathlib import Path

import pytest

from etcdpy.store.wal.durable_end import END_NAME
from tests.cli.salvage.checking import restore, salvage, salvage_in_a_process
from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import NO_LISTENING, Kind, Member, run_to_end, wait_until
from tests.harness.timers import CAMPAIGN_AT_ONCE

pytestmark = pytest.mark.slow

WITHDRAWN = "it has withdrawn because its log conflicts with the leader's"
#: Both sides compact their logs, so that the conflict must be found in the snapshots' histories.
FEW_ENTRIES = ("--snapshot-count=5", "--experimental-snapshot-catchup-entries=1")
NOT_STRICT = "--strict-reconfig-check=false"  # or replacing a member waits for five seconds
SHARED = ["through-b", "through-c"]
ONLY_ON_A = [f"a{number}" for number in range(20)]
AFTER_ROLLBACK = [f"b{number}" for number in range(40)]


def put(member: Member, keys: Sequence[str]) -> int:
    """Write the keys, and return the Raft term."""
    for key in keys:
        response = member.request("PUT", f"/v2/keys/{key}", {"value": key})
        assert response.status == 201
    return int(response.headers["x-raft-term"])


def keys_of(member: Member) -> set[str]:
    nodes = member.request("GET", "/v2/keys/?quorum=true").json()["node"]["nodes"]
    return {node["value"] for node in nodes}


def start_by_role(cluster: Cluster) -> list[ClusterMember]:
    """Start the cluster, and return its members with the leader, A, first."""
    cluster.members = [cluster.start().leader(), *cluster.followers()]
    return cluster.members


def restart_led_by(cluster: Cluster, leader: ClusterMember, follower: ClusterMember) -> None:
    leader.shortcuts, follower.shortcuts = NO_LISTENING | CAMPAIGN_AT_ONCE, dict(NO_LISTENING)
    cluster.restart([leader, follower])


def stored_files(member: Member) -> dict[Path, bytes]:
    directory = member.data_dir / "member"
    paths = [*directory.glob("log/*.segment"), *directory.glob("snapshots/*.snapshot")]
    return {path: path.read_bytes() for path in paths}


def assert_withdrawn(member: ClusterMember) -> None:
    member.wait_for_log(WITHDRAWN)
    marker = member.data_dir / "member" / "withdrawn"
    wait_until(marker.exists, DEADLINE_S, "the quarantine is stored")
    ready = member.request("GET", "/readyz")
    assert (ready.status, WITHDRAWN.encode() in ready.body) == (503, True)
    assert member.request("GET", "/livez").status == 200
    assert b"\netcdpy_suspended 1\n" in member.request("GET", "/metrics").body
    assert member.probe("/v2/keys/a0") is None
    # Without this record, a salvage cannot rule out that the log has lost its end.
    end_file = member.data_dir / "member" / "log" / END_NAME
    wait_until(lambda: any(end_file.read_bytes()[24:40]), DEADLINE_S, "the end is recorded")


def lose_writes(cluster: Cluster, forgotten_count: int) -> int:
    """Leave A stopped, with writes that the running B and C lack. Return their term.

    B forgets `forgotten_count` elections. With one, the same term gets a second leader.
    """
    a, b, c = cluster.members
    assert cluster.leader() is a
    put(b, SHARED[:1])
    put(c, SHARED[1:])
    c.kill()
    b.send_signal(signal.SIGSTOP)
    shutil.copytree(b.data_dir, cluster.directory / "copy")
    b.send_signal(signal.SIGCONT)
    for _ in range(forgotten_count):
        b.kill()
        a.kill()
        restart_led_by(cluster, a, b)
    lost_term = put(a, ONLY_ON_A)
    b.kill()
    a.kill()
    shutil.rmtree(b.data_dir)
    (cluster.directory / "copy").rename(b.data_dir)
    restart_led_by(cluster, c, b)
    term = put(c, AFTER_ROLLBACK)
    assert lost_term == term - 1 + forgotten_count
    a.shortcuts = dict(NO_LISTENING)
    return term


@pytest.mark.parametrize(
    ("forgotten_count", "options", "evidence"),
    [
        pytest.param(0, (), "this member has committed entry", id="later term"),
        pytest.param(1, FEW_ENTRIES, "starts with different entries", id="same term"),
    ],
)
def test_a_conflicting_member_withdraws_and_keeps_its_writes(
    tmp_path: Path, forgotten_count: int, options: Sequence[str], evidence: str
) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 3, NOT_STRICT, *options, steady=True) as cluster:
        a, _, c = start_by_role(cluster)
        term = lose_writes(cluster, forgotten_count)
        a.launch()
        assert_withdrawn(a)
        a.wait_for_log(evidence)
        assert put(c, ["undisturbed"]) == term

        # A stays out after a restart, even without a leader to compare with.
        a.kill()
        before = stored_files(a)
        c.kill()
        a.launch()
        assert_withdrawn(a)
        a.kill()
        assert stored_files(a) == before
        cluster.restart([c])

        # The remedy: save A's data, write back what the cluster lacks, and replace A.
        with restore(salvage_in_a_process(a)) as saved:
            missing = keys_of(saved.start()) - keys_of(c)
        assert missing == set(ONLY_ON_A)
        put(c, sorted(missing))
        joined = cluster.replace(a)
        assert keys_of(joined) == {*SHARED, *ONLY_ON_A, *AFTER_ROLLBACK, "undisturbed"}

        # An operator who prefers A's history stops the others, and starts a cluster from A.
        cluster.close()
        a.options = (*a.options, "--force-new-cluster")
        a.launch()
        a.wait_ready()
        assert keys_of(a) == {*SHARED, *ONLY_ON_A}


@pytest.mark.soak
def test_a_conflicting_member_with_a_higher_term_does_not_win(tmp_path: Path) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 3, steady=True) as cluster:
        a, b, _ = start_by_role(cluster)
        lose_writes(cluster, 2)
        a.shortcuts |= CAMPAIGN_AT_ONCE
        a.launch()
        assert_withdrawn(a)
        assert keys_of(b) == {*SHARED, *AFTER_ROLLBACK}


def test_a_member_restored_from_another_backup_withdraws(tmp_path: Path) -> None:
    older = tmp_path / "older.db"
    newer = tmp_path / "newer.db"
    with Member(Kind.ETCDPY, tmp_path / "source") as source:
        for backup in (older, newer):
            put(source.start(), [backup.stem])
            source.stop()
            assert salvage(source.data_dir, backup).code == 0
    with Cluster(Kind.ETCDPY, tmp_path, 3, NOT_STRICT, steady=True) as cluster:
        a, b, odd = cluster.members
        for member, backup in ((a, newer), (b, newer), (odd, older)):
            member.peers = [f"{one.name}={one.peer_url}" for one in cluster.members]
            flags = member.arguments()[len(member.kind.command()) :]
            arguments = ("snapshot", "restore", str(backup), *flags)
            assert run_to_end(Kind.ETCDPY, member.directory / "restore", *arguments)[0] == 0
        restart_led_by(cluster, a, b)
        cluster.identify()
        odd.launch()
        assert_withdrawn(odd)
        assert keys_of(cluster.replace(odd)) == {"older", "newer"}
