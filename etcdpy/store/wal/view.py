"""The newest log entries in memory, which consensus reads without disk I/O.

Entries are discarded in two steps. `compact` moves the boundary immediately. The memory is then
freed in small batches, because freeing a hundred thousand entries at once would block the event
loop.
"""

from collections.abc import Sequence
from typing import Final

from etcdpy.base.errors import FatalError
from etcdpy.consensus.messages import ENTRY_MEMORY_BYTES, Entry, memory_of, size_of

# Wire overhead of an entry: its term, index, kind and lengths in msgpack.
ENTRY_OVERHEAD_BYTES: Final = 24
# Number of compacted entries freed at a time, which takes about 0.1 ms. Appending N entries frees
# up to 2N if that is more, so that freeing outpaces appending.
RELEASE_COUNT = 1024
# Ranges up to this length nearly always fit the byte limit, so their size is summed first. Longer
# ones, for a peer that is far behind, are scanned only until the limit is reached.
FAST_PATH_ENTRIES_MAX: Final = 1024
PLACEHOLDER = Entry(0, 0, 0, b"")


class LogView:
    """The contiguous entries after `compacted_index`, addressed by log index.

    Invariant: `_entries[i]` has index `_offset + 1 + i`. Entries up to `compacted_index` are dead,
    and the first `_released` of them have been replaced by PLACEHOLDER. `size_bytes` is the
    approximate memory use of all unreleased entries.
    """

    def __init__(self, index: int, term: int, entries: list[Entry]) -> None:
        """Create a view of `entries`, which follow the entry at `index`.

        The view keeps and modifies the list.
        """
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
        """Return the term at `index`. Raises: LookupError outside [compacted, last]."""
        if index == self.compacted_index:
            return self._compacted_term
        if not self.compacted_index < index <= self.last_index:
            raise LookupError(
                f"entry {index} is outside {self.compacted_index} to {self.last_index}"
            )
        return self._entries[index - self._offset - 1][0]

    def entries(self, low: int, high: int, bytes_max: int) -> list[Entry]:
        """Return the entries in [low, high) that fit in `bytes_max`, but at least one.

        Raises: LookupError if `low` is compacted or `high` is past the end.
        """
        start = low - self._offset - 1
        end = high - self._offset - 1
        if low <= self.compacted_index or end > len(self._entries):
            raise LookupError(
                f"entries [{low}, {high}) are outside {self.compacted_index + 1} "
                f"to {self.last_index}"
            )
        if end - start <= FAST_PATH_ENTRIES_MAX:
            entries = self._entries[start:end]
            count = len(entries)
            if count == 1 or size_of(entries) + ENTRY_OVERHEAD_BYTES * count <= bytes_max:
                return entries
        return prefix_within(self._entries, start, end, bytes_max)

    def extend(self, entries: Sequence[Entry]) -> None:
        """Append entries, replacing any existing ones from their first index onward.

        Raises: FatalError if that would leave a gap or replace a compacted entry.
        """
        if self._released < self.compacted_index - self._offset:
            self._release(max(RELEASE_COUNT, 2 * len(entries)))
        first = entries[0][1]
        last = self._offset + len(self._entries)
        if not self.compacted_index < first <= last + 1:
            raise FatalError(
                f"entry {first} does not continue the log, "
                f"which holds {self.compacted_index + 1} to {self.last_index}"
            )
        if first <= last:
            start = first - self._offset - 1
            self.size_bytes -= memory_of(self._entries[start:])
            del self._entries[start:]
        self._entries.extend(entries)
        self.size_bytes += memory_of(entries)

    def compact(self, index: int) -> None:
        """Discard entries up to and including `index`, unless they are already compacted.

        Raises: LookupError if `index` is past the end.
        """
        if index <= self.compacted_index:
            return
        self._compacted_term = self.term(index)
        self.compacted_index = index
        self._release(RELEASE_COUNT)

    def shrink(self, index: int, bytes_max: int) -> None:
        """Evict some of the oldest entries, up to `index`, if memory use exceeds `bytes_max`."""
        excess_bytes = self.size_bytes - bytes_max
        if excess_bytes <= 0:
            return
        dead = self.compacted_index - self._offset
        if self._released < dead:  # free the entries that are already compacted first
            self._release(RELEASE_COUNT)
            return
        # This runs after every batch once the log has reached its limit, so it does in one pass
        # what `compact` would do.
        entries = self._entries
        position = dead
        end = min(index - self._offset, dead + RELEASE_COUNT)
        while excess_bytes > 0 and position < end:
            self._compacted_term, _, _, data = entries[position]
            entries[position] = PLACEHOLDER
            excess_bytes -= len(data) + ENTRY_MEMORY_BYTES
            position += 1
        self.size_bytes = bytes_max + excess_bytes
        self.compacted_index = self._offset + position
        self._released = position
        if position * 2 > len(entries):
            self._release(0)

    def _release(self, count: int) -> None:
        """Free up to `count` dead entries, and shrink the list once most of it is dead."""
        dead = self.compacted_index - self._offset
        if self._released < dead:
            low = self._released
            high = min(dead, self._released + count)
            self.size_bytes -= memory_of(self._entries[low:high])
            self._entries[low:high] = [PLACEHOLDER] * (high - low)
            self._released = high
        if self._released == dead and dead * 2 > len(self._entries):
            del self._entries[:dead]
            self._offset += dead
            self._released = 0


def prefix_within(entries: list[Entry], start: int, end: int, bytes_max: int) -> list[Entry]:
    """Return the prefix of `entries[start:end]` that fits in `bytes_max`, but at least one."""
    size = 0
    for position in range(start, end):
        size += len(entries[position][3]) + ENTRY_OVERHEAD_BYTES
        if size > bytes_max and position > start:
            return entries[start:position]
    return entries[start:end]
