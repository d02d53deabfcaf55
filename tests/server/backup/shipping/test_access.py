"""A follower checks its access to the backup target before it becomes the leader."""

import asyncio
from pathlib import Path

import pytest

from etcdpy.server.backup import access
from etcdpy.server.backup.archive import Archive
from etcdpy.server.backup.envelope import read_key_file
from etcdpy.server.backup.target import BackupError
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, wait_until
from tests.server.backup.shipping.helpers import Backup, metric, put, served, tune, wait_shipped
from tests.server.restore.continuous.backups import FIRST, usual_source


def _repoint(link: Path, target: Path) -> None:
    """The path exists throughout, as a mount point does."""
    (new := link.with_suffix(".new")).symlink_to(target)
    new.replace(link)


@pytest.mark.slow
def test_a_follower_reports_a_missing_mount_and_ships_once_it_is_mounted(
    tmp_path: Path, backup: Backup
) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 2) as cluster:
        for member in cluster.members:
            (mount := tmp_path / f"mount-{member.name}").symlink_to(backup.path)
            member.options += ("--backup-url", str(mount))
            tune(member)
            member.constants.update(
                {f"{access.__name__}.{n}_S": 0.05 for n in ("RETRY", "INTERVAL")}
            )
        cluster.start()
        put(leader := cluster.leader(), "a", 3)
        wait_shipped(leader)
        (follower,) = (member for member in cluster.members if member is not leader)
        wait_until(lambda: metric(follower, "target_accessible") == 1, DEADLINE_S, "a success")

        mount = tmp_path / f"mount-{follower.name}"
        (mount_point := tmp_path / "not mounted").mkdir()
        _repoint(mount, mount_point)
        follower.wait_for_log("lacks the cluster's timeline", deadline_s=DEADLINE_S)
        # On a slow machine, these lines also appear while the timeline begins.
        wait_until(lambda: metric(follower, "target_accessible") == 0, DEADLINE_S, "a failure")

        _repoint(mount, backup.path)
        follower.wait_for_log("can use the backup", deadline_s=DEADLINE_S)
        wait_until(lambda: metric(follower, "target_accessible") == 1, DEADLINE_S, "a success")
        assert backup.restored() == served(follower)


@pytest.mark.interpreted
@pytest.mark.parametrize(
    ("fault", "prunes", "is_accessible"),
    [
        ("", True, True),
        ("key", True, False),
        ("get", True, False),
        ("put", False, False),
        ("delete", True, False),
        ("delete", False, True),
    ],
)
def test_each_permission_that_a_leader_needs_is_tested(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, fault: str, prunes: bool, is_accessible: bool
) -> None:
    def deny(*_: object) -> None:
        raise BackupError("access is denied")

    archive = usual_source(tmp_path / "backup").archive
    if fault == "key":
        (tmp_path / "key").write_text("k" * 32)
        archive = Archive(archive.target, read_key_file(str(tmp_path / "key")))
    elif fault:
        monkeypatch.setattr(archive.target, fault, deny)
    monkeypatch.setattr(access, "RETRY_S", 0.001)

    async def run() -> bool | None:
        check = access.AccessCheck(archive, lambda: FIRST, prunes=prunes)
        check.start()
        async with asyncio.timeout(DEADLINE_S):
            while check.is_accessible is None:  # noqa: ASYNC110
                await asyncio.sleep(0.001)
        check.stop()
        return check.is_accessible

    assert asyncio.run(run()) is is_accessible
    if not fault:
        assert not list(tmp_path.rglob("access-check-*"))
