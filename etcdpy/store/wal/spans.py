"""An index of where log entries are stored on disk, for entries that were evicted from memory.

A span is a run of frames in one segment whose entries all have the same term and do not replace
each other. Terms are therefore known without reading the disk, and finding an entry reads one span.
A new span starts with each segment, with each term, where entries are replaced, and after
SPAN_BYTES.
"""

from bisect import bisect_right
from collections.abc import Sequence
from operator import attrgetter
from typing import Final, NamedTuple

from etcdpy.base.errors import FatalError
from etcdpy.consensus.messages import Entry, EntryTuple, make_entries
from etcdpy.store.disk.files import Files, opened
from etcdpy.store.wal.record import BATCH, DECODE_ERRORS, decode_batch
from etcdpy.store.wal.segments import FrameLocation, frames

SPAN_BYTES = 1 << 20  # about the size of one append to a lagging member

_index_of: Final = attrgetter("index")


class Span:
    """The entries from `index` up to the start of the next span."""

    __slots__ = ("before_bytes", "end", "index", "offset", "path", "salt", "term")

    def __init__(self, index: int, term: int, location: FrameLocation, before_bytes: int) -> None:
        self.index = index
        self.term = term
        self.path, self.salt, self.offset, self.end = location
        self.before_bytes = before_bytes  # total size of the log before this span


class ReadRange(NamedTuple):
    """The entries [low, high) of one span, and the location from which to read them."""

    low: int
    high: int
    location: FrameLocation


class Spans:
    """The spans of all entries after `compacted_index`, in ascending order with no gaps."""

    def __init__(self, index: int, term: int, span_bytes: int = SPAN_BYTES) -> None:
        """Start after the entry at `index`."""
        self._span_bytes = span_bytes
        self._size_bytes = 0  # total size of all recorded frames
        self.restart(index, term)

    def restart(self, index: int, term: int) -> None:
        """Discard all spans, so that the next entry is the one after `index`."""
        self.compacted_index = self._last_index = index
        self._compacted_term = term
        self._spans: list[Span] = []

    def note(self, entries: Sequence[EntryTuple], location: FrameLocation) -> None:
        """Record a frame whose `entries` replace any others from their first index onward."""
        first_term = entries[0][0]
        first_index = entries[0][1]
        last_term = entries[-1][0]
        last_index = entries[-1][1]
        span = self._spans[-1] if self._spans else None
        if (
            span is not None
            and first_index == self._last_index + 1
            and first_term == last_term == span.term
            and location.end - span.offset <= self._span_bytes
            and location.path == span.path
        ):
            span.end = location.end
        else:
            self._begin(entries, location)
        self._last_index = last_index
        self._size_bytes += location.end - location.offset

    def _begin(self, entries: Sequence[EntryTuple], location: FrameLocation) -> None:
        """Start a new span for each term in `entries`."""
        spans = self._spans
        first_index = entries[0][1]
        while spans and spans[-1].index >= first_index:
            spans.pop()
        term = None
        for entry in entries:
            if entry[0] != term:
                term = entry[0]
                spans.append(Span(entry[1], term, location, self._size_bytes))

    def term(self, index: int) -> int:
        """Return the term at `index`. Raises: LookupError if it is compacted."""
        if index == self.compacted_index:
            return self._compacted_term
        return self._spans[self._find(index)].term

    def read_range(self, low: int, high: int) -> ReadRange:
        """Return the read range for the part of [low, high) that is in the span of `low`.

        Raises: LookupError if `low` is compacted.
        """
        position = self._find(low)
        span = self._spans[position]
        if position + 1 < len(self._spans):
            high = min(high, self._spans[position + 1].index)
        return ReadRange(low, high, FrameLocation(span.path, span.salt, span.offset, span.end))

    def bytes_after(self, index: int) -> int:
        """Return the size of the log after the entry at `index`, accurate to one span."""
        if index >= self._last_index:
            return 0
        return self._size_bytes - self._spans[self._find(index + 1)].before_bytes

    def compact(self, index: int) -> None:
        """Discard entries up to and including `index`. Raises: LookupError if already compacted."""
        self._compacted_term = self.term(index)
        del self._spans[: self._find(index + 1)]
        self.compacted_index = index

    def _find(self, index: int) -> int:
        """Return the position of the span that contains `index`."""
        if index <= self.compacted_index:
            raise LookupError(f"entry {index} is compacted: {self.compacted_index} is the last")
        return bisect_right(self._spans, index, key=_index_of) - 1


def read_entries_in(files: Files, wanted_range: ReadRange) -> list[Entry]:
    """Read a range of entries from disk, in any thread. Raises: FatalError if the read fails."""
    low, high, (path, salt, offset, end) = wanted_range
    with opened(files, path) as handle:
        data = files.read(handle, offset, end - offset)
    collected: list[Entry] = []
    for frame in frames(data, salt, 0, offset):
        if frame.kind == BATCH:
            try:
                _, entries = decode_batch(data, frame)
            except DECODE_ERRORS as error:
                raise FatalError(f"{path}: no entries at {offset + frame.offset}") from error
            if entries and entries[-1][1] >= low:
                first_index = entries[0][1]
                next_index = low + len(collected)
                start = max(next_index - first_index, 0)
                stop = max(high - first_index, 0)
                collected += make_entries(entries[start:stop])
    if [entry.index for entry in collected] != list(range(low, high)):
        raise FatalError(f"{path}: entries {low} to {high - 1} are not at offset {offset}")
    return collected
