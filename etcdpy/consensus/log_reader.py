"""Recall: reads in a thread what members far behind need of the log and memory has no more.

Apart from `writer`, whose thread owns the files that are written: a disk that is slow to read must
not keep writes waiting.  There is one read at a time for each member, as large as one append.
"""

import asyncio
from collections.abc import Callable
from functools import partial

from etcdpy.base.errors import FatalError
from etcdpy.consensus.inbox import EntriesRead
from etcdpy.consensus.interfaces import Storage
from etcdpy.consensus.messages import EntriesRequest, Entry


class LogReader:
    """Begins reads on the running loop, and tells `on_read` there what came of each."""

    def __init__(
        self, storage: Storage, bytes_max: int, on_read: Callable[[EntriesRead], None]
    ) -> None:
        self._storage = storage
        self._bytes_max = bytes_max
        self._on_read = on_read

    def begin(self, request: EntriesRequest) -> None:
        """Begin to read what is asked for."""
        job = self._storage.reader(request.low, request.high, self._bytes_max)
        reading = asyncio.get_running_loop().run_in_executor(None, job)
        reading.add_done_callback(partial(self._end, request))

    def _end(self, request: EntriesRequest, reading: "asyncio.Future[list[Entry]]") -> None:
        try:
            entries = reading.result()
        except (FatalError, asyncio.CancelledError):
            entries = []  # the storage remembers why; a snapshot helps where this does not
        self._on_read(EntriesRead(request.to, request.low, entries))
