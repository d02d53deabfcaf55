"""Upgrades the data directory's format version before data of a new feature level is stored.

The write can be slow, so it runs in a thread. The event loop waits for it at most a millisecond per
iteration. The log entry that upgrades the feature level stays unfinished until the write completes.
"""

import asyncio
from concurrent.futures import Future

from etcdpy.base.system.daemon_threads import DaemonThreads
from etcdpy.store.directory.datadir import DataDir

#: How long one call may block the event loop.
SLICE_S = 0.001


class DataFormat:
    """The format version of one member's data directory."""

    def __init__(self, data_dir: DataDir, *, is_inline: bool = False) -> None:
        """`is_inline` writes on the event loop, for files that are never synced."""
        self._is_inline = is_inline
        self._data_dir = data_dir
        self._writing: Future[None] | None = None

    def prepare(self, level: int) -> bool:
        """Start or continue upgrading the format version to `level`; return whether it is durable.

        Call this repeatedly until it returns True. Older releases then reject the directory.

        Raises: FatalError on a disk error.
        """
        if self._writing is None and self._data_dir.format_version >= level:
            return True
        if self._is_inline:
            self._data_dir.upgrade_format(level)
            return True
        if self._writing is None:
            thread = DaemonThreads("format")
            self._writing = thread.submit(self._data_dir.upgrade_format, level)
            thread.shutdown(wait=False)
        try:
            self._writing.result(SLICE_S)
        except TimeoutError:
            return False
        self._writing = None
        # A received snapshot can supersede an entry, so the write may have been for a lower level.
        return self._data_dir.format_version >= level

    async def stop(self) -> None:
        """Wait for a write in progress, which must not outlast the directory's lock."""
        if self._writing is not None:
            await asyncio.gather(asyncio.wrap_future(self._writing), return_exceptions=True)
