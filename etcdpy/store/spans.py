"""Spans: where on disk the log's entries lie, for those that memory does not hold any more.

A span is a stretch of one segment whose entries are of one term, and none of which replaces another
of it.  So terms are known without reading, and an entry is found by reading one span.  A new one
begins with each segment, with another term, where entries are replaced, and after SPAN_BYTES.
"""

from bisect import bisect_right
from collections.abc import Sequence
from operator import attrgetter
from typing import NamedTuple

from etcdpy.base.errors import FatalError
from etcdpy.consensus.messages import Entry, EntryTuple, make_entries
from etcdpy.store.files import Files, opened
from etcdpy.store.record import BAD_SHAPE, BATCH, decode_batch
from etcdpy.store.segments import FrameLocation, frames

SPAN_BYTES = 1 << 20  # about one append to a member that is behind

_index_of = attrgetter("index")


class Span:
    """Entries from `index` on, up to where the next span begins."""

    __slots__ = ("before_bytes", "end", "index", "offset", "path", "salt", "term")

    def __init__(self, index: int, term: int, location: FrameLocation, before_bytes: int) -> None:
        self.index = index
        self.term = term
        self.path, self.salt, self.offset, self.end = location
        self.before_bytes = before_bytes  # of the log, since the first span of all


class ReadRange(NamedTuple):
    """What is to be read: the entries [low, high) of a span."""

    low: int
    high: int
    location: FrameLocation


class Spans:
    """All spans of what follows `compacted_index`, ascending and without a gap."""

    def __init__(self, index: int, term: int, span_bytes: int = SPAN_BYTES) -> None:
        """Start after the entry at `index`."""
        self._span_bytes = span_bytes
        self._size_bytes = 0  # of all frames that were noted
        self.restart(index, term)

    def restart(self, index: int, term: int) -> None:
        """Forget all; the next entry is the one after `index`."""
        self.compacted_index = self._last_index = index
        self._compacted_term = term
        self._spans: list[Span] = []

    def note(self, entries: Sequence[EntryTuple], location: FrameLocation) -> None:
        """Take note of a frame with `entries`, in place of those at and after the first index."""
        first, last = entries[0], entries[-1]
        span = self._spans[-1] if self._spans else None
        if (
            span is not None
            and first[1] == self._last_index + 1
            and first[0] == last[0] == span.term
            and location.end - span.offset <= self._span_bytes
            and location.path == span.path
        ):
            span.end = location.end
        else:
            self._begin(entries, location)
        self._last_index = last[1]
        self._size_bytes += location.end - location.offset

    def _begin(self, entries: Sequence[EntryTuple], location: FrameLocation) -> None:
        """Begin a span for each term."""
        spans = self._spans
        while spans and spans[-1].index >= entries[0][1]:
            spans.pop()
        term = None
        for entry in entries:
            if entry[0] != term:
                term = entry[0]
                spans.append(Span(entry[1], term, location, self._size_bytes))

    def term(self, index: int) -> int:
        """Return the term at `index`.  Raises: LookupError if it is compacted."""
        if index == self.compacted_index:
            return self._compacted_term
        return self._spans[self._find(index)].term

    def read_range(self, low: int, high: int) -> ReadRange:
        """Return what is to be read for the first entries of [low, high), or all of them.

        Raises: LookupError if `low` is compacted.
        """
        position = self._find(low)
        span = self._spans[position]
        if position + 1 < len(self._spans):
            high = min(high, self._spans[position + 1].index)
        return ReadRange(low, high, FrameLocation(span.path, span.salt, span.offset, span.end))

    def bytes_after(self, index: int) -> int:
        """Return how large the log is after the entry at `index`, to within a span."""
        if index >= self._last_index:
            return 0
        return self._size_bytes - self._spans[self._find(index + 1)].before_bytes

    def compact(self, index: int) -> None:
        """Forget entries up to and including `index`.  Raises: LookupError if they are already."""
        self._compacted_term = self.term(index)
        del self._spans[: self._find(index + 1)]
        self.compacted_index = index

    def _find(self, index: int) -> int:
        """Return the position of the span of `index`."""
        if index <= self.compacted_index:
            raise LookupError(f"entry {index} is compacted: {self.compacted_index} is the last")
        return bisect_right(self._spans, index, key=_index_of) - 1


def read_entries_in(files: Files, stretch: ReadRange) -> list[Entry]:
    """Return the entries of a stretch, in any thread.  Raises: FatalError if they can't be read."""
    low, high, (path, salt, offset, end) = stretch
    with opened(files, path) as handle:
        data = files.read(handle, offset, end - offset)
    found: list[Entry] = []
    for frame in frames(data, salt, 0, offset):
        if frame.kind == BATCH:
            try:
                _, entries = decode_batch(data, frame)
            except BAD_SHAPE as error:
                raise FatalError(f"{path}: no entries at {offset + frame.offset}") from error
            if entries and entries[-1][1] >= low:
                start = low + len(found) - entries[0][1]
                wanted = entries[max(start, 0) : max(high - entries[0][1], 0)]
                found += make_entries(wanted)
    if [entry[1] for entry in found] != list(range(low, high)):
        raise FatalError(f"{path}: entries {low} to {high - 1} are not at offset {offset}")
    return found
