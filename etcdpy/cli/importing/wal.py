"""Reads etcd's write-ahead log as a Raft log, in two passes and without keeping entries in memory.

The first pass verifies every record and notes where the entries are that no later leader overwrote.
The second yields these, including those beyond the stored commit index: etcd does not sync that
index, so it can lag behind acknowledged writes.

The first pass can begin in the middle. An entry discards all entries from its index on that were
written before it, so the log after index N depends on nothing before an entry with index N or less.
"""

import re
import struct
from bisect import bisect_right
from collections.abc import Iterable, Iterator
from itertools import groupby, islice, pairwise
from operator import itemgetter
from pathlib import Path
from typing import Final, NamedTuple

import google_crc32c

from etcdpy.base.go.gotext import go_value
from etcdpy.base.progress import Progress
from etcdpy.cli.importing.errors import SourceError
from etcdpy.cli.importing.wal_records import (
    Record,
    RecordType,
    SegmentReader,
    find_start,
    read_frame,
)
from etcdpy.pb.fields import read_fields

SEGMENT_NAME: Final = re.compile(r"([0-9a-f]{16})-[0-9a-f]{16}\.wal")
#: etcd starts a new segment when the current one has reached this size.
_FULL_SEGMENT_BYTES: Final = 64_000_000
#: An entry's segment, frame offset, term and type, and the size and checksum of its data.
_PLACE: Final = struct.Struct("<IQqBII")

# The entry types. etcd does not use Raft's joint consensus, which has a third.
NORMAL: Final = 0
CONF_CHANGE: Final = 1


class LogPosition(NamedTuple):
    """The index and term of an entry."""

    index: int  # type: ignore[assignment]  # hides tuple.index
    term: int


class LogEntry(NamedTuple):
    """A Raft entry of etcd, with the segment and offset of its record."""

    index: int  # type: ignore[assignment]  # hides tuple.index
    term: int
    type: int
    data: bytes
    path: Path
    offset: int

    def fail(self, problem: object) -> SourceError:
        """Return an error that names this entry."""
        return SourceError(f"{self.path}: offset {self.offset}: entry {self.index}: {problem}")


class _Start(NamedTuple):
    """The position of a segment in the list, an offset in it, and the sum of the records before."""

    number: int
    offset: int
    crc: int | None


_BEGINNING: Final = _Start(0, 0, None)


