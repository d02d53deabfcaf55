"""The log's newest entries in memory: what consensus reads without touching a disk.

Apart from `storage` because it is only arithmetic on a list.  Forgetting entries is done in two
steps: `compact` moves the border at once, and the memory goes back a slice at a time, because
freeing a hundred thousand entries in one go would hold up the loop.
"""

from collections.abc import Sequence

from etcdpy.base.errors import FatalError
from etcdpy.consensus.messages import ENTRY_MEMORY_BYTES, Entry, memory_of, size_of

# What an entry costs on the wire beside its data: term, index and kind in msgpack, and lengths.
ENTRY_OVERHEAD_BYTES = 24
# Entries whose memory is given back per call, at least: about 0.1 ms of loop time.  It is twice as
# many as a larger batch brings, so that what waits shrinks.
RELEASE_COUNT = 1024
# Up to so many entries are added up in a loop of C, and nearly always fit; of more than that (a
# peer far behind) only as many are looked at as fit.
PLAIN_COUNT_MAX = 1024
PLACEHOLDER = Entry(0, 0, 0, b"")


class LogView:
    """Contiguous entries after `compacted_index`, by index.

    Invariant: `_entries[i]` has index `_offset + 1 + i`; those up to `compacted_index` are dead,
    and of these the first `_released` have been replaced by PLACEHOLDER.  `size_bytes` is about
    the memory that all others take.
    """

    def __init__(self, index: int, term: int, entries: list[Entry]) -> None:
        """Start after the entry at `index`; `entries` follow it and are owned from here on."""
        self.compacted_index = index
        self._compacted_term = term
        self._entries = entries
        self._offset = index
        self._released = 0
        self.size_bytes = memory_of(entries)

    @property
    def last_index(self) -> int:
        """The index of the last entry, `compacted_index` if there is none."""
        return self._offset + len(self._entries)

    def term(self, index: int) -> int:
        """Return the term at `index`.  Raises: LookupError outside [compacted, last]."""
        if index == self.compacted_index:
            return self._compacted_term
        if not self.compacted_index < index <= self.last_index:
            raise LookupError(
                f"entry {index} is outside {self.compacted_index} to {self.last_index}"
            )
        return self._entries[index - self._offset - 1][0]

    def entries(self, low: int, high: int, bytes_max: int) -> list[Entry]:
        """Return entries of [low, high), at least one of them, then as many as fit `bytes_max`.

        Raises: LookupError if `low` is compacted or `high` is past the end.
        """
        if low <= self.compacted_index or high > self.last_index + 1:
            raise LookupError(
                f"entries [{low}, {high}) are outside {self.compacted_index + 1} "
                f"to {self.last_index}"
            )
        start, end = low - self._offset - 1, high - self._offset - 1
        if end - start <= PLAIN_COUNT_MAX:
            found = self._entries[start:end]
            if size_of(found) + ENTRY_OVERHEAD_BYTES * len(found) <= bytes_max:
                return found
        return fitting(self._entries, start, end, bytes_max)

    def extend(self, entries: Sequence[Entry]) -> None:
        """Add entries, instead of those at and after the first one's index.

        Raises: FatalError if that leaves a gap or replaces what is compacted.
        """
        self._release(max(RELEASE_COUNT, 2 * len(entries)))
        first = entries[0][1]
        if not self.compacted_index < first <= self.last_index + 1:
            raise FatalError(
                f"entry {first} does not continue the log, "
                f"which holds {self.compacted_index + 1} to {self.last_index}"
            )
        if first <= self.last_index:
            start = first - self._offset - 1
            self.size_bytes -= memory_of(self._entries[start:])
            del self._entries[start:]
        self._entries.extend(entries)
        self.size_bytes += memory_of(entries)

    def compact(self, index: int) -> None:
        """Forget entries up to and including `index`; nothing if they are forgotten already.

        Raises: LookupError if there is no such entry.
        """
        if index <= self.compacted_index:
            return
        self._compacted_term = self.term(index)
        self.compacted_index = index
        self._release(RELEASE_COUNT)

    def shrink(self, index: int, bytes_max: int) -> None:
        """Forget some of the oldest entries up to `index`, while all take more than `bytes_max`."""
        excess_bytes = self.size_bytes - bytes_max
        if excess_bytes <= 0:
            return
        dead = self.compacted_index - self._offset
        if self._released < dead:  # they count, and are gone soon
            self._release(RELEASE_COUNT)
            return
        position = dead
        end = min(index - self._offset, dead + RELEASE_COUNT)
        while excess_bytes > 0 and position < end:
            excess_bytes -= len(self._entries[position][3]) + ENTRY_MEMORY_BYTES
            position += 1
        self.compact(self._offset + position)

    def _release(self, count: int) -> None:
        """Give back the memory of so many dead entries, and of their places once they are most."""
        dead = self.compacted_index - self._offset
        if self._released < dead:
            low, high = self._released, min(dead, self._released + count)
            self.size_bytes -= memory_of(self._entries[low:high])
            self._entries[low:high] = [PLACEHOLDER] * (high - low)
            self._released = high
        if self._released == dead and dead * 2 > len(self._entries):
            del self._entries[:dead]
            self._offset += dead
            self._released = 0


def fitting(entries: list[Entry], start: int, end: int, bytes_max: int) -> list[Entry]:
    """Return those at [start, end), at least one, then as many as fit `bytes_max`."""
    size = 0
    for position in range(start, end):
        size += len(entries[position][3]) + ENTRY_OVERHEAD_BYTES
        if size > bytes_max and position > start:
            return entries[start:position]
    return entries[start:end]
