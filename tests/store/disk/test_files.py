"""`OsFiles` on the real file system."""

import errno
import os
import platform
import subprocess
import sys
from pathlib import Path

import pytest

from etcdpy.base.errors import FatalError
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.disk.files import (
    OsFiles,
    UnsyncedFiles,
    disk_error,
    parent,
    read_whole,
    write_whole,
)
from tests.store.helpers import simulated

HOLD = """
import sys
from etcdpy.store.disk.files import OsFiles
OsFiles().lock(sys.argv[1])
print("locked", flush=True)
sys.stdin.read()
"""


@pytest.fixture
def files() -> OsFiles:
    return OsFiles()


def test_written_bytes_are_read_back_at_their_offsets(files: OsFiles, tmp_path: Path) -> None:
    path = str(tmp_path / "file")
    handle = files.create(path)
    files.write(handle, 0, b"hello")
    files.write(handle, 10, b"world")
    files.fdatasync(handle)
    assert files.read(handle, 0, 15) == b"hello" + bytes(5) + b"world"
    assert files.read(handle, 12, 100) == b"rld"
    assert files.read(handle, 50, 10) == b""
    assert files.size(handle) == 15
    files.truncate(handle, 3)
    assert files.size(handle) == 3
    files.close(handle)
    handle = files.open(path)
    assert files.read(handle, 0, 10) == b"hel"
    files.close(handle)
    assert (tmp_path / "file").stat().st_mode & 0o777 == 0o600


