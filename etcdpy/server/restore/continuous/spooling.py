"""Keeps what is read twice in nameless temporary files, which no crash can leave behind."""

import marshal
import os
import threading
from collections.abc import Iterator
from concurrent.futures import CancelledError
from contextlib import contextmanager, suppress
from tempfile import TemporaryFile
from typing import IO

from etcdpy.server.backup import objects
from etcdpy.server.backup.archive import Archive
from etcdpy.server.backup.objects import Segment, SegmentInfo
from etcdpy.store.disk.files import fatal_on_os_error


@contextmanager
def _temporary_file() -> Iterator[IO[bytes]]:
    with fatal_on_os_error("create", "a temporary file"):
        file = TemporaryFile(prefix="etcdpy-restore-")  # noqa: SIM115 - closed below
    try:
        yield file
    finally:
        with suppress(OSError):  # a failed write has been reported, and would fail again
            file.close()


class Spool:
    """Holds values on disk. The methods raise FatalError."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file

    def save(self, value: bytes) -> int:
        """Append a value, and return its place."""
        with fatal_on_os_error("write", "a temporary file"):
            place = self._file.seek(0, os.SEEK_END)
            marshal.dump(value, self._file)
        return place

    def load(self, place: int) -> bytes:
        """Return the value at a place."""
        with fatal_on_os_error("read", "a temporary file"):
            self._file.seek(place)
            return bytes(marshal.load(self._file))

    def __iter__(self) -> Iterator[bytes]:
        with fatal_on_os_error("read", "a temporary file"), suppress(EOFError):
            self._file.seek(0)
            while True:
                yield marshal.load(self._file)


@contextmanager
def spooling() -> Iterator[Spool]:
    """Provide an empty spool. Raises: FatalError."""
    with _temporary_file() as file:
        yield Spool(file)


@contextmanager
def fetching_once(archive: Archive) -> Iterator[Archive]:
    """Provide the archive for a scan and the replay after it. Raises: FatalError."""
    with _temporary_file() as file:
        spooling = _SpoolingArchive(archive, file)
        try:
            yield spooling
        finally:
            with spooling.lock:  # downloads that ran ahead may still finish
                spooling.file = None


class _SpoolingArchive(Archive):
    """Keeps each intact segment as the target stores it, so still encrypted."""

    def __init__(self, archive: Archive, file: IO[bytes]) -> None:
        super().__init__(archive.target, archive.key)
        self.lock = threading.Condition()
        self.file: IO[bytes] | None = file
        self._size_bytes = 0
        #: Each segment's offset in the file, by the hash of its name, which takes less memory.
        self._offsets: dict[int, int] = {}
        self._busy_names: set[str] = set()

    def get_segment(self, info: SegmentInfo) -> Segment:
        """Read and verify a segment, from the file if possible."""
        with self.lock:
            # A download that ran ahead of the previous pass may still be fetching it.
            self.lock.wait_for(lambda: info.name not in self._busy_names)
            self._busy_names.add(info.name)
        try:
            return self._read_or_fetch(info)
        finally:
            with self.lock:
                self._busy_names.remove(info.name)
                self.lock.notify_all()

    def _read_or_fetch(self, info: SegmentInfo) -> Segment:
        data = b""
        with self.lock, suppress(OSError):
            if self.file is None:
                # This download ran ahead of the last pass, which has ended. Nobody waits for it.
                raise CancelledError
            if (offset := self._offsets.get(hash(info.name))) is not None:
                data = os.pread(self.file.fileno(), info.size_bytes, offset)
        with self._reading(info.name):
            is_new = len(data) != info.size_bytes
            if is_new:
                data = self.target.get(info.name)
            segment = objects.decode_segment(self._unseal(info.name, data), info)
        # If the temporary file has no room, the next pass fetches the segment again.
        with self.lock, suppress(OSError):
            file = self.file
            end = self._size_bytes
            if is_new and file is not None and os.pwrite(file.fileno(), data, end) == len(data):
                self._offsets[hash(info.name)] = end
                self._size_bytes = end + len(data)
        return segment
