"""Rebuilds the Raft log from the frames of the write-ahead log.

`segments` only checks that frames are intact; this module interprets them. The same rules
(`LogEnd.find_violation`) validate frames before they are written and when they are read back, so
every log that was written can be replayed.
"""

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import chain
from typing import NamedTuple

from etcdpy.base.errors import FatalError
from etcdpy.consensus.messages import Entry, EntryTuple, make_entries, memory_of
from etcdpy.store.disk.files import Files, read_whole
from etcdpy.store.wal.record import (
    BATCH,
    DECODE_ERRORS,
    INSTALL,
    Frame,
    HardStateTuple,
    SegmentHeader,
    decode_batch,
    decode_install,
)
from etcdpy.store.wal.segments import FrameLocation, Segment, frames
from etcdpy.store.wal.spans import Spans

UNKNOWN_TERM = -1  # for an entry in a skipped or removed segment; matches no real term


@dataclass(slots=True)
class LogEnd:
    """The index and term of the last entry, and the current hard state."""

    index: int
    term: int
    hard_state: HardStateTuple

    def find_violation(
        self, hard_state: HardStateTuple | None, entries: Sequence[EntryTuple]
    ) -> str | None:
        """Return why this batch cannot be appended, or None if it can.

        Only the first and last entries are checked. Replay checks that those in between are
        contiguous, since it visits each entry anyway.
        """
        last = self.index
        if entries:
            first = entries[0][1]
            last = entries[-1][1]
            if first > self.index + 1 or last - first + 1 != len(entries):
                count = len(entries)
                return f"{count} entries {first} to {last} leave a gap after entry {self.index}"
            commit = self.hard_state[2]
            if first <= commit:
                return f"entry {first} would replace a committed entry"
        return None if hard_state is None else self._find_vote_violation(hard_state, last)

    def _find_vote_violation(self, hard_state: HardStateTuple, last: int) -> str | None:
        """Return why this hard state is invalid for a log that ends at index `last`, or None."""
        term, vote, commit = hard_state
        old_term, old_vote, _ = self.hard_state
        if term < old_term:
            return f"the term decreases from {old_term} to {term}"
        if term == old_term and old_vote not in (0, vote):
            return f"a second vote, for {vote:x} after {old_vote:x}, in term {term}"
        if commit > last:
            return f"commit {commit} is past the last entry {last}"
        return None

    def advance(self, hard_state: HardStateTuple | None, entries: Sequence[EntryTuple]) -> None:
        """Advance past a batch that has been appended to the log."""
        if entries:
            last_entry = entries[-1]
            self.term = last_entry[0]
            self.index = last_entry[1]
        if hard_state is not None:
            self.hard_state = (hard_state[0], hard_state[1], hard_state[2])


