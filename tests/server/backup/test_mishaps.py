"""A wrong clock or an unmounted file system must not destroy backed-up data."""

import os
from pathlib import Path

import pytest

from etcdpy.server.backup.archive import Archive
from etcdpy.server.backup.directory import DirectoryTarget
from etcdpy.server.backup.objects import Checkpoint, StoredFile
from etcdpy.server.backup.shipping.retention import find_expired
from etcdpy.server.backup.target import BackupError

TIMELINE = "20260301T000000Z-0000000a"


def expired_checkpoints(path: Path, times_ms: list[int], cutoff_ms: int, now_ms: int) -> list[int]:
    """Return the log indexes that expire, among checkpoints at the indexes 1, 2 and so on."""
    archive = Archive(DirectoryTarget(str(path)), None)
    for index, time_ms in enumerate(times_ms, 1):
        empty = StoredFile("snapshot", 0, ())
        archive.put_checkpoint(TIMELINE, Checkpoint(index, index, time_ms, b"", empty, ()))
    expired = find_expired(archive, TIMELINE, cutoff_ms, now_ms)
    names = expired.names if expired else []
    return [info.log_index for info in archive.list_checkpoints(TIMELINE) if info.name in names]


def test_a_checkpoint_from_a_clock_that_was_behind_does_not_expire_those_before_it(
    tmp_path: Path,
) -> None:
    assert expired_checkpoints(tmp_path, [100, 200, 300, 400, 1, 500], 250, 600) == [1]
    assert expired_checkpoints(tmp_path / "quiet", [100, 1], 250, 600) == []


def test_a_checkpoint_from_a_clock_that_was_ahead_does_not_stop_the_retention(
    tmp_path: Path,
) -> None:
    assert expired_checkpoints(tmp_path, [100, 9000, 200, 300], 250, 600) == [1, 2]


def test_nothing_is_written_to_the_mount_point_of_an_unmounted_file_system(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    mount = tmp_path / "mount"
    aside = tmp_path / "aside"
    mount.mkdir()
    mounts = {"/", str(mount)}
    monkeypatch.setattr(os.path, "ismount", mounts.__contains__)
    target = DirectoryTarget(str(mount / "backups"))
    target.put("t/log/1", b"")

    mounts.remove(str(mount))
    (mount / "backups").rename(aside)
    with pytest.raises(BackupError, match=f"{mount} is not mounted"):
        target.put("t/log/2", b"")
    with pytest.raises(BackupError, match=f"{mount} is not mounted"):
        list(target.list_objects("t/log"))
    assert list(mount.iterdir()) == []

    mounts.add(str(mount))
    aside.rename(mount / "backups")
    target.put("t/log/2", b"")
    assert [one.name for one in target.list_objects("t/log")] == ["t/log/1", "t/log/2"]
