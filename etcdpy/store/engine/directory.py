"""The directory of version files. Any thread may use it, and only `read_cached` never blocks.

A file stays on disk for as long as its `Hold` object is referenced. A store's table of the file has
that reference, and so do recent snapshots and transfers. Whatever way one of them ends, it cannot
forget to release its files, and no file can be removed while it is in use.
"""

import errno
import os
from collections import Counter
from contextlib import AbstractContextManager, nullcontext, suppress
from os.path import join
from threading import Lock
from typing import NamedTuple
from weakref import WeakValueDictionary

from etcdpy.base.errors import FatalError
from etcdpy.mvcc.engine.batch import Batch, EncodedBatch, encode_batch
from etcdpy.mvcc.engine.damage import Record, Recover, Unreadable
from etcdpy.mvcc.engine.version_file import (
    FILE_BYTES,
    INDEX_SUFFIX,
    VersionFile,
    index_name,
    versions_name,
)
from etcdpy.store.damage import RepairKind
from etcdpy.store.directory.names import VERSION_FILE
from etcdpy.store.disk.files import (
    ROOM_BYTES_MIN,
    Files,
    disk_error,
    fatal_on_os_error,
    make_dirs,
    opened,
)

#: Appended data is synced once this much has accumulated. One large sync would delay the WAL's.
UNSYNCED_BYTES_MAX = 8 << 20


class DamagedFileError(FatalError):
    """A version file is missing or does not hold what was written."""

    def __init__(self, path: str, problem: str) -> None:
        super().__init__(f"{path} is damaged: {problem}")
        self.problem = problem


class Rebuilt(NamedTuple):
    """The right content of a damaged part of a version file, and a description of the repair."""

    data: bytes
    detail: str


class Hold:
    """Keeps a version file on disk until the last reference to this object is dropped."""

    def __init__(self, number: int) -> None:
        self.number = number


