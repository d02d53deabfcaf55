"""Reads versions for the event loop: directly from the page cache, or else in a thread."""

import time
from collections.abc import Callable
from concurrent.futures import Future, wait
from functools import partial
from typing import Final, NamedTuple

from etcdpy.base.errors import FatalError, UnreadableVersionError
from etcdpy.base.system.daemon_threads import DaemonThreads
from etcdpy.mvcc.engine.damage import Record
from etcdpy.mvcc.engine.reader import CacheMissError
from etcdpy.mvcc.engine.version_file import versions_name
from etcdpy.server.engine.repair import new_unreadable_error
from etcdpy.store.engine.directory import Hold, VersionDirectory

THREADS_MAX: Final = 4
#: No further read starts while this much is being read or waiting to be collected.
FETCHED_BYTES_MAX: Final = 32 << 20
#: A result that is not collected within this time is dropped, because its request has ended.
UNCLAIMED_S: Final = 1.0
#: The event loop waits this long for a read, and after a timeout skips waits for twice as long.
WAIT_S: Final = 0.001


class _Key(NamedTuple):
    name: str
    offset: int
    size: int
    is_recovery: bool = False


class _Fetch(NamedTuple):
    data: Future[bytes]
    began_s: float
    hold: Hold  # the file must not be closed while a thread reads it


class BackgroundReader:
    """Implements `mvcc.engine.reader.Reader`. A failed read stops the member."""

    def __init__(self, directory: VersionDirectory, fail: Callable[[FatalError], None]) -> None:
        self.miss_count = 0
        self.collected_count = 0  # reads that a thread has completed and a caller has used
        self.has_threads = False  # whether a read has ever needed a thread
        self._directory = directory
        self._fail = fail
        self._threads = DaemonThreads("version reader", THREADS_MAX)
        self._fetches: dict[_Key, _Fetch] = {}
        self._fetched_bytes = 0
        self._awaited: Future[bytes] | None = None  # the read that the most recent miss waits for
        self._next_wait_s = 0.0

    def read(self, name: str, offset: int, size: int, /) -> bytes | bytearray:
        """Return the bytes at `offset`. Raises: CacheMissError; FatalError if the read failed."""
        if not self._fetches or _Key(name, offset, size) not in self._fetches:
            data = self._directory.read_cached(name, offset, size)
            if data is not None:
                return data
        return self._fetch(
            _Key(name, offset, size), partial(self._directory.read, name, offset, size)
        )

    def recover(self, record: Record) -> bytes:
        """Run the directory's `recover` in a thread. Raises: CacheMissError, FatalError."""
        recover = self._directory.recover
        assert recover is not None
        key = _Key(versions_name(record.number), record.offset, record.size, is_recovery=True)
        known = self._directory.unreadable.get(record)
        if known is not None and known.reason and key not in self._fetches:
            if known.may_recover:  # an entry that needs it waits as for a stalled disk
                self.miss_count += 1
                self._awaited = None
            raise new_unreadable_error(self._directory, known)
        return self._fetch(key, partial(recover, record))

    def _fetch(self, key: _Key, work: Callable[[], bytes]) -> bytes:
        # No variable refers to the fetch, or an error's traceback would keep its file on disk.
        if key not in self._fetches:
            self._begin(key, work)
        elif self._fetches[key].data.done():
            return self._collect(key)
        else:
            self._awaited = self._fetches[key].data
        self.miss_count += 1
        raise CacheMissError

    def _begin(self, key: _Key, work: Callable[[], bytes]) -> None:
        self._awaited = None
        if self._fetched_bytes < FETCHED_BYTES_MAX:
            hold = self._directory.hold_name(key.name)
            self._awaited = self._threads.submit(work)
            self._fetches[key] = _Fetch(self._awaited, time.monotonic(), hold)
            self._fetched_bytes += key.size
            self.has_threads = True

    def _collect(self, key: _Key) -> bytes:
        self.collected_count += 1
        self._fetched_bytes -= key.size
        self._awaited = None
        try:
            return self._fetches.pop(key).data.result()
        except UnreadableVersionError:
            raise  # the member can continue without it, unless it is applying an entry
        except FatalError as error:
            self._fail(error)
            raise

    def wait(self) -> None:
        """Wait briefly for the last read that missed. That is usually enough for an SSD."""
        awaited = self._awaited
        if awaited is None or time.monotonic() < self._next_wait_s:
            return
        if wait([awaited], WAIT_S).not_done:
            self._next_wait_s = time.monotonic() + 2 * WAIT_S

    @property
    def is_waiting(self) -> bool:
        """Whether repeating the last read that missed would probably miss again."""
        return self._awaited is None or not self._awaited.done()

    def report_damage(self, name: str, problem: str, /) -> FatalError:
        """Stop the member, and return the error for the request that found the damage."""
        error = self._directory.report_damage(name, problem)
        self._fail(error)
        return error

    def drop_unclaimed(self) -> None:
        """Drop the results that have waited too long. Call this regularly."""
        before_s = time.monotonic() - UNCLAIMED_S
        for key, fetch in list(self._fetches.items()):
            if fetch.began_s < before_s and fetch.data.done():
                del self._fetches[key]
                self._fetched_bytes -= key.size
                self._awaited = None

    def close(self) -> None:
        """Wait for the reads in progress, and end the threads. Blocking."""
        self._threads.shutdown()