class Replay:
    """The replayed log, omitting the entries that a snapshot at index `floor` covers.

    Invariants: `spans` locates every entry after its `compacted_index`. `entries` holds the entries
    from `floor` to `end.index`, but omits the oldest committed ones if needed to fit in
    `memory_bytes`. Entries are stored per frame, which makes dropping them cheap.
    """

    def __init__(self, header: SegmentHeader, floor: int, memory_bytes: int) -> None:
        self.floor = floor
        self.end = LogEnd(header.last_index, header.last_term, header.hard_state)
        self._parts: deque[_Part] = deque()
        self.spans = Spans(header.last_index, header.last_term)
        self._memory_bytes_max = memory_bytes
        self._memory_bytes = 0  # total of `_parts`

    @property
    def entries(self) -> list[Entry]:
        """A new list of the entries to keep in memory."""
        return make_entries(chain.from_iterable(part.entries for part in self._parts))

    def joins(self, index: int, term: int) -> bool:
        """Return whether a snapshot at `floor` with this index and term matches the log."""
        spans = self.spans
        return spans.compacted_index <= index <= self.end.index and spans.term(index) == term

    def read(self, data: bytes, frame: Frame, location: FrameLocation) -> None:
        """Replay one frame, which is stored at `location`.

        Raises: ValueError if the frame breaks the log's rules; one of DECODE_ERRORS if it is
            malformed.
        """
        if frame.kind == BATCH:
            hard_state, entries = decode_batch(data, frame)
            violation = self.end.find_violation(hard_state, entries)
            if violation:
                raise ValueError(violation)
            if entries:
                self._append(entries)
                self.spans.note(entries, location)
            self.end.advance(hard_state, entries)
            self._drop()
        elif frame.kind == INSTALL:
            hard_state, index, term = decode_install(data, frame)
            self._parts.clear()
            self._memory_bytes = 0
            self.spans.restart(index, term)
            self.end = LogEnd(index, term, hard_state)
        else:
            raise ValueError(f"unknown kind of frame {frame.kind}")

    def _append(self, entries: Sequence[EntryTuple]) -> None:
        """Append entries, replacing any existing ones from their first index onward.

        Entries before the floor are checked but not kept. Replacing an entry at or before
        `spans.compacted_index` lowers that index.
        """
        first = entries[0][1]
        for index, entry in enumerate(entries, first):
            if entry[1] != index:
                raise ValueError(f"entry {entry[1]} where entry {index} was expected")
        if first <= self.spans.compacted_index:
            self.spans.restart(first - 1, UNKNOWN_TERM)
        while self._parts and self._parts[-1].first >= first:
            self._memory_bytes -= self._parts.pop().size_bytes
        if self._parts:
            last = self._parts[-1]
            if last.first + len(last.entries) > first:
                self._memory_bytes -= self._parts.pop().size_bytes
                self._add(last.first, last.entries[: first - last.first])
        lowest = max(first, self.floor)
        if lowest < first + len(entries):
            self._add(lowest, entries[lowest - first :])

    def _add(self, first: int, entries: Sequence[EntryTuple]) -> None:
        size_bytes = memory_of(entries)
        self._parts.append(_Part(first, entries, size_bytes))
        self._memory_bytes += size_bytes

    def _drop(self) -> None:
        """Drop the oldest committed entries until the rest fit in the memory limit."""
        parts = self._parts
        _, _, commit = self.end.hard_state
        while self._memory_bytes > self._memory_bytes_max:
            oldest = parts[0]
            last_index = oldest.first + len(oldest.entries) - 1
            if last_index > commit:
                break
            self._memory_bytes -= parts.popleft().size_bytes


class _Part(NamedTuple):
    """The entries of one frame that are kept in memory."""

    first: int  # index of the first entry
    entries: Sequence[EntryTuple]
    size_bytes: int


def replay(
    files: Files,
    segments: Sequence[Segment],
    floor: int,
    memory_bytes: int,
) -> Replay:
    """Replay the segments that are needed to recover from a snapshot at index `floor`.

    Replay starts with the last segment that begins at or before the floor. Its header summarizes
    all earlier segments.

    Raises: FatalError, with the file and offset, if intact frames do not form a valid log.
    """
    start = 0
    for position, segment in enumerate(segments):
        if segment.header.last_index <= floor:
            start = position
    log = Replay(segments[start].header, floor, memory_bytes)
    for segment in segments[start:]:
        header = segment.header
        if log.end != LogEnd(header.last_index, header.last_term, header.hard_state):
            raise FatalError(f"{segment.path}: its header does not continue the log at offset 0")
        data = read_whole(files, segment.path)
        for frame in frames(data, header.salt, segment.header_end):
            location = FrameLocation(segment.path, header.salt, frame.offset, frame.end)
            try:
                log.read(data, frame, location)
            except DECODE_ERRORS as error:
                raise FatalError(
                    f"{segment.path}: the frame at offset {frame.offset} has a valid checksum, "
                    f"but is invalid: {str(error) or 'it is not msgpack'}"
                ) from error
        del data  # free this segment's data before reading the next segment
    return log