class VersionDirectory:
    """The version files of one member. Implements a blocking `mvcc.engine.reader.Reader`."""

    def __init__(self, files: Files, path: str, repairs: Counter[RepairKind] | None = None) -> None:
        """The directory itself is created with the first file."""
        self.files = files
        self.path = path
        self.repairs: Counter[RepairKind] = Counter() if repairs is None else repairs
        self.rebuilt: dict[str, Rebuilt] = {}  # by name; read instead of the file until it is saved
        # A member's `server.engine.repair` provides these two for the threads that read records.
        self.recover: Recover | None = None
        self.unreadable: dict[Record, Unreadable] = {}
        self.is_transfer_blocked = False  # an unreadable record kept a snapshot from being sent
        self._holds: WeakValueDictionary[int, Hold] = WeakValueDictionary()
        self._numbers: set[int] = set()  # of all files, once `list_numbers` has run
        self._last_number = 0
        # Records are read on the event loop, so their files stay open. An index is open only while
        # it grows.
        self._handles: dict[str, int] = {}
        self._unsynced: set[str] = set()
        self._unsynced_bytes = 0
        self._has_new_names = False
        self._is_made = False
        self._sync_failure = ""
        self._lock = Lock()  # for the fields above; never held during I/O
        self._sync_lock = Lock()  # held while syncing, or closing a file that may be unsynced

    # Lifetime of files

    def list_numbers(self) -> set[int]:
        """Return the numbers of the files on disk. Call this before `new_file`.

        Raises: FatalError on a disk error.
        """
        names: list[str] = []
        with fatal_on_os_error("read", self.path), suppress(FileNotFoundError):
            names = self.files.list_names(self.path)
        numbers = {int(match[1], 16) for match in map(VERSION_FILE.fullmatch, names) if match}
        with self._lock:
            self._numbers |= numbers
            self._last_number = max([self._last_number, *numbers])
        return numbers

    def new_file(self) -> VersionFile:
        """Return the table of a new file, which `append` creates. This does no I/O."""
        with self._lock:
            self._last_number += 1
            file = VersionFile(self._last_number)
            hold = Hold(file.number)
            file.hold = hold
            self._holds[file.number] = hold
            self._numbers.add(file.number)
        return file

    @property
    def file_count(self) -> int:
        """The number of version files, each of which may keep one descriptor open."""
        return len(self._numbers)

    def hold(self, number: int) -> Hold:
        """Return the object that keeps a file on disk."""
        with self._lock:
            return self._holds.setdefault(number, Hold(number))

    def keeping(self, number: int) -> AbstractContextManager[Hold]:
        """Keep a file on disk for a `with` block. After it, `remove_unused` may delete the file."""
        return nullcontext(self.hold(number))

    def hold_name(self, name: str) -> Hold:
        """Like `hold`, given the name of either part of the file."""
        return self.hold(int(name.partition(".")[0], 16))

    def find_unused(self) -> list[int]:
        """Return the numbers of the files that nothing holds. This does no I/O."""
        with self._lock:
            # Do not iterate over the holds: another thread may drop one at any moment.
            return sorted(number for number in self._numbers if number not in self._holds)

    def remove_unused(self) -> list[str]:
        """Remove the files that nothing holds, and return their paths. Raises: FatalError."""
        removed = []
        for number in self.find_unused():
            for name in (index_name(number), versions_name(number)):
                with self._sync_lock:
                    self._close(name)
                self.rebuilt.pop(name, None)
                path = join(self.path, name)
                with fatal_on_os_error("remove", path), suppress(FileNotFoundError):
                    self.files.unlink(path)
                    removed.append(path)
            with self._lock:
                self._numbers.discard(number)
        return removed

    def trim(self, file: VersionFile) -> None:
        """Free whatever follows the end of a sealed file's table. Raises: FatalError.

        Nothing is synced, because the next start would trim it again.
        """
        sizes = {
            versions_name(file.number): file.size_bytes,
            index_name(file.number): file.index_bytes,
        }
        for name, size_bytes in sizes.items():
            if self.size_of(name) > size_bytes:
                with opened(self.files, join(self.path, name), "truncate") as handle:
                    self.files.truncate(handle, size_bytes)

    def close(self) -> None:
        """Close all files. No other thread may still use the directory."""
        for name in list(self._handles):
            self._close(name)

    def _close(self, name: str) -> None:
        with self._lock:
            self._unsynced.discard(name)
            handle = self._handles.pop(name, None)
        if handle is not None:
            self.files.close(handle)

    # Writing

    def available_bytes(self) -> int:
        """Return the free space on the directory's file system. Raises: OSError."""
        self._make()
        return self.files.available_bytes(self.path)

    def check_room(self, size_bytes: int) -> None:
        """Raise OSError unless `size_bytes` fit on the disk and leave room for the WAL."""
        if self.available_bytes() < size_bytes + ROOM_BYTES_MIN:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    def append(self, file: VersionFile, batch: Batch) -> EncodedBatch:
        """Write a batch at the end of a file, leaving it to the caller to update the table.

        Raises: OSError if a write fails, which may be retried; FatalError if a sync fails.
        """
        encoded = encode_batch(batch)
        self.check_room(len(encoded.records) + len(encoded.block))
        records = versions_name(file.number)
        index = index_name(file.number)
        self.files.write(self._created(records), file.size_bytes, encoded.records)
        self.files.write(self._created(index), file.index_bytes, encoded.block)
        with self._lock:
            self._unsynced.update((records, index))
            self._unsynced_bytes += len(encoded.records) + len(encoded.block)
        if file.size_bytes + len(encoded.records) >= FILE_BYTES:
            self.complete(file)
        elif self._unsynced_bytes >= UNSYNCED_BYTES_MAX:
            self.sync()
        return encoded

    def complete(self, file: VersionFile) -> None:
        """Seal and sync a file, and close its index. Raises: FatalError."""
        file.is_sealed = True
        self.sync()
        with self._sync_lock:
            self._close(index_name(file.number))

    def sync(self) -> None:
        """Make everything durable for which `append` has returned. Raises: FatalError."""
        with self._sync_lock:
            with self._lock:
                names = self._unsynced
                self._unsynced = set()
                self._unsynced_bytes = 0
                has_new_names = self._has_new_names
                self._has_new_names = False
            try:
                for name in sorted(names):
                    with fatal_on_os_error("persist", join(self.path, name)):
                        self.files.fdatasync(self._handles[name])
                if has_new_names:
                    with fatal_on_os_error("persist", self.path):
                        self.files.fsync_dir(self.path)
            except FatalError as error:
                self._sync_failure = str(error)
            # After a failed sync the data may be lost although a second sync succeeds.
            if self._sync_failure:
                raise FatalError(self._sync_failure)

    def overwrite(self, name: str, offset: int, data: bytes) -> None:
        """Durably restore bytes that a file once had.

        Raises: OSError; FatalError if the sync fails.
        """
        path = join(self.path, name)
        handle = self.files.open(path)
        try:
            self.files.write(handle, offset, data)
            # Linux may report the failure of another thread's write to this sync alone.
            with self._sync_lock:
                try:
                    self.files.fdatasync(handle)
                except OSError as error:
                    self._sync_failure = str(disk_error("persist", path, error))
                    raise FatalError(self._sync_failure) from error
        finally:
            self.files.close(handle)

    def save_rebuilt(self, name: str) -> None:
        """Write an item of `rebuilt` in place, which needs no room for a second copy.

        After a crash, the next start rebuilds it again. Raises: OSError, FatalError.
        """
        self._make()
        with suppress(FileExistsError):
            self.files.close(self.files.create(join(self.path, name)))
            with fatal_on_os_error("persist", self.path):
                self.files.fsync_dir(self.path)
        self.overwrite(name, 0, self.rebuilt[name].data)
        del self.rebuilt[name]

    def _make(self) -> None:
        if not self._is_made:
            make_dirs(self.files, self.path)
            self._is_made = True

    def _created(self, name: str) -> int:
        """Return the handle of a file that grows, creating the file first if necessary."""
        handle = self._handles.get(name)
        if handle is None:
            self._make()
            handle = self.files.create(join(self.path, name))
            with self._lock:
                self._handles[name] = handle
                self._has_new_names = True
        return handle

    # Reading

    def read(self, name: str, offset: int, size: int, /) -> bytes:
        """Return `size` bytes at `offset`, or fewer where the file ends.

        Raises: DamagedFileError if the file is missing; FatalError on a disk error.
        """
        if self.rebuilt and name in self.rebuilt:
            return self.rebuilt[name].data[offset : offset + size]
        path = join(self.path, name)
        try:
            if name.endswith(INDEX_SUFFIX):
                handle = self.files.open(path)
                try:
                    return self.files.read(handle, offset, size)
                finally:
                    self.files.close(handle)
            return self.files.read(self._opened(name), offset, size)
        except FileNotFoundError:
            raise self.report_damage(name, "the file is missing") from None
        except OSError as error:
            raise disk_error("read", path, error) from error

    def size_of(self, name: str) -> int:
        """Return the size of a file on disk, or 0 if it is missing. Raises: FatalError."""
        path = join(self.path, name)
        with fatal_on_os_error("read", path), suppress(FileNotFoundError):
            handle = self.files.open(path)
            try:
                return self.files.size(handle)
            finally:
                self.files.close(handle)
        return 0

    def read_whole(self, name: str) -> bytes:
        """Return the content of a file, or nothing if it is missing. Raises: FatalError."""
        size = self.size_of(name)
        return self.read(name, 0, size) if size else b""

    def read_cached(self, name: str, offset: int, size: int) -> bytes | bytearray | None:
        """Like `read`, but return None if that would have to wait for the disk or would fail."""
        handle = self._handles.get(name)
        try:
            return None if handle is None else self.files.read_cached(handle, offset, size)
        except OSError:
            return None

    def wait(self) -> None:
        """Do nothing, because `read` blocks."""

    def report_damage(self, name: str, problem: str, /) -> DamagedFileError:
        """Return the error for a damaged file."""
        return DamagedFileError(join(self.path, name), problem)

    def _opened(self, name: str) -> int:
        handle = self._handles.get(name)
        if handle is None:
            new = self.files.open(join(self.path, name))
            with self._lock:
                handle = self._handles.setdefault(name, new)
            if handle != new:  # another thread was faster
                self.files.close(new)
        return handle
