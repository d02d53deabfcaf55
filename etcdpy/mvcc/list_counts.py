"""Remembers how many keys are left after each recent page of a list.

Every page reports the number of keys up to the end of its range. Counting them again for each page
would make the time of a list grow with the square of its length. A committed revision never
changes, so a count stays valid.
"""

from typing import Final

#: This many lists can be in progress at once without counting again.
COUNTS_MAX: Final = 256
#: The limit for both ends of a range together, so that the counts take little memory.
KEY_BYTES_MAX: Final = 2048


class ListCounts:
    """The number of keys in `[low, high)` at a committed revision, for a few recent ranges."""

    __slots__ = ("_counts",)

    def __init__(self) -> None:
        self._counts: dict[tuple[bytes, bytes | None, int], int] = {}

    def find(self, low: bytes, high: bytes | None, revision: int) -> int | None:
        """Return a remembered count, or None."""
        return self._counts.get((low, high, revision))

    def add(self, low: bytes, high: bytes | None, revision: int, count: int) -> None:
        """Remember a count, in place of the oldest one if there is no room."""
        if len(low) + len(high or b"") <= KEY_BYTES_MAX:
            self._counts[low, high, revision] = count
            if len(self._counts) > COUNTS_MAX:
                oldest = next(iter(self._counts))
                del self._counts[oldest]
