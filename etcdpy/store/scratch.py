"""A file for what is too large for memory and needed no longer than the process.

It has no name once it is open: nothing is left of it, however the process ends.
"""

import errno
import threading
import weakref
from contextlib import suppress
from os.path import join

from etcdpy.store.datadir import SCRATCH_NAME
from etcdpy.store.files import Files

#: What such a file leaves of the disk, which the log needs more.
ROOM_BYTES_MIN = 64 << 20


class ScratchFile:
    """Bytes one after the other; `append` is for one thread at a time, reads are for any."""

    def __init__(self, files: Files, directory: str) -> None:
        """Raises: OSError."""
        path = join(directory, SCRATCH_NAME)
        with suppress(FileNotFoundError):  # of a process that was killed just here
            files.unlink(path)
        self._files = files
        self._directory = directory
        self._handle = files.create(path)
        files.unlink(path)
        self._size = 0
        # To give back a gigabyte takes the system a good part of a second.
        closing = threading.Thread(target=files.close, args=(self._handle,), daemon=True)
        weakref.finalize(self, closing.start).atexit = False

    def append(self, data: bytes) -> None:
        """Write behind the rest.  Raises: OSError, and may then be called again."""
        if self._files.room_bytes(self._directory) - len(data) < ROOM_BYTES_MIN:
            raise OSError(errno.ENOSPC, "the disk has to keep room for the log")
        self._files.write(self._handle, self._size, data)
        self._size += len(data)

    def read(self, offset: int, length: int) -> bytes:
        """Return bytes that were written; waits for the disk."""
        return self._files.read(self._handle, offset, length)

    def read_cached(self, offset: int, length: int) -> bytes | None:
        """Return them if that does not take waiting, else None."""
        return self._files.read_cached(self._handle, offset, length)
