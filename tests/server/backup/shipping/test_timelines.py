"""Leaders continue one timeline, and anything that changes the history or key begins another."""

import secrets
import shutil
from pathlib import Path

import pytest

from etcdpy.server.restore.continuous.verification import verify_backup
from tests.harness.cluster import Cluster
from tests.harness.process import Kind, Launcher, Member
from tests.harness.releases import PREVIOUS, unpack_release
from tests.server.backup.shipping.helpers import (
    Backup,
    metric,
    put,
    served,
    start,
    tune,
    wait_shipped,
)

pytestmark = pytest.mark.slow

pytest_plugins = ("tests.harness.plugin",)

QUICK_ELECTIONS = ("--heartbeat-interval=20", "--election-timeout=300")


def write_and_stop(member: Member, prefix: str, count: int = 5) -> dict[bytes, tuple[bytes, int]]:
    """Start a member, and stop it once it has shipped some writes. Return its keys."""
    start(member)
    put(member, prefix, count)
    wait_shipped(member)
    keys = served(member)
    member.stop()
    return keys


def the_other(backup: Backup, first: str) -> str:
    (second,) = set(backup.archive.list_timelines()) - {first}
    return second


def test_a_forced_cluster_begins_a_timeline(launch_etcdpy: Launcher, backup: Backup) -> None:
    member = launch_etcdpy(*backup.flags)
    before = write_and_stop(member, "a")
    first = backup.catalog().timeline
    member.options += ("--force-new-cluster",)
    after = write_and_stop(member, "b")
    assert backup.restored(first) == before
    assert backup.restored(the_other(backup, first)) == after


@pytest.mark.parametrize("overtakes", [False, pytest.param(True, marks=pytest.mark.soak)])
def test_a_rolled_back_data_directory_begins_a_timeline(
    launch_etcdpy: Launcher, backup: Backup, tmp_path: Path, overtakes: bool
) -> None:
    member = launch_etcdpy(*backup.flags)
    write_and_stop(member, "a")
    first = backup.catalog().timeline
    shutil.copytree(member.data_dir, tmp_path / "copy")
    before = write_and_stop(member, "lost")
    shutil.rmtree(member.data_dir)
    (tmp_path / "copy").rename(member.data_dir)
    with backup.broken():
        member.start()
        put(member, "b", 50 if overtakes else 1)  # with the same terms at the same indexes
    wait_shipped(member)
    assert backup.restored(first) == before
    assert backup.restored(the_other(backup, first)) == served(member)
    member.wait_for_log("differ from" if overtakes else "it reaches index")


@pytest.mark.parametrize("had_key", [False, pytest.param(True, marks=pytest.mark.soak)])
def test_another_key_begins_a_timeline(
    launch_etcdpy: Launcher, backup: Backup, tmp_path: Path, had_key: bool
) -> None:
    for name in ("old.key", "new.key"):
        (tmp_path / name).write_text(secrets.token_hex(32))
    old = Backup(backup.path, tmp_path / "old.key") if had_key else backup
    new = Backup(backup.path, tmp_path / "new.key")
    member = launch_etcdpy(*old.flags)
    before = write_and_stop(member, "a")
    first = old.catalog().timeline
    member.options = (*new.flags, "--backup-retention=100ms")
    after = write_and_stop(member, "b")
    assert old.restored(first) == before
    assert new.restored(the_other(backup, first)) == after
    assert "--backup-key-file differs" in member.log_text()
    assert "failed to remove" not in member.log_text()


@pytest.mark.soak
def test_a_damaged_last_segment_begins_a_timeline(launch_etcdpy: Launcher, backup: Backup) -> None:
    member = launch_etcdpy(*backup.flags)
    write_and_stop(member, "a")
    catalog = backup.catalog()
    (backup.path / catalog.segments[-1].name).write_bytes(b"damage")
    after = write_and_stop(member, "b")
    assert backup.restored(the_other(backup, catalog.timeline)) == after


@pytest.mark.soak
def test_new_leaders_continue_without_a_gap(tmp_path: Path, backup: Backup) -> None:
    flags = (*backup.flags, *QUICK_ELECTIONS, "--snapshot-count=20")
    with Cluster(Kind.ETCDPY, tmp_path, 3, *flags, "--snapshot-catchup-entries=1") as cluster:
        for member in cluster.members:
            tune(member)
        cluster.start()
        wait_shipped(cluster.leader())
        with backup.broken():  # so the next leader needs what it held back as a follower
            put(cluster.leader(), "a", 100)
            cluster.leader().kill()
        wait_shipped(cluster.leader())
        cluster.restart()
        put(cluster.leader(), "b", 30)
        cluster.leader().stop()
        put(cluster.leader(), "c", 30)
        wait_shipped(cluster.leader())
        assert [metric(member, "shipping") for member in cluster.followers()] == [0]
        assert backup.restored() == served(cluster.leader())
        assert len(backup.catalog().ranges()) == 1
    verify_backup(str(backup.path), None, print)


@pytest.mark.soak
def test_a_member_that_received_a_snapshot_uploads_a_checkpoint(
    tmp_path: Path, backup: Backup
) -> None:
    flags = (*backup.flags, *QUICK_ELECTIONS, "--snapshot-count=20")
    with Cluster(Kind.ETCDPY, tmp_path, 2, *flags, "--snapshot-catchup-entries=1") as cluster:
        for member in cluster.members:
            tune(member, shipper__HELD_BYTES_MAX=-1)
        cluster.start()
        wait_shipped(cluster.leader())
        old = list(cluster.members)
        with backup.broken():
            put(cluster.leader(), "a", 100, 1000)
            new = cluster.add()
            start(new)
            for member in old:
                cluster.remove(member, through=[new])
                member.kill()
        wait_shipped(cluster.leader())
        assert metric(new, "gaps_total") == metric(new, "checkpoints_total") == 1
        assert backup.restored() == served(new)


def test_a_member_of_the_previous_release_keeps_the_timeline(
    tmp_path: Path, backup: Backup
) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 2, *QUICK_ELECTIONS, "--snapshot-count=20") as cluster:
        old, new = cluster.members
        old.sources = unpack_release(PREVIOUS)
        old.options += ("--election-timeout=30000",)
        new.options += backup.flags
        tune(new)
        cluster.start()
        assert cluster.leader() is new
        put(new, "a", 50)
        wait_shipped(new)
        assert served(old) == served(new) == backup.restored()
        old.wait_for_log("saved snapshot")
        old.stop()
        old.sources = new.sources
        old.options = new.options
        start(old)
        new.stop()
        new.start()
        put(cluster.leader(), "b", 50)
        wait_shipped(cluster.leader())
        assert backup.restored() == served(old)
