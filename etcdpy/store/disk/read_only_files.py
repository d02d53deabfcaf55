"""File access for the commands that only read a data directory, which may be mounted read-only."""

import errno
import fcntl
import os
from typing import NoReturn

from etcdpy.store.disk.files import OsFiles


class ReadOnlyFiles(OsFiles):
    """`Files` that fail like a read-only file system at any attempt to change something.

    `missing_locks` lists the lock files that did not exist, as in a copied directory. No member was
    running then, but nothing keeps one from starting.
    """

    def __init__(self) -> None:
        self.missing_locks: list[str] = []

    def open(self, path: str) -> int:
        """Open a file for reading."""
        return os.open(path, os.O_RDONLY)

    def lock(self, path: str) -> int:
        """Lock a file if it exists. Raises: BlockingIOError if a member holds it."""
        try:
            handle = self.open(path)
        except FileNotFoundError:
            self.missing_locks.append(path)
            return self.open(os.devnull)
        try:
            # A shared lock also excludes a member, and NFS grants no other on a read-only handle.
            fcntl.flock(handle, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except OSError:
            os.close(handle)
            raise
        return handle

    def create(self, path: str) -> int:
        """Raise OSError."""
        _reject(path)

    def mkdir(self, path: str) -> None:
        """Raise OSError."""
        _reject(path)

    def rename(self, source: str, target: str) -> None:
        """Raise OSError."""
        _reject(source)

    def rmdir(self, path: str) -> None:
        """Raise OSError."""
        _reject(path)

    def unlink(self, path: str) -> None:
        """Raise OSError."""
        _reject(path)


def _reject(path: str) -> NoReturn:
    raise OSError(errno.EROFS, os.strerror(errno.EROFS), path)
