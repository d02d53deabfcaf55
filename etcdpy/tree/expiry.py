"""The index of nodes with a TTL, in an order that is the same on every member.

Entries are sorted by (expiration, path), so if a directory and its children expire in the same
nanosecond, the directory comes first. Each node also stores its expiration, and callers must keep
the two in sync.
"""

from collections.abc import Iterable

from sortedcontainers import SortedList


class Expiry:
    """The paths of the nodes that have a TTL, sorted by expiration."""

    __slots__ = ("_order",)

    def __init__(self, entries: Iterable[tuple[int, bytes]] = ()) -> None:
        self._order = SortedList(entries)  # (expiration_ns, path), ascending

    def __len__(self) -> int:
        return len(self._order)

    def remove(self, expiration_ns: int, path: bytes) -> None:
        """Remove the entry that was added for `path` with this expiration."""
        self._order.remove((expiration_ns, path))

    def move(self, path: bytes, previous_ns: int | None, expiration_ns: int | None) -> None:
        """Change the expiration of the node at `path`. None means that it is permanent."""
        if previous_ns is not None:
            self.remove(previous_ns, path)
        if expiration_ns is not None:
            self._order.add((expiration_ns, path))

    def remove_below(self, prefix: bytes) -> None:
        """Remove all entries whose path starts with `prefix`. This scans the whole index."""
        self._order = SortedList(entry for entry in self._order if not entry[1].startswith(prefix))

    def find_due(self, now_ns: int) -> bytes | None:
        """Return the path that expires first, or None if no node has expired at `now_ns`."""
        if not self._order:
            return None
        expiration_ns, path = self._order[0]
        return path if expiration_ns <= now_ns else None

    @property
    def next_ns(self) -> int | None:
        """The earliest expiration, None when all nodes are permanent."""
        return self._order[0][0] if self._order else None
