"""From the frames of the write-ahead log to the log that they add up to.

Apart from `segments`, which knows only whether bytes are whole: here is what they mean.  The rules
of what may follow what (`LogEnd.find_violation`) are the same for what is about to be written and
for what is read back, so that a log that was accepted can always be read.
"""

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import chain
from typing import NamedTuple

from etcdpy.base.errors import FatalError
from etcdpy.consensus.messages import Entry, EntryTuple, make_entries, memory_of
from etcdpy.store.files import Files, read_whole
from etcdpy.store.record import (
    BAD_SHAPE,
    BATCH,
    INSTALL,
    Frame,
    HardStateTuple,
    SegmentHead,
    decode_batch,
    decode_install,
)
from etcdpy.store.segments import FrameLocation, Segment, frames
from etcdpy.store.spans import Spans

UNKNOWN_TERM = -1  # of an entry in a segment that is not read or gone; equal to no term


@dataclass(slots=True)
class LogEnd:
    """Where the log ends, and the hard state in force there."""

    index: int
    term: int
    hard_state: HardStateTuple

    def find_violation(
        self, hard_state: HardStateTuple | None, entries: Sequence[EntryTuple]
    ) -> str | None:
        """Return why this batch may not follow, None if it may.

        Only the first and the last entry are looked at; that those between are contiguous is
        checked where each is touched anyway, on reading back.
        """
        last = self.index
        if entries:
            first, last = entries[0][1], entries[-1][1]
            if first > self.index + 1 or last - first + 1 != len(entries):
                count = len(entries)
                return f"{count} entries {first} to {last} leave a gap after entry {self.index}"
            if first <= self.hard_state[2]:
                return f"entry {first} would replace one that is committed"
        return None if hard_state is None else self._find_vote_violation(hard_state, last)

    def _find_vote_violation(self, hard_state: HardStateTuple, last: int) -> str | None:
        """Return why this hard state may not follow, with `last` as the log's last index."""
        term, vote, commit = hard_state
        old_term, old_vote, _ = self.hard_state
        if term < old_term:
            return f"term {term} after term {old_term}"
        if term == old_term and old_vote not in (0, vote):
            return f"a second vote, for {vote:x} after {old_vote:x}, in term {term}"
        if commit > last:
            return f"commit {commit} past the last entry {last}"
        return None

    def advance(self, hard_state: HardStateTuple | None, entries: Sequence[EntryTuple]) -> None:
        """Take in a batch that is now part of the log."""
        if entries:
            self.term, self.index = entries[-1][0], entries[-1][1]
        if hard_state is not None:
            self.hard_state = (hard_state[0], hard_state[1], hard_state[2])


class Replay:
    """The log as replayed, without what a snapshot at `floor` makes superfluous.

    Invariants: `spans` has all entries after the base, which is its `compacted_index`.  `entries`
    are those of them from `floor` to `end.index`, or from a later one where they would take more
    than `memory_bytes`; all that are left out for that are committed.  They are kept by the frame,
    so that what is left out costs little.
    """

    def __init__(self, head: SegmentHead, floor: int, memory_bytes: int) -> None:
        self.floor = floor
        self.end = LogEnd(head.last_index, head.last_term, head.hard_state)
        self._parts: deque[_Part] = deque()
        self.spans = Spans(head.last_index, head.last_term)
        self._memory_bytes_max = memory_bytes
        self._memory_bytes = 0  # of all parts

    @property
    def entries(self) -> list[Entry]:
        """Those that are to be in memory, made anew each time."""
        return make_entries(chain.from_iterable(part.entries for part in self._parts))

    def joins(self, index: int, term: int) -> bool:
        """Return whether a snapshot at `floor` of this index and term is a point of this log."""
        spans = self.spans
        return spans.compacted_index <= index <= self.end.index and spans.term(index) == term

    def read(self, data: bytes, frame: Frame, location: FrameLocation) -> None:
        """Take in one frame, which is at `location`.

        Raises: ValueError saying why it may not follow; another of BAD_SHAPE if it is malformed.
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
        """Add entries, instead of those at and after the first one's index.  Entries up to the
        floor are only counted.  One that is rewritten at or before the base moves the base down.
        """
        first = entries[0][1]
        for index, entry in enumerate(entries, first):
            if entry[1] != index:
                raise ValueError(f"entry {entry[1]} where entry {index} is due")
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
        """Forget the oldest entries, as far as they are committed, while there are too many."""
        parts, commit = self._parts, self.end.hard_state[2]
        while self._memory_bytes > self._memory_bytes_max:
            if parts[0].first + len(parts[0].entries) - 1 > commit:
                break
            self._memory_bytes -= parts.popleft().size_bytes


class _Part(NamedTuple):
    """What a frame has for memory."""

    first: int  # index
    entries: Sequence[EntryTuple]
    size_bytes: int


def replay(
    files: Files,
    segments: Sequence[Segment],
    floor: int,
    memory_bytes: int,
) -> Replay:
    """Return the log that these segments add up to, of use to a snapshot at index `floor`.

    Reads from the last segment that begins at or before the floor: a later one cannot be without
    an entry after the floor, and what earlier ones hold is settled in its head.

    Raises: FatalError naming file and offset for whole frames that do not add up.
    """
    start = 0
    for position, segment in enumerate(segments):
        if segment.head.last_index <= floor:
            start = position
    log = Replay(segments[start].head, floor, memory_bytes)
    for segment in segments[start:]:
        head = segment.head
        if log.end != LogEnd(head.last_index, head.last_term, head.hard_state):
            raise FatalError(f"{segment.path}: its head does not continue the log at offset 0")
        data = read_whole(files, segment.path)
        for frame in frames(data, head.salt, segment.head_end):
            try:
                log.read(
                    data, frame, FrameLocation(segment.path, head.salt, frame.offset, frame.end)
                )
            except BAD_SHAPE as error:
                raise FatalError(
                    f"{segment.path}: the frame at offset {frame.offset} is whole, "
                    f"but makes no sense: {str(error) or 'it is not msgpack'}"
                ) from error
        del data  # before the next is read
    return log
