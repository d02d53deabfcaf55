"""The file for old versions of keys that memory has no room for.  Threads fetch what is read of it.

Here and not with the API, since a history may be too large already while a snapshot is read.
"""

import asyncio
from functools import partial
from typing import Final

from etcdpy.mvcc.archive import NotAtHandError
from etcdpy.store.datadir import DataDir
from etcdpy.store.scratch import ScratchFile

#: What is read at once where something has to be fetched: old versions are read one after another.
FETCH_BYTES: Final = 256 * 1024


class FileShelf:
    """An archive's place in a file.  What is not in memory is fetched by a thread."""

    def __init__(self, file: ScratchFile) -> None:
        self._file = file
        self._fetching: set[int] = set()
        self._fetched: set[int] = set()

    def append(self, data: bytes) -> None:
        """Raises: OSError, and may then be called again."""
        self._file.append(data)

    def read(self, offset: int, size: int) -> bytes:
        data = self._file.read_cached(offset, size)
        if data is not None:
            self._fetched.discard(offset)
            return data
        if offset in self._fetched:  # and out of memory again already
            self._fetched.discard(offset)
            return self._file.read(offset, size)
        if offset not in self._fetching:
            self._fetching.add(offset)
            loop = asyncio.get_running_loop()
            fetching = loop.run_in_executor(None, self._file.read, offset, max(size, FETCH_BYTES))
            fetching.add_done_callback(partial(self._end, offset))
        raise NotAtHandError

    def _end(self, offset: int, fetching: "asyncio.Future[None]") -> None:
        """Have it read again; if the disk refused, that says so."""
        self._fetching.discard(offset)
        self._fetched.add(offset)
        if not fetching.cancelled():
            fetching.exception()


def new_shelf(data_dir: DataDir) -> FileShelf:
    """Return an empty one.  Raises: OSError."""
    return FileShelf(ScratchFile(data_dir.files, data_dir.path))
