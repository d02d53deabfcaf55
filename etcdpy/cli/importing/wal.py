"""Reads etcd's write-ahead log as a Raft log, in two passes and without keeping entries in memory.

The first pass verifies every record and finds the entries that a later leader overwrote. The second
yields the entries that remain, including those beyond the stored commit index: etcd does not sync
that index, so it can lag behind acknowledged writes.
"""

import re
from bisect import bisect_right
from collections.abc import Callable, Iterator
from itertools import pairwise
from pathlib import Path
from typing import Final, NamedTuple

from etcdpy.base.go.gotext import go_value
from etcdpy.cli.importing.errors import SourceError
from etcdpy.cli.importing.wal_records import Record, RecordType, SegmentReader
from etcdpy.pb.fields import read_fields

SEGMENT_NAME: Final = re.compile(r"([0-9a-f]{16})-[0-9a-f]{16}\.wal")
#: etcd starts a new segment when the current one has reached this size.
_FULL_SEGMENT_BYTES: Final = 64_000_000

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


class _Truncation(NamedTuple):
    """A record that discards the entries from `first_index` on that were written before it."""

    place: tuple[int, int]  # the segment's position in the list, and the offset
    first_index: int


class EtcdLog:
    """A verified log. It has the entries from `first_index` to `last.index`, possibly none.

    `snapshots` are the committed snapshots that it mentions, newest first. `warnings` say what is
    unusual about its end.
    """

    def __init__(self, directory: Path, on_read: Callable[[int], None] = lambda _: None) -> None:
        """Read the whole log, and report the size of each segment to `on_read`.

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
        self._truncations: list[_Truncation] = []
        self._highest: list[int] = []  # the highest index in each segment
        crc = None
        for number, path in enumerate(self.paths):
            reader = SegmentReader(path, crc, is_last=path == self.paths[-1])
            self._scan(number, reader)
            crc = reader.crc
            on_read(path.stat().st_size)
        self._finish(reader)

    def entries_after(self, index: int) -> Iterator[LogEntry]:
        """Yield the entries after `index`, which must be at least `first_index - 1`.

        Raises: SourceError, OSError.
        """
        for number, path in enumerate(self.paths):
            if self._highest[number] <= index:
                continue
            for record in SegmentReader(path, None, is_last=path == self.paths[-1]):
                if record.type != RecordType.ENTRY:
                    continue
                entry = _decode_entry(path, record)
                if entry.index == index + 1 and self._is_kept(entry.index, (number, record.offset)):
                    index += 1
                    yield entry
        if index < self.last.index:
            raise SourceError(f"{self.directory}: entry {index + 1} is missing from the log")

    def _is_kept(self, index: int, place: tuple[int, int]) -> bool:
        at = bisect_right(self._truncations, place, key=lambda truncation: truncation.place)
        limit = self._truncations[at].first_index if at < len(self._truncations) else index + 1
        return index < limit and index <= self.last.index

    def _scan(self, number: int, reader: SegmentReader) -> None:
        self._highest.append(0)
        for record in reader:
            try:
                if record.type == RecordType.ENTRY:
                    entry = _decode_entry(reader.path, record)
                    self._append(entry, (number, record.offset))
                    self._highest[number] = max(self._highest[number], entry.index)
                else:
                    self._note(record)
            except (ValueError, TypeError) as error:
                raise SourceError(f"{reader.path}: offset {record.offset}: {error}") from error

    def _note(self, record: Record) -> None:
        fields = read_fields(record.data)
        first, second = fields.get(1, 0) % 2**64, fields.get(2, 0) % 2**64
        if record.type == RecordType.HARD_STATE:
            if not first or 4 in fields:  # the checksum does not cover a record's type
                raise ValueError("the record is not a hard state")
            self.commit = int(fields.get(3, 0))
        elif record.type == RecordType.SNAPSHOT:
            self.snapshots.append(LogPosition(first, second))
        elif record.type != RecordType.METADATA:
            raise ValueError(f"unknown record type {record.type}")
        elif self.member_id and (self.member_id, self.cluster_id) != (first, second):
            raise ValueError("the segment belongs to another member")
        else:
            self.member_id, self.cluster_id = first, second

    def _append(self, entry: LogEntry, place: tuple[int, int]) -> None:
        index, terms = entry.index, self._terms
        if index <= self.last.index:
            # Both lists stay ascending: a truncation supersedes earlier ones at higher indexes.
            while self._truncations and self._truncations[-1].first_index >= index:
                self._truncations.pop()
            self._truncations.append(_Truncation(place, index))
            while terms and terms[-1].index >= index:
                terms.pop()
        elif terms and index > self.last.index + 1:
            if all(snapshot.index != index - 1 for snapshot in self.snapshots):
                raise ValueError(f"entry {index} follows entry {self.last.index}")
            terms.clear()  # a snapshot from the leader replaced the log
        self.last = LogPosition(index, entry.term)
        if not terms:
            self.first_index = index
        if not terms or terms[-1].term != entry.term:
            terms.append(self.last)

    def _finish(self, reader: SegmentReader) -> None:
        committed = {found for found in self.snapshots if 0 < found.index <= self.commit}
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
        return snapshot.index > self.last.index or (
            at > 0 and self._terms[at - 1].term != snapshot.term
        )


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
    kind, term, index = fields.get(1, 0), fields.get(2, 0), fields.get(3, 0)
    data = fields.get(4, b"")
    if type(index) is not int or type(term) is not int or type(data) is not bytes or index < 1:
        raise ValueError("the record is not an entry")
    if kind not in (NORMAL, CONF_CHANGE):
        raise ValueError(f"entry {index} has the unknown type {go_value(kind)}")
    if kind == CONF_CHANGE and not data:
        raise ValueError(f"entry {index} is an empty membership change")
    return LogEntry(index, term, kind, data, path, record.offset)