def test_short_writes_and_reads_are_continued(
    files: OsFiles, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    pwrite = os.pwrite
    pread = os.pread
    monkeypatch.setattr(os, "pwrite", lambda fd, data, at: pwrite(fd, bytes(data)[:3], at))
    monkeypatch.setattr(os, "pread", lambda fd, length, at: pread(fd, min(4, length), at))
    handle = files.create(str(tmp_path / "file"))
    files.write(handle, 2, b"0123456789")
    assert files.read(handle, 0, 12) == bytes(2) + b"0123456789"
    assert files.read(handle, 0, 50) == bytes(2) + b"0123456789"
    files.close(handle)


def test_a_write_without_progress_is_an_error(
    files: OsFiles, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    handle = files.create(str(tmp_path / "file"))
    monkeypatch.setattr(os, "pwrite", lambda fd, data, at: 0)
    with pytest.raises(OSError, match="Input/output error"):
        files.write(handle, 0, b"data")
    files.close(handle)


def test_close_fails_only_for_an_invalid_handle(
    files: OsFiles, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    handle = files.create(str(tmp_path / "file"))
    files.close(handle)
    with pytest.raises(OSError, match="Bad file descriptor"):
        files.close(handle)

    def refuse(_: int) -> None:
        raise OSError(errno.EIO, "Input/output error")

    monkeypatch.setattr(os, "close", refuse)
    files.close(handle)


def test_names_are_created_renamed_and_removed(files: OsFiles, tmp_path: Path) -> None:
    directory = str(tmp_path / "directory")
    files.mkdir(directory)
    assert (tmp_path / "directory").stat().st_mode & 0o777 == 0o700
    files.close(files.create(directory + "/b"))
    files.close(files.create(directory + "/a"))
    assert files.list_names(directory) == ["a", "b"]
    files.rename(directory + "/a", directory + "/c")
    files.unlink(directory + "/b")
    files.fsync_dir(directory)
    assert files.list_names(directory) == ["c"]
    with pytest.raises(FileExistsError):
        files.create(directory + "/c")


def test_a_lock_excludes_other_processes_until_its_holder_dies(
    files: OsFiles, tmp_path: Path
) -> None:
    path = str(tmp_path / "LOCK")
    holder = subprocess.Popen(
        [sys.executable, "-c", HOLD, path],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )
    with holder:
        assert holder.stdout is not None
        assert holder.stdout.readline() == "locked\n"
        with pytest.raises(BlockingIOError):
            files.lock(path)
        holder.kill()
    handle = files.lock(path)
    with pytest.raises(BlockingIOError):
        files.lock(path)
    files.close(handle)
    files.close(files.lock(path))


def test_disabling_syncs_changes_nothing_else(tmp_path: Path) -> None:
    path = str(tmp_path / "file")
    files = UnsyncedFiles()
    handle = files.create(path)
    files.write(handle, 0, b"data")
    files.fdatasync(handle)
    files.fsync_dir(str(tmp_path / "none"))
    assert files.read(handle, 0, 10) == b"data"
    files.close(handle)


def test_random_bytes_have_the_requested_length_and_differ(files: OsFiles) -> None:
    first = files.random_bytes(8)
    second = files.random_bytes(8)
    assert len(first) == len(second) == 8
    assert first != second


def test_a_whole_file_is_replaced_atomically(files: OsFiles, tmp_path: Path) -> None:
    path = str(tmp_path / "file")
    (tmp_path / "file.tmp").write_bytes(b"left by a crash")
    write_whole(files, path, b"one")
    write_whole(files, path, b"two")
    assert read_whole(files, path) == b"two"
    assert os.listdir(tmp_path) == ["file"]


def test_a_file_that_cannot_be_read_is_named(files: OsFiles, tmp_path: Path) -> None:
    path = str(tmp_path / "none")
    with pytest.raises(FatalError, match=f"^cannot read {path}: no such file or directory$"):
        read_whole(files, path)


def test_reasons_are_the_system_messages_in_lower_case() -> None:
    full = OSError(errno.ENOSPC, "No space left on device")
    assert str(disk_error("write", "/x", full)) == "cannot write /x: no space left on device"


def test_paths_are_normalized_so_that_their_parent_is_known() -> None:
    assert DataDir.open(simulated(), "/data/").path == "/data"
    assert parent("data") == "."
    assert parent("/data/wal") == "/data"


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (None, b"bcd"),
        (errno.EAGAIN, None),  # the data is only on disk
        (errno.EOPNOTSUPP, b"bcd"),  # as on an in-memory file system
    ],
)
def test_a_cached_read_never_blocks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, error: int | None, expected: bytes | None
) -> None:
    files = OsFiles()
    handle = files.create(str(tmp_path / "file"))
    files.write(handle, 0, b"abcde")
    if not hasattr(os, "RWF_NOWAIT"):  # as in conda's builds; the data is cached anyway
        monkeypatch.setattr(os, "RWF_NOWAIT", 0, raising=False)
    if error is not None:

        def refuse(*_: object) -> int:
            raise OSError(error, os.strerror(error))

        monkeypatch.setattr(os, "preadv", refuse)
    assert files.read_cached(handle, 1, 3) == expected
    if error is None:
        assert files.read_cached(handle, 3, 3) is None
    files.close(handle)


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="needs glibc")
def test_a_python_without_the_flag_does_not_block_either(tmp_path, monkeypatch) -> None:
    """An empty eventfd stands for a page that is only on disk, which no test can arrange."""
    monkeypatch.delattr(os, "RWF_NOWAIT", raising=False)
    files = OsFiles()
    empty = os.eventfd(0)
    handle = files.create(str(tmp_path / "file"))
    files.write(handle, 1 << 32, b"abcde")
    assert files.read_cached(handle, (1 << 32) + 1, 3) == b"bcd"
    assert files.read_cached(handle, 0, 0) == b""
    assert files.read_cached(empty, -1, 8) is None
    files.close(handle)
    files.close(empty)
    with pytest.raises(OSError, match="Bad file descriptor"):
        files.read_cached(-1, 0, 1)


def test_a_failed_read_raises_an_error(tmp_path: Path) -> None:
    files = OsFiles()
    handle = files.create(str(tmp_path / "file"))
    files.close(handle)
    with pytest.raises(OSError, match="Bad file descriptor"):
        files.read_cached(handle, 0, 1)
