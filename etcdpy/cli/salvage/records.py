"""Reads what is left of a version file. Either of its two parts can stand in for the other.

The index has each version's key and revision, and small versions whole. The records state their own
sizes. A record's checksum starts from its serial number, which can therefore be computed from it. A
damaged record yields a random number instead, far from those of its neighbours.
"""

import re
import zlib
from collections.abc import Iterator
from functools import lru_cache
from itertools import chain, pairwise
from os.path import join
from typing import Final, NamedTuple

import msgpack

from etcdpy.cli.salvage.source import Source
from etcdpy.mvcc.engine import damage
from etcdpy.mvcc.engine.batch import (
    BLOCK_HEADER,
    CHECKSUM_BYTES,
    BlockTable,
    checksum_function,
    decode_record,
)
from etcdpy.mvcc.engine.checksums import Inverse
from etcdpy.mvcc.engine.damage import Remains, damaged_record
from etcdpy.mvcc.engine.version_file import FileState, index_name, versions_name
from etcdpy.pb.tags import KEY_VALUE_KEY, RANGE_RESPONSE_KVS
from etcdpy.pb.wire import read_varint

UNKNOWN: Final = -1
#: Without the index, a record counts as intact if its serial number is this close to a neighbour's.
_SERIAL_DISTANCE_MAX: Final = 1 << 16
#: How a version starts: its tag, its length, and the tag of its key.
_VERSION_START: Final = re.compile(
    b"(?=%s[\x80-\xff]{0,4}[\x00-\x7f]%s)" % (RANGE_RESPONSE_KVS, re.escape(KEY_VALUE_KEY))
)


class Record(NamedTuple):
    """One version in a file. `position` and `sub_revision` may be UNKNOWN.

    `entry` is the whole version if it is readable, and empty if even its key is lost. If only its
    value is lost, `entry` is a stub, and `remains` can identify a copy of that value.
    """

    position: int
    serial: int
    sub_revision: int
    entry: bytes
    offset: int
    remains: Remains | None = None


def read_records(source: Source, number: int, state: FileState | None) -> Iterator[Record]:
    """Yield the versions of a file, as far as `state` covers it.

    Without `state`, the file may end in a torn write, so nothing is reported as damage.
    """
    reader = _FileReader(source, number, state)
    yield from reader.read()
    if state is not None:
        for path, problem in reader.problems.items():
            source.report.add_problem(f"{path} is damaged: {problem}")


class _FileReader:
    """One pass over a file: with its index as far as that is intact, and then without it."""

    def __init__(self, source: Source, number: int, state: FileState | None) -> None:
        self.problems: dict[str, str] = {}  # the first problem of each file, by its path
        self._number = number
        self._state = state
        self._index_path = join(source.versions_path, index_name(number))
        self._path = join(source.versions_path, versions_name(number))
        self._index = source.read(self._index_path)
        self._data = source.read(self._path)
        self._count = float("inf") if state is None else state.version_count
        self._position = self._offset = 0  # of the next record
        self._serial = 0  # of the previous record

    def read(self) -> Iterator[Record]:
        fingerprint = zlib.crc32(self._index[: BLOCK_HEADER.size])
        is_other_file = self._state is not None and fingerprint != self._state.fingerprint
        for table, entries in _read_blocks(self._index):
            if is_other_file and entries and not self._position:
                self.problems[self._index_path] = "it is not the file that the snapshot names"
                return
            yield from self._read_block(table, entries)
        if self._position < self._count:
            self.problems.setdefault(self._index_path, "a block is missing or has a wrong checksum")
            yield from self._read_rest()

    def _read_block(self, table: BlockTable, entries: list[bytes]) -> Iterator[Record]:
        checksum = checksum_function(table.is_crc32c)
        for at, serial in enumerate(table.serials):
            if self._position == self._count:
                return
            offset = self._offset
            end = self._offset + CHECKSUM_BYTES + table.sizes[at]
            version = decode_record(self._data, offset, end, serial, checksum)
            record = Record(self._position, serial, table.sub_revisions[at], version or b"", offset)
            if not entries:
                self.problems.setdefault(self._index_path, "a block has a wrong checksum")
            if version is None:
                self.problems.setdefault(self._path, damaged_record(offset))
            if version is None and entries:
                place = damage.Record(self._number, offset, end - offset, serial, table.is_crc32c)
                record = _with_entry(record, place, entries[at], self._data[offset:end])
            yield record
            self._position = self._position + 1
            self._offset = end
            self._serial = serial

    def _read_rest(self) -> Iterator[Record]:
        for record in _read_without_index(self._data, self._offset, self._serial):
            if self._position == self._count:
                return
            if record.offset != self._offset:
                self.problems.setdefault(self._path, damaged_record(self._offset))
                self._position = UNKNOWN
            yield record._replace(position=self._position)
            self._offset = record.offset + CHECKSUM_BYTES + len(record.entry)
            if self._position != UNKNOWN:
                self._position += 1
        if self._position < self._count:
            self.problems.setdefault(self._path, damaged_record(self._offset))


