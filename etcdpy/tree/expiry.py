"""The index of nodes with a TTL, in an order that is the same on every member.

Entries are sorted by (`Node.due_ns`, path), so if a directory and its children expire in the same
nanosecond, the directory comes first. Only this class may change when a node is due.
"""

from collections.abc import Iterable

from sortedcontainers import SortedList

from etcdpy.tree.event import Event
from etcdpy.tree.node import Node
from etcdpy.tree.outages import NOT_SPARING, Outages


class Expiry:
    """The paths of the nodes that have a TTL, sorted by expiration."""

    __slots__ = ("_order", "journal", "outages")

    def __init__(self, entries: Iterable[tuple[int, bytes]] = ()) -> None:
        self._order = SortedList(entries)  # (due_ns, path), ascending
        self.outages = Outages()
        # While a snapshot is being taken, this is the same list as `Tree.journal`. Only a snapshot
        # sets it, because no other reader needs the postponed nodes, which have no real event.
        self.journal: list[Event] | None = None

    def __len__(self) -> int:
        return len(self._order)

    def remove(self, node: Node, path: bytes) -> None:
        """Remove the entry of a node that has a TTL."""
        self._order.remove((node.due_ns, path))

    def move(
        self, node: Node, path: bytes, expiration_ns: int | None, now_ns: int, *, keeps_value: bool
    ) -> None:
        """Change a node's expiration in a write at `now_ns`. None means that it is permanent.

        The write renews the node if it keeps the value, and replaces a TTL with one that ends in
        the future. Only a renewed node is spared after an outage.
        """
        renewal = None
        if node.expiration_ns is not None:
            self.remove(node, path)
            if expiration_ns is not None:
                is_renewed = keeps_value and 0 < now_ns < expiration_ns
                if is_renewed and self.outages.synced_ns != NOT_SPARING:
                    renewal = (expiration_ns, now_ns)
        node.expiration_ns = expiration_ns
        node.renewal = renewal
        if expiration_ns is not None:
            self._order.add((expiration_ns, path))

    def postpone(self, node: Node, path: bytes) -> bool:
        """Put a popped node back if outages have delayed its expiry, and return whether so."""
        if node.renewal is None or node.expiration_ns is None:
            return False
        renewal = self.outages.extend(node.expiration_ns, node.renewal)
        due_ns, _ = renewal
        if due_ns == node.due_ns:
            return False
        node.renewal = renewal
        self._order.add((due_ns, path))
        return True

    def remove_below(self, prefix: bytes) -> None:
        """Remove all entries whose path starts with `prefix`. This scans the whole index."""
        self._order = SortedList(entry for entry in self._order if not entry[1].startswith(prefix))

    def pop_due(self, now_ns: int) -> bytes | None:
        """Remove the first entry and return its path, or return None if none is due at `now_ns`."""
        if not self._order:
            return None
        entry: tuple[int, bytes] = self._order.pop(0)  # faster than checking it first
        due_ns, path = entry
        if due_ns <= now_ns:
            return path
        self._order.add(entry)
        return None

    @property
    def next_ns(self) -> int | None:
        """When the first node is due, None when all nodes are permanent."""
        return self._order[0][0] if self._order else None