class EtcdLog:
    """A verified log. It has the entries from `first_index` to `last.index`, possibly none.

    `snapshots` are the committed snapshots that it mentions, newest first. `warnings` say what is
    unusual about its end. `is_whole` is false if its beginning was not read.
    """

    def __init__(self, directory: Path, *, after: int = 0) -> None:
        """Read at least the part of the log that follows the entry `after`.

        Raises: SourceError, OSError.
        """
        self.directory = directory
        self.paths = list_segments(directory)
        self.member_id = self.cluster_id = self.commit = 0
        self.first_index = 1
        self.last = LogPosition(0, 0)
        self.snapshots: list[LogPosition] = []
        self.warnings: list[str] = []
        self._terms: list[LogPosition] = []  # the first entry of each term, ascending
        self._places = bytearray()  # a `_PLACE` for each entry from the first of `_terms` on
        start = self._find_start(after)
        first, offset, crc = start
        self.is_whole = start == _BEGINNING
        if offset:  # the segment's first record names the member
            header = SegmentReader(self.paths[first], None, is_last=False)
            self._scan(first, header.path, islice(header, 1))
        total_bytes = sum(path.stat().st_size for path in self.paths[first:])
        progress = Progress("checking the log", total_bytes)
        for number, path in enumerate(self.paths[first:], first):
            reader = SegmentReader(path, crc, is_last=path == self.paths[-1], offset=offset)
            self._scan(number, path, reader)
            offset = 0
            crc = reader.crc
            progress.advance(path.stat().st_size)
        self._finish(reader)

    def entries_after(self, index: int) -> Iterator[LogEntry]:
        """Yield the entries after `index`, which must be at least `first_index - 1`.

        Raises: SourceError, OSError.
        """
        if index >= self.last.index:
            return
        if index + 1 < self.first_index:
            raise SourceError(f"{self.directory}: entry {index + 1} is missing from the log")
        skipped = index + 1 - self._terms[0].index
        places = _PLACE.iter_unpack(memoryview(self._places)[skipped * _PLACE.size :])
        for number, group in groupby(places, key=itemgetter(0)):
            path = self.paths[number]
            with path.open("rb") as file:
                for _, offset, term, kind, size, crc in group:
                    index += 1
                    # An entry's data is the last field of the last field of its record.
                    data = read_frame(file, offset)[-size:] if size else b""
                    entry = LogEntry(index, term, kind, data, path, offset)
                    if google_crc32c.value(data) != crc:
                        raise entry.fail("it has changed since it was checked")
                    yield entry

    def _find_start(self, index: int) -> _Start:
        """Return the place of a late entry whose index is at most `index`, or the beginning."""
        for number, path in reversed(list(enumerate(self.paths))):
            # A segment's name has the index that was next when it was begun.
            _, _, index_in_name = path.stem.partition("-")
            if index and int(index_in_name, 16) <= index:
                # Field 3 of an entry is its index.
                start = find_start(path, lambda record: read_fields(record.data).get(3, 0) <= index)
                if start is not None:
                    return _Start(number, *start)
        return _BEGINNING

    def _scan(self, number: int, path: Path, records: Iterable[Record]) -> None:
        for record in records:
            try:
                if record.type == RecordType.ENTRY:
                    self._append(_decode_entry(path, record), number)
                else:
                    self._note(record)
            except (ValueError, TypeError) as error:
                raise SourceError(f"{path}: offset {record.offset}: {error}") from error

    def _note(self, record: Record) -> None:
        fields = read_fields(record.data)
        # The first two fields are the term and vote of a hard state, the index and term of a
        # snapshot, or the member ID and cluster ID of the metadata.
        first = fields.get(1, 0) % 2**64
        second = fields.get(2, 0) % 2**64
        if record.type == RecordType.HARD_STATE:
            # The checksum does not cover a record's type, so check its shape: a hard state has a
            # term, and no field 4.
            if not first or 4 in fields:
                raise ValueError("the record is not a hard state")
            self.commit = int(fields.get(3, 0))
        elif record.type == RecordType.SNAPSHOT:
            self.snapshots.append(LogPosition(first, second))
        elif record.type != RecordType.METADATA:
            raise ValueError(f"unknown record type {record.type}")
        elif self.member_id and (self.member_id, self.cluster_id) != (first, second):
            raise ValueError("the segment belongs to another member")
        else:
            self.member_id = first
            self.cluster_id = second

    def _append(self, entry: LogEntry, number: int) -> None:
        index, term, kind, data, _, offset = entry
        terms = self._terms
        if index <= self.last.index:
            del self._places[max(0, index - terms[0].index) * _PLACE.size :]
            while terms and terms[-1].index >= index:
                terms.pop()
        elif terms and index > self.last.index + 1:
            if all(snapshot.index != index - 1 for snapshot in self.snapshots):
                raise ValueError(f"entry {index} follows entry {self.last.index}")
            terms.clear()  # a snapshot from the leader replaced the log
            self._places.clear()
        crc = google_crc32c.value(data)
        self._places += _PLACE.pack(number, offset, term, kind, len(data), crc)
        self.last = LogPosition(index, term)
        if not terms:
            self.first_index = index
        if not terms or terms[-1].term != term:
            terms.append(self.last)

    def _finish(self, reader: SegmentReader) -> None:
        committed = {snapshot for snapshot in self.snapshots if 0 < snapshot.index <= self.commit}
        self.snapshots = sorted(committed, reverse=True)
        for snapshot in self.snapshots:
            if self._contradicts(snapshot):  # it came from the leader, and replaced the log
                self.first_index = snapshot.index + 1
                if snapshot.index > self.last.index or snapshot.term > self.last.term:
                    self.last = snapshot
                break
        if self.commit > self.last.index:
            raise SourceError(
                f"{reader.path}: offset {reader.end}: the log ends with entry {self.last.index},"
                f" but entry {self.commit} is committed"
            )
        if reader.is_torn:
            self.warnings.append(
                f"{reader.path}: offset {reader.end}: ignoring an incomplete write at the end of"
                " the log, as etcd does after a crash"
            )
        elif reader.end >= _FULL_SEGMENT_BYTES:
            self.warnings.append(
                f"{reader.path} is full, but no segment follows it: check that none was left behind"
            )

    def _contradicts(self, snapshot: LogPosition) -> bool:
        """Return whether a snapshot is beyond the log's end, or differs from its entry."""
        at = bisect_right(self._terms, snapshot.index, key=lambda first: first.index)
        has_other_term = at > 0 and self._terms[at - 1].term != snapshot.term
        return snapshot.index > self.last.index or has_other_term


def list_segments(directory: Path) -> list[Path]:
    """Return the segments in order. Raises: SourceError if one is missing; OSError."""
    paths = sorted(path for path in directory.iterdir() if SEGMENT_NAME.fullmatch(path.name))
    if not paths:
        raise SourceError(f"{directory} has no segment of etcd's write-ahead log")
    for before, after in pairwise(paths):
        if int(after.name[:16], 16) != int(before.name[:16], 16) + 1:
            raise SourceError(
                f"{directory}: a segment is missing between {before.name} and {after.name}"
            )
    return paths


def _decode_entry(path: Path, record: Record) -> LogEntry:
    """Raises: ValueError."""
    fields = read_fields(record.data)
    kind = fields.get(1, 0)
    term = fields.get(2, 0)
    index = fields.get(3, 0)
    data = fields.get(4, b"")
    if type(index) is not int or type(term) is not int or type(data) is not bytes or index < 1:
        raise ValueError("the record is not an entry")
    if kind not in (NORMAL, CONF_CHANGE):
        raise ValueError(f"entry {index} has the unknown type {go_value(kind)}")
    if kind == CONF_CHANGE and not data:
        raise ValueError(f"entry {index} is an empty membership change")
    return LogEntry(index, term, kind, data, path, record.offset)
