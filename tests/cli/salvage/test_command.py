"""What `etcdpy salvage` rejects, and where it writes."""

import errno
import shutil
import stat
from contextlib import closing
from pathlib import Path

import pytest

from etcdpy.cli.common.command import run
from etcdpy.cli.salvage.command import COMMAND
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.directory.marks import mark_incomplete
from etcdpy.store.disk.files import OsFiles
from tests.cli.salvage.checking import Contents, salvage
from tests.cli.salvage.workload import Original
from tests.integration.archives import unpack


@pytest.fixture
def directory(original: Original, tmp_path: Path) -> Path:
    return original.copy(tmp_path)


def check_rejected(directory: Path, path: Path, text: str, *flags: object) -> None:
    outcome = salvage(directory, path, *flags)
    assert (outcome.code, text in outcome.text) == (2, True), outcome.text
    assert list(path.parent.glob(f"{path.name}*")) == []


def test_a_directory_in_use_is_rejected(directory: Path, tmp_path: Path) -> None:
    with closing(DataDir.open(OsFiles(), str(directory))):
        check_rejected(directory, tmp_path / "file", "stop the member")


def test_the_file_must_be_new_and_outside_the_directory(directory: Path, tmp_path: Path) -> None:
    (tmp_path / "link").symlink_to(directory / "member")
    for path in (directory / "file", tmp_path / "link" / "file"):
        check_rejected(directory, path, "must stay unchanged")
    check_rejected(directory, tmp_path / "missing" / "file", "no such file")
    check_rejected(directory, tmp_path / "line\nbreak", "cannot show")
    (path := tmp_path / "backup.db").write_bytes(b"an earlier backup")
    assert (salvage(directory, path).code, path.read_bytes()) == (2, b"an earlier backup")


def test_anything_but_a_complete_data_directory_is_rejected(
    directory: Path, tmp_path: Path
) -> None:
    (tmp_path / "empty").mkdir()
    check_rejected(tmp_path / "empty", tmp_path / "file", "has no log")
    for name in ("etcdpy.format", "member/etcdpy.store"):
        (directory / name).write_text('{"version": 99}')
    check_rejected(directory, tmp_path / "file", "upgrade etcdpy")
    mark_incomplete(OsFiles(), str(directory), b"id")
    check_rejected(directory, tmp_path / "file", "did not finish")


def test_a_separate_wal_directory(original: Original, directory: Path, tmp_path: Path) -> None:
    wal_dir = (directory / "member/log").rename(tmp_path / "wal")
    path = tmp_path / "file"
    unpack("format5-one", tmp_path / "other")
    check_rejected(directory, path, "another data", "--wal-dir", tmp_path / "other/m1/member/log")
    check_rejected(directory, path, "is not a directory", "--wal-dir", tmp_path / "typo")
    check_rejected(directory, wal_dir / "file", "must stay unchanged", "--wal-dir", wal_dir)
    forgotten = salvage(directory, tmp_path / "forgotten")
    assert (forgotten.code, "--wal-dir" in forgotten.text) == (1, True)
    outcome = salvage(directory, path, "--wal-dir", wal_dir)
    assert outcome.code == 0
    outcome.check(original.contents, Contents.of_file(path))


def test_only_the_owner_can_read_the_file_and_the_password(directory: Path, tmp_path: Path) -> None:
    shutil.rmtree(directory / "member/log")
    salvage(directory, tmp_path / "file")
    modes = {path.name: stat.S_IMODE(path.stat().st_mode) for path in tmp_path.glob("file*")}
    assert modes == {"file": 0o600, "file.password": 0o600}


def test_a_full_disk_leaves_no_file(
    directory: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def write(*_: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(OsFiles, "write", write)
    check_rejected(directory, tmp_path / "file", "no space left")


def test_both_arguments_are_needed(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(COMMAND, ["salvage", "data"], None) == 2
    assert "needs 2 arguments, DIR FILE" in capsys.readouterr().err
