"""A restore without flags takes no revision, index or term back for the old cluster's clients."""

import json
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.harness.cluster import Cluster
from tests.harness.commands import ETCDCTL, ETCDPY
from tests.harness.healing import TIMERS
from tests.harness.process import Kind, Member
from tests.harness.releases import PREVIOUS, unpack_release

pytestmark = pytest.mark.slow


def run(member: Member, *words: object) -> subprocess.CompletedProcess[str]:
    command = [str(word) for word in words]
    return subprocess.run(
        command, cwd=member.directory, capture_output=True, text=True, check=False
    )


def etcdctl(member: Member, *words: object) -> str:
    done = run(member, *ETCDCTL, "--endpoints", member.client_url, *words)
    return done.stdout + done.stderr


@pytest.fixture(scope="module")
def snapshot(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A file that the previous release has saved at revision 2."""
    directory = tmp_path_factory.mktemp("saved")
    with Member(Kind.ETCDPY, directory) as member:
        member.sources = unpack_release(PREVIOUS)
        etcdctl(member.start(), "put", "key", "saved")
        member.request("PUT", "/v2/keys/saved?value=1")
        etcdctl(member, "snapshot", "save", "backup.db")
    return directory / "backup.db"


def read_header(member: Member) -> dict[str, int]:
    return json.loads(etcdctl(member, "get", "key", "-w", "json"))["header"]


def flags_of(member: Member) -> list[str]:
    return [
        f"--name={member.name}",
        f"--data-dir={member.data_dir}",
        f"--initial-cluster={member.initial_cluster}",
        f"--initial-advertise-peer-urls={member.peer_url}",
    ]


def run_restore(member: Member, program: str, *words: object) -> None:
    member.kill()
    shutil.rmtree(member.data_dir, ignore_errors=True)
    command = ETCDPY if program == "etcdpy" else ETCDCTL
    done = run(member, *command, *words, *flags_of(member))
    assert done.returncode == 0, done.stderr


def hold_elections(member: Member) -> None:
    """Raise the term of a sole member."""
    for _ in range(2):
        member.kill()
        member.start()


@pytest.mark.parametrize("program", ["etcdpy", "etcdctl"])
def test_a_second_restore_of_a_file_reuses_no_revision_or_index(snapshot, tmp_path, program):
    revision = 10**9
    index = 10**9
    with Member(Kind.ETCDPY, tmp_path) as member:
        for _ in range(2):
            run_restore(member, program, "snapshot", "restore", snapshot)
            assert read_header(member.start())["revision"] > revision
            assert "compacted" in etcdctl(member, "get", "key", f"--rev={revision}")
            assert member.request("PUT", "/v2/keys/key?value=first").index > index
            etcdctl(member, "put", "key", "lost")
            revision = read_header(member)["revision"]
            index = member.request("PUT", "/v2/keys/key?value=lost").index
    assert index < 2**31


def test_a_file_of_a_newly_restored_cluster_can_be_restored_twice(snapshot, tmp_path):
    """Its revision is still ahead of the clock."""
    with Member(Kind.ETCDPY, tmp_path) as member:
        run_restore(member, "etcdpy", "snapshot", "restore", snapshot)
        etcdctl(member.start(), "snapshot", "save", "later.db")
        revision = read_header(member)["revision"]
        for _ in range(2):
            run_restore(member, "etcdpy", "snapshot", "restore", "later.db")
            assert read_header(member.start())["revision"] > revision
            etcdctl(member, "put", "key", "lost")
            revision = read_header(member)["revision"]


@pytest.mark.parametrize("program", ["etcdpy", "etcdctl"])
def test_a_bump_of_zero_keeps_the_revisions(snapshot, tmp_path, program):
    with Member(Kind.ETCDPY, tmp_path) as member:
        run_restore(member, program, "snapshot", "restore", snapshot, "--bump-revision=0")
        assert read_header(member.start())["revision"] == 2
        assert etcdctl(member, "get", "key", "--rev=1") == ""


def test_members_that_are_restored_separately_are_equal_in_both_releases(snapshot, tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 2, *TIMERS) as cluster:
        members = cluster.start().members
        old_term = read_header(members[0])["raft_term"]
        for member, program in zip(members, ("etcdpy", "etcdctl"), strict=True):
            run_restore(member, program, "snapshot", "restore", snapshot)
        members[1].sources = unpack_release(PREVIOUS)
        cluster.restart()
        written = members[0].request("PUT", "/v2/keys/key?value=new")
        read = members[1].request("GET", "/v2/keys/key?quorum=true")
        assert read.json()["node"] == written.json()["node"]
        for member in members:
            header = read_header(member)
            assert header["revision"] == 10**9 + 2
            assert header["raft_term"] > old_term


def test_the_term_does_not_fall_under_the_same_cluster_id(snapshot, tmp_path):
    """Patroni takes such a member for a stale one, in both APIs."""
    with Member(Kind.ETCDPY, tmp_path) as member:
        hold_elections(member.start())
        before = read_header(member)
        run_restore(member, "etcdpy", "snapshot", "restore", snapshot)
        after = read_header(member.start())
        assert after["cluster_id"] == before["cluster_id"]
        assert after["raft_term"] > before["raft_term"]
        assert int(member.request("GET", "/v2/keys").headers["x-raft-term"]) == after["raft_term"]


def test_a_force_flag_from_an_earlier_recovery_does_not_split_restored_members(snapshot, tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 2, *TIMERS) as cluster:
        for member in cluster.start().members:
            run_restore(member, "etcdctl", "snapshot", "restore", snapshot)
            member.options = (*TIMERS, "--force-new-cluster")
        cluster.restart()
        assert len(member.request("GET", "/v2/members").json()["members"]) == 2
