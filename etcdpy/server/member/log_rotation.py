"""Rotates, compresses and deletes log files, for `--enable-log-rotation`."""

import contextlib
import glob
import gzip
import os
import shutil
import threading
import time
from collections.abc import Callable
from datetime import UTC, datetime

from etcdpy.server.settings.flags.rotation import LogRotation

_COMPRESSED = ".gz"


class Rotator:
    """Rotates a log file before it grows too large, naming the rotated files as etcd does.

    The file descriptor keeps its number, so the writer is not affected by a rotation.
    """

    def __init__(
        self, path: str, handle: int, rotation: LogRotation, reopen: Callable[[], int]
    ) -> None:
        """`reopen` creates the file at `path` again and returns its descriptor."""
        self._reopen = reopen
        self._path = path
        self._handle = handle
        self._rotation = rotation
        self._clean_up_lock = threading.Lock()

    def rotate_if_needed(self, size_bytes: int) -> None:
        """Rotate if `size_bytes` more would exceed the limit. On failure, keep the current file."""
        written_bytes = os.fstat(self._handle).st_size
        if not written_bytes or written_bytes + size_bytes <= self._rotation.size_bytes_max:
            return
        stem, suffix = os.path.splitext(self._path)
        now = datetime.now(None if self._rotation.is_local_time else UTC)
        without_zone = now.replace(tzinfo=None).isoformat(timespec="milliseconds")
        stamp = without_zone.replace(":", "-")
        rotated = f"{stem}-{stamp}{suffix}"
        if os.path.exists(rotated):  # already rotated in this millisecond
            return
        try:
            os.rename(self._path, rotated)
            fresh = self._reopen()
        except OSError:
            return
        os.dup2(fresh, self._handle, inheritable=False)
        os.close(fresh)
        threading.Thread(target=self.clean_up_backups, name="log files", daemon=True).start()

    def clean_up_backups(self) -> None:
        """Delete rotated files beyond the age or count limit, and compress the rest if
        configured.
        """
        rotation = self._rotation
        stem, suffix = map(glob.escape, os.path.splitext(self._path))
        oldest_s = time.time() - rotation.age_s_max
        # Errors are ignored, because another process may delete the same files.
        with self._clean_up_lock, contextlib.suppress(OSError):
            rotated = glob.glob(f"{stem}-[0-9]*-*-*T*-*-*{suffix}*")
            for number, path in enumerate(sorted(rotated, reverse=True)):
                is_old = rotation.age_s_max and os.stat(path).st_mtime < oldest_s
                if is_old or (rotation.backups_max and number >= rotation.backups_max):
                    os.unlink(path)
                elif rotation.is_compressed and not path.endswith(_COMPRESSED):
                    _compress(path)


def _compress(path: str) -> None:
    """Raises: OSError."""
    with open(path, "rb") as file, gzip.open(path + _COMPRESSED, "wb") as packed:
        shutil.copyfileobj(file, packed)
    shutil.copystat(path, path + _COMPRESSED)
    os.unlink(path)
