"""Rights: which keys may be read and written, as roles grant them, and together as a user has them.

What a request needs and what is granted are intervals of the same kind, so that neither can be
taken for other keys than the other.
Source: the v3 API's page on users, "Rights on keys".
"""

from bisect import bisect_right
from collections.abc import Collection, Iterable
from typing import Final

from etcdpy.pb.interval import KeyInterval

# What is allowed; the numbers are the API's and a disk format.  Any other allows nothing.
READ: Final = 0
WRITE: Final = 1
READ_WRITE: Final = 2


class Permission:
    """What a role may do with some keys."""

    __slots__ = ("grant", "interval", "key", "range_end")

    def __init__(self, key: bytes, range_end: bytes, grant: int) -> None:
        self.key = key
        self.range_end = range_end
        self.grant = grant
        self.interval = KeyInterval(key, range_end)


class Spans:
    """Keys that several intervals cover together: `lows` and `highs` ascend and do not touch."""

    __slots__ = ("_highs", "_lows")

    def __init__(self, intervals: Iterable[KeyInterval]) -> None:
        self._lows: list[bytes] = []
        self._highs: list[bytes | None] = []
        for interval in sorted(intervals, key=lambda interval: interval.low):
            self._add(interval)

    def _add(self, interval: KeyInterval) -> None:
        """Add an interval that begins at or behind the last one's beginning."""
        if self._highs:
            last = self._highs[-1]
            if last is None or interval.low <= last:
                if last is not None and (interval.high is None or interval.high > last):
                    self._highs[-1] = interval.high
                return
        self._lows.append(interval.low)
        self._highs.append(interval.high)

    def cover(self, interval: KeyInterval) -> bool:
        """Tell whether all keys of an interval are covered; an empty one has none."""
        if interval.is_empty:
            return True
        place = bisect_right(self._lows, interval.low) - 1
        if place < 0:
            return False
        high = self._highs[place]
        return high is None or (interval.high is not None and interval.high <= high)

    def cover_keys(self, keys: Collection[bytes]) -> bool:
        """Tell whether each of some keys is covered."""
        # Usually one span has them all, which is found ten times as fast.
        if not keys or self.cover(KeyInterval(min(keys), max(keys) + b"\0")):
            return True
        return all(self.cover(KeyInterval(key)) for key in keys)


class UserPermissions:
    """All that a user may do: `is_root` is everything."""

    __slots__ = ("is_root", "readable", "writable")

    def __init__(self, permissions: Iterable[Permission], *, is_root: bool) -> None:
        granted = list(permissions)
        self.is_root = is_root
        self.readable = Spans(
            [each.interval for each in granted if each.grant in (READ, READ_WRITE)]
        )
        self.writable = Spans(
            [each.interval for each in granted if each.grant in (WRITE, READ_WRITE)]
        )

    def can_read(self, keys: Collection[bytes]) -> bool:
        """Tell whether each of some keys may be read."""
        return self.is_root or self.readable.cover_keys(keys)
