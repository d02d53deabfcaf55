"""Reads the records of one segment of etcd's write-ahead log.

    segment = frame* zero*
    frame   = length record padding
    record  = protobuf { type = 1, crc = 2, data = 3 }

`length` has 64 bits, little-endian: the low 56 are the size of the record, and the top byte is 0x80
plus the size of the padding, if there is any. `crc` is the CRC-32C of the data of all records so
far, across segments. A segment starts with a CRC record, which repeats the previous segment's sum.

A crash can tear the last write, which was then never acknowledged. Anything else that is unreadable
is damage, because acknowledged writes may follow it.
"""

import os
import re
import struct
from collections.abc import Iterator
from enum import IntEnum
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple

import google_crc32c

from etcdpy.cli.importing.errors import SourceError
from etcdpy.pb.fields import read_fields
from etcdpy.pb.wire import LENGTH_DELIMITED, VARINT, MalformedError, read_varint, tag_of

_LENGTH: Final = struct.Struct("<Q")
_RECORD_TAGS: Final = (tag_of(1, VARINT), tag_of(2, VARINT), tag_of(3, LENGTH_DELIMITED))
_SIZE_MASK: Final = (1 << 56) - 1
#: A disk writes this much atomically, so a torn write leaves whole sectors of zeros.
_SECTOR_BYTES: Final = 512
_READ_BYTES: Final = 1 << 20
#: The upper half of a length, followed by the type of an entry or a hard state.
_FRAME_MIDDLE: Final = re.compile(rb"\0\0\0[\0\x81-\x87]\x08([\x02\x03])\x10")
#: etcd syncs after the entries and the hard state of a batch. A further record proves that it did.
_SYNCED: Final = re.compile(rb"\x02\x03.", re.DOTALL)


class RecordType(IntEnum):
    """etcd's record types."""

    METADATA = 1
    ENTRY = 2
    HARD_STATE = 3
    CRC = 4
    SNAPSHOT = 5


class Record(NamedTuple):
    """A record whose checksum is valid. `offset` is that of its frame."""

    offset: int
    type: int
    data: bytes


class SegmentReader:
    """Iterates over the records of a segment, once.

    Afterwards `crc` is the sum to pass to the next segment's reader, `end` is the offset after the
    last valid record, and `is_torn` says whether an incomplete write follows it.
    """

    def __init__(self, path: Path, crc: int | None, *, is_last: bool) -> None:
        """`crc` is the sum at the end of the previous segment, or None if that was not read."""
        self.path = path
        self.crc = crc
        self.end = 0
        self.is_torn = False
        self._is_last = is_last

    def __iter__(self) -> Iterator[Record]:
        """Yield all records but the CRC records. Raises: SourceError, OSError."""
        with self.path.open("rb", buffering=_READ_BYTES) as file:
            file_bytes = os.fstat(file.fileno()).st_size
            while True:
                size, padding = _split_length(file.read(_LENGTH.size))
                end = self.end + _LENGTH.size + size + padding
                if not size or end > file_bytes:
                    break
                record = self._decode(file.read(size + padding)[:size])
                if record is None:
                    break
                self.end = end
                if record.type != RecordType.CRC:
                    yield record
            self._check_end(file)

    def _decode(self, frame: bytes) -> Record | None:
        """Return a record and add it to the sum, or return None if it is invalid."""
        try:
            fields = read_fields(frame)
        except MalformedError:
            return None
        kind, crc, data = fields.get(1), fields.get(2, 0), fields.get(3, b"")
        if type(kind) is not int or type(crc) is not int or type(data) is not bytes:
            return None
        if kind == RecordType.CRC:
            if self.crc not in (None, crc):
                raise self._damage("the checksum does not continue that of the previous records")
        elif not self.end or crc != google_crc32c.extend(self.crc or 0, data):
            return None
        self.crc = crc
        return Record(self.end, kind, data)

    def _check_end(self, file: BinaryIO) -> None:
        """Raise SourceError unless only unused space or a torn write follows the last record."""
        if not self.end:
            raise self._damage("the segment has no valid header")
        file.seek(self.end)
        if all(map(_is_zero, iter(lambda: file.read(_READ_BYTES), b""))):
            return
        file.seek(self.end)
        rest = file.read()
        if not self._is_last or _SYNCED.search(_find_record_types(rest)):
            raise self._damage("the record is damaged, and the log continues after it")
        if not _looks_torn(rest, self.end) or self._has_whole_record(rest):
            raise self._damage("the record is damaged, and may hold an acknowledged write")
        self.is_torn = True

    def _has_whole_record(self, rest: bytes) -> bool:
        """Return whether `rest` starts with a valid record, so that only its length is wrong."""
        end = _find_record_end(rest, _LENGTH.size)
        return end is not None and self._decode(rest[_LENGTH.size : end]) is not None

    def _damage(self, problem: str) -> SourceError:
        return SourceError(f"{self.path}: offset {self.end}: {problem}")


def _split_length(data: bytes) -> tuple[int, int]:
    """Return the sizes of a frame's record and padding, which are 0 at the end of the file."""
    (length,) = _LENGTH.unpack(data) if len(data) == _LENGTH.size else (0,)
    return length & _SIZE_MASK, length >> 56 & 7 if length >> 63 else 0


def _is_zero(data: bytes) -> bool:
    return data == bytes(len(data))


def _looks_torn(rest: bytes, offset: int) -> bool:
    """Return whether a part of the first frame in `rest`, which is at `offset`, is unwritten."""
    size, padding = _split_length(rest[: _LENGTH.size])
    end = _LENGTH.size + size
    if not size or end + padding > len(rest):
        return True
    if _is_zero(rest[end - 2 :]):  # a short write need not end at a sector boundary
        return True
    first = -offset % _SECTOR_BYTES or _SECTOR_BYTES
    return any(_is_zero(rest[at : at + _SECTOR_BYTES]) for at in range(first, end, _SECTOR_BYTES))


def _find_record_types(rest: bytes) -> bytes:
    """Return the types of the well-formed entries and hard states in `rest`, one byte each."""
    types = bytearray()
    # Searching the 64 MB of zeros that etcd preallocates would take a second. No match ends in one.
    for match in _FRAME_MIDDLE.finditer(rest, 0, len(rest.rstrip(b"\0"))):
        begin = match.start() - _LENGTH.size // 2
        if begin % _LENGTH.size == 0:
            record = begin + _LENGTH.size
            if _find_record_end(rest, record) == record + _split_length(rest[begin:record])[0]:
                types += match[1]
    return bytes(types)


def _find_record_end(data: bytes, begin: int) -> int | None:
    """Return where the record at `begin` ends according to its own fields, ignoring its frame."""
    at = begin
    try:
        for tag in _RECORD_TAGS:
            if not data.startswith(tag, at):
                return None
            number, at = read_varint(data, at + 1)
    except MalformedError:
        return None
    return at + number
