"""Reads how far the log of a damaged store has come, past any damage. This module changes nothing.

It finds every frame that `etcdpy salvage` can read. All functions block.
"""

import struct
from collections.abc import Iterator
from contextlib import suppress
from os.path import basename
from typing import Final, NamedTuple

from etcdpy.base.blocks import HEADER_BYTES, ChecksumChain, read_header
from etcdpy.base.machine import SnapshotRow
from etcdpy.consensus.messages import Entry, EntryKind, make_entries
from etcdpy.consensus.terms import TermStart, start_of
from etcdpy.store.directory import names
from etcdpy.store.disk.files import Files, opened, read_whole
from etcdpy.store.repair.intact_log import decode_or_correct_header
from etcdpy.store.snapshots.file_format import PackedRows, unpack_rows
from etcdpy.store.wal import record
from etcdpy.store.wal.segments import frames
from etcdpy.store.wal.spans import SPAN_BYTES

#: A frame's header holds the frame's own offset, this far from its start.
_OFFSET_AT: Final = 16
_OFFSET: Final = struct.Struct("<Q")
_CRC_BYTES: Final = 4


class Position(NamedTuple):
    """A position in a log. A more recent position compares greater."""

    term: int
    log_index: int


class ReadableLog:
    """What is left of one store's log.

    `end` is the most recent position, committed or not, or None if no segment is readable. `last`
    is the most recent entry that can be read. `starts` has the first readable entry of each term.
    """

    def __init__(self, files: Files, segments: list[str], snapshots: list[str]) -> None:
        """Read the files at these paths. Raises: FatalError on a disk error."""
        self.end: Position | None = None
        self.last: Entry | None = None
        self.starts: dict[int, TermStart] = {}
        for path in sorted(segments, key=basename):
            self._read_segment(read_whole(files, path), path)
        self._read_snapshot_names(snapshots)

    def _read_snapshot_names(self, paths: list[str]) -> None:
        if self.end is None:  # no segment is readable
            return
        for path in paths:
            if match := names.SNAPSHOT.match(basename(path)):
                self._reach(term=int(match[1], 16), index=int(match[2], 16))

    def _read_segment(self, data: bytes, path: str) -> None:
        at: int | None
        if decoded := decode_or_correct_header(data, path, []):
            header, link = decoded
            self._reach(header.last_term, header.last_index)
            salt = header.salt
            at = link.end
        else:
            salt, at = find_first_frame(data)
        while salt and at is not None:
            for frame in frames(data, salt, at):
                with suppress(*record.DECODE_ERRORS):
                    self._read_frame(data, frame)
                at = frame.end
            at = record.find_next_frame_header(data, at, salt)

    def _read_frame(self, data: bytes, frame: record.Frame) -> None:
        if frame.kind == record.INSTALL:
            _, index, term = record.decode_install(data, frame)
            self._reach(term, index)
            return
        _, entries = record.decode_batch(data, frame)
        for entry in make_entries(entries):
            if entry.term not in self.starts:
                self.starts[entry.term] = start_of(entry)
            # A founder writes the first changes from its flags, whether or not a cluster has them.
            is_from_flags = entry.term == 1 and entry.kind == EntryKind.CONF_CHANGE
            if not is_from_flags and self._reach(entry.term, entry.index):
                self.last = entry

    def _reach(self, term: int, index: int) -> bool:
        """Note a position, and return whether it is the most recent one so far."""
        position = Position(term, index)
        if self.end is None or position > self.end:
            self.end = position
        return self.end == position


def find_first_frame(data: bytes) -> tuple[bytes, int]:
    """Return the salt and the offset of the first intact frame; the salt is empty without one."""
    for offset in range(min(len(data) - record.FRAME_HEADER_BYTES, 4 * SPAN_BYTES)):
        if _OFFSET.unpack_from(data, offset + _OFFSET_AT)[0] == offset:
            salt = data[offset : offset + record.SALT_BYTES]
            if record.find_frame(data, offset, salt) is not None:
                return salt, offset
    return b"", 0


def read_intact_rows(files: Files, path: str, machine: int) -> Iterator[SnapshotRow]:
    """Yield one state machine's rows from the intact blocks of a snapshot, and skip all others.

    Raises: FatalError on a disk error; one of `DECODE_ERRORS`.
    """
    with opened(files, path) as handle:
        size = files.size(handle)
        if size < record.FILE_HEADER.size:
            return
        *_, length, crc = record.FILE_HEADER.unpack(files.read(handle, 0, record.FILE_HEADER.size))
        offset = record.FILE_HEADER.size + length
        while offset + HEADER_BYTES <= size:
            header = files.read(handle, offset, HEADER_BYTES)
            block = read_header(header)
            begin = offset + HEADER_BYTES
            offset = begin + block.length
            if not any(header):
                return
            if block.machine == machine and block.item_count and offset <= size:
                data = files.read(handle, begin, block.length)
                if ChecksumChain(crc).is_next(header, data):
                    yield from unpack_rows(PackedRows(machine, block.item_count, data))
            crc = int.from_bytes(header[-_CRC_BYTES:], "little")