def _with_entry(record: Record, place: damage.Record, entry: bytes, data: bytes) -> Record:
    """Complete a damaged record, whose bytes are `data`, with its index entry."""
    remains = Remains(place, entry, int.from_bytes(data[:CHECKSUM_BYTES], "little"))
    version = remains.find_intact(data[CHECKSUM_BYTES:])
    return record._replace(entry=version or entry, remains=None if version else remains)


def _read_blocks(index: bytes) -> Iterator[tuple[BlockTable, list[bytes]]]:
    """Yield the blocks up to the first damaged table. Damaged entries are left out."""
    offset = 0
    while offset + BLOCK_HEADER.size <= len(index):
        table_size, entries_size, table_crc, entries_crc = BLOCK_HEADER.unpack_from(index, offset)
        middle = offset + BLOCK_HEADER.size + table_size
        table = index[offset + BLOCK_HEADER.size : middle]
        if not table or zlib.crc32(table) != table_crc:
            return
        offset = middle + entries_size
        entries = index[middle:offset]
        is_intact = entries and zlib.crc32(entries) == entries_crc
        yield BlockTable(*msgpack.unpackb(table)), msgpack.unpackb(entries) if is_intact else []


class _Candidate(NamedTuple):
    """What looks like a record, and its serial number for each of the two kinds of checksum."""

    offset: int
    end: int
    serials: tuple[int, ...]


def _read_without_index(data: bytes, offset: int, serial: int) -> Iterator[Record]:
    """Yield the intact records from `offset` on, which follow the version with `serial`."""
    while offset < len(data):
        candidate = None
        for candidate, following in pairwise(chain(_candidates(data, offset), [None])):
            assert candidate is not None
            # A serial number counts if it is close to that of the previous or the next record.
            confirmed = [
                possible_serial
                for at, possible_serial in enumerate(candidate.serials)
                if _is_close(serial, possible_serial)
                or (
                    possible_serial > serial
                    and following
                    and _is_close(possible_serial, following.serials[at])
                )
            ]
            if not confirmed:
                break
            serial = confirmed[0]
            offset = candidate.end
            version = data[candidate.offset + CHECKSUM_BYTES : offset]
            yield Record(UNKNOWN, serial, UNKNOWN, version, candidate.offset)
        match = _VERSION_START.search(data, offset + CHECKSUM_BYTES + 1)
        offset = len(data) if match is None else match.start() - CHECKSUM_BYTES


def _is_close(before: int, after: int) -> bool:
    return 0 < after - before <= _SERIAL_DISTANCE_MAX


def _candidates(data: bytes, offset: int) -> Iterator[_Candidate]:
    """Yield what look like adjacent records."""
    while _VERSION_START.match(data, offset + CHECKSUM_BYTES):
        size, begin = read_varint(data, offset + CHECKSUM_BYTES + 1)
        if begin + size > len(data):
            return
        stored = int.from_bytes(data[offset : offset + CHECKSUM_BYTES], "little")
        version = data[offset + CHECKSUM_BYTES : begin + size]
        serials = tuple(_find_seed(version, stored, kind) for kind in (False, True))
        yield _Candidate(offset, begin + size, serials)
        offset = begin + size


def _find_seed(data: bytes, checksum: int, is_crc32c: bool) -> int:
    """Return the initial value from which `data` has this checksum."""
    difference = checksum ^ checksum_function(is_crc32c)(0, data)
    return _inverse(len(data), is_crc32c).solve(difference)


@lru_cache(4096)
def _inverse(size: int, is_crc32c: bool) -> Inverse:
    checksum = checksum_function(is_crc32c)
    data = bytes(size)
    return Inverse(lambda initial: checksum(initial, data))
