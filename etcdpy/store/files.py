"""The few things that the store asks of an operating system, and their real implementation.

Nothing else in the package touches a disk, so that a test that hands in other `Files` can lose
unsynced pages, tear writes, fill the disk and fail any call.  Keep the list short: each operation
here is one whose failure somebody has to have thought about.
"""

import errno
import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Protocol

from etcdpy.base.errors import FatalError
from etcdpy.base.os_errors import reason_of
from etcdpy.consensus.interfaces import Flusher
from etcdpy.store.flusher import KernelFlusher, fdatasync

DIRECTORY_MODE = 0o700  # as etcd: the data is nobody else's
FILE_MODE = 0o600


class Files(Protocol):
    """Operations on files.  Paths are absolute or relative strings; handles are ints.

    Each raises OSError when refused.  Nothing is durable before `fdatasync` (a file's bytes and
    size) or `fsync_dir` (the names in a directory) has returned.
    """

    def create(self, path: str) -> int:
        """Create a file that must not exist, open for reading and writing."""

    def open(self, path: str) -> int:
        """Open an existing file for reading and writing."""

    def close(self, handle: int) -> None:
        """Close the handle; releases the lock that it may hold.

        Does not fail: whatever matters was made durable before.
        """

    def read(self, handle: int, offset: int, length: int) -> bytes:
        """Read `length` bytes at `offset`, fewer only where the file ends."""

    def read_cached(self, handle: int, offset: int, length: int) -> bytes | None:
        """Do `read`, but return None where that would wait for the disk."""

    def write(self, handle: int, offset: int, data: bytes) -> None:
        """Write all of `data` at `offset`; an OSError may leave a part of it written."""

    def size(self, handle: int) -> int:
        """Return the file's size in bytes."""

    def truncate(self, handle: int, size: int) -> None:
        """Set the file's size."""

    def fdatasync(self, handle: int) -> None:
        """Make the file's bytes and its size durable."""

    def flusher(self) -> Flusher | None:
        """Return a new one, None where there is only `fdatasync`."""

    def list_names(self, path: str) -> list[str]:
        """Return the names in a directory, ascending."""

    def mkdir(self, path: str) -> None:
        """Make one directory that only its owner may enter."""

    def rename(self, source: str, target: str) -> None:
        """Give the file another name, replacing what had it."""

    def unlink(self, path: str) -> None:
        """Remove a file's name."""

    def fsync_dir(self, path: str) -> None:
        """Make the names in a directory durable."""

    def lock(self, path: str) -> int:
        """Open, creating it if need be, and lock a file; close or the process's death unlocks.

        Raises: BlockingIOError if another process holds the lock.
        """

    def room_bytes(self, path: str) -> int:
        """Return how much more the disk takes on which a directory is."""

    def random_bytes(self, count: int) -> bytes:
        """Return bytes that nobody can guess."""


class OsFiles:
    """`Files` of this machine."""

    def create(self, path: str) -> int:
        return os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL, FILE_MODE)

    def open(self, path: str) -> int:
        return os.open(path, os.O_RDWR)

    def close(self, handle: int) -> None:
        try:
            os.close(handle)
        except OSError as error:
            if error.errno == errno.EBADF:  # our bug, and not the disk's
                raise

    def read(self, handle: int, offset: int, length: int) -> bytes:
        data = os.pread(handle, length, offset)
        while len(data) < length:
            more = os.pread(handle, length - len(data), offset + len(data))
            if not more:
                break
            data += more
        return data

    def read_cached(self, handle: int, offset: int, length: int) -> bytes | None:
        # Where there is no way to ask, the read waits: None would have it repeated forever.
        if not hasattr(os, "preadv") or not hasattr(os, "RWF_NOWAIT"):
            return self.read(handle, offset, length)
        data = bytearray(length)
        try:
            count = os.preadv(handle, [data], offset, os.RWF_NOWAIT)
        except BlockingIOError:
            return None
        except NotImplementedError:  # Python was built without preadv2
            return self.read(handle, offset, length)
        except OSError as error:
            if error.errno != errno.EOPNOTSUPP:
                raise
            return self.read(handle, offset, length)  # as of a file system in memory
        return bytes(data) if count == length else None

    def write(self, handle: int, offset: int, data: bytes) -> None:
        written = os.pwrite(handle, data, offset)
        while written < len(data):
            more = os.pwrite(handle, memoryview(data)[written:], offset + written)
            if more == 0:
                raise OSError(errno.EIO, os.strerror(errno.EIO), "write made no progress")
            written += more

    def size(self, handle: int) -> int:
        return os.fstat(handle).st_size

    def truncate(self, handle: int, size: int) -> None:
        os.ftruncate(handle, size)

    def fdatasync(self, handle: int) -> None:
        fdatasync(handle)

    def flusher(self) -> Flusher | None:
        return KernelFlusher.create()

    def list_names(self, path: str) -> list[str]:
        return sorted(os.listdir(path))

    def mkdir(self, path: str) -> None:
        os.mkdir(path, DIRECTORY_MODE)

    def rename(self, source: str, target: str) -> None:
        os.rename(source, target)

    def unlink(self, path: str) -> None:
        os.unlink(path)

    def fsync_dir(self, path: str) -> None:
        handle = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            os.fsync(handle)
        finally:
            os.close(handle)

    def lock(self, path: str) -> int:
        handle = os.open(path, os.O_RDWR | os.O_CREAT, FILE_MODE)
        try:
            fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            os.close(handle)
            raise
        return handle

    def room_bytes(self, path: str) -> int:
        found = os.statvfs(path)
        return found.f_bavail * found.f_frsize

    def random_bytes(self, count: int) -> bytes:
        return os.urandom(count)


class UnsyncedFiles(OsFiles):
    """The files of `--unsafe-no-fsync`: nothing waits for the disk, a power cut loses data."""

    def fdatasync(self, handle: int) -> None:
        """Do nothing."""

    def flusher(self) -> Flusher | None:
        """Return None: nothing is waited for."""
        return None

    def fsync_dir(self, path: str) -> None:
        """Do nothing."""


def refused(action: str, path: str, error: OSError) -> FatalError:
    """Return the one line to stop with when the system refused to `action` `path`."""
    return FatalError(f"cannot {action} {path}: {reason_of(error)}")


@contextmanager
def attempt(action: str, path: str) -> Iterator[None]:
    """Raise FatalError if the system refuses anything in the block, which is to `action` `path`."""
    try:
        yield
    except OSError as error:
        raise refused(action, path, error) from error


@contextmanager
def opened(files: Files, path: str, action: str = "read") -> Iterator[int]:
    """Have a file's handle for the block, which is an `attempt`."""
    with attempt(action, path):
        handle = files.open(path)
        try:
            yield handle
        finally:
            files.close(handle)


def read_whole(files: Files, path: str) -> bytes:
    """Return all bytes of a file.  Raises: FatalError naming it, if it cannot be read."""
    with opened(files, path) as handle:
        return files.read(handle, 0, files.size(handle))


def write_whole(files: Files, path: str, data: bytes) -> None:
    """Put a file with these bytes at `path`, all or nothing, durable on return.

    Raises: OSError, leaving what was there before under that name.
    """
    aside = path + ".tmp"
    with suppress(FileNotFoundError):
        files.unlink(aside)
    handle = files.create(aside)
    try:
        files.write(handle, 0, data)
        files.fdatasync(handle)
    finally:
        files.close(handle)
    files.rename(aside, path)
    files.fsync_dir(parent(path))


def parent(path: str) -> str:
    """Return the directory that holds `path`, which has no trailing slash."""
    return os.path.dirname(path) or "."
