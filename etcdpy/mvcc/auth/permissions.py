"""Key permissions, as granted to roles and as combined for a user.

Requests and permissions both use `KeyInterval`, so a key range means the same keys in both.
Source: spec/v3/auth.md, "Key permissions".
"""

from bisect import bisect_right
from collections.abc import Collection, Iterable
from typing import Final

from etcdpy.pb.interval import KeyInterval

# Permission types. The numbers come from the API and are stored on disk. Any other number grants
# nothing.
READ: Final = 0
WRITE: Final = 1
READ_WRITE: Final = 2


class Permission:
    """A role's permission on a key range. `grant` is READ, WRITE or READ_WRITE."""

    __slots__ = ("grant", "interval", "key", "range_end")

    def __init__(self, key: bytes, range_end: bytes, grant: int) -> None:
        self.key = key
        self.range_end = range_end
        self.grant = grant
        self.interval = KeyInterval(key, range_end)


class KeyRangeSet:
    """The union of several key ranges, stored as sorted ranges that neither overlap nor touch."""

    __slots__ = ("_highs", "_lows")

    def __init__(self, intervals: Iterable[KeyInterval]) -> None:
        self._lows: list[bytes] = []
        self._highs: list[bytes | None] = []
        for interval in sorted(intervals, key=lambda interval: interval.low):
            self._add(interval)

    def _add(self, interval: KeyInterval) -> None:
        """Add a range that does not start before the previously added one."""
        if self._highs:
            last = self._highs[-1]
            if last is None or interval.low <= last:
                if last is not None and (interval.high is None or interval.high > last):
                    self._highs[-1] = interval.high
                return
        self._lows.append(interval.low)
        self._highs.append(interval.high)

    def cover(self, interval: KeyInterval) -> bool:
        """Return whether the whole range is covered. An empty range always is."""
        if interval.is_empty:
            return True
        index = bisect_right(self._lows, interval.low) - 1
        if index < 0:
            return False
        high = self._highs[index]
        return high is None or (interval.high is not None and interval.high <= high)

    def cover_keys(self, keys: Collection[bytes]) -> bool:
        """Return whether every one of the keys is covered."""
        # Usually a single span covers all the keys, and checking that is ten times faster.
        if not keys or self.cover(KeyInterval(min(keys), max(keys) + b"\0")):
            return True
        return all(self.cover(KeyInterval(key)) for key in keys)


class UserPermissions:
    """The combined permissions of a user's roles. `is_root` allows everything."""

    __slots__ = ("is_root", "readable", "writable")

    def __init__(self, permissions: Iterable[Permission], *, is_root: bool) -> None:
        granted = list(permissions)
        self.is_root = is_root
        self.readable = KeyRangeSet(
            [
                permission.interval
                for permission in granted
                if permission.grant in (READ, READ_WRITE)
            ]
        )
        self.writable = KeyRangeSet(
            [
                permission.interval
                for permission in granted
                if permission.grant in (WRITE, READ_WRITE)
            ]
        )

    def can_read(self, keys: Collection[bytes]) -> bool:
        """Return whether the user may read every one of the keys."""
        return self.is_root or self.readable.cover_keys(keys)
