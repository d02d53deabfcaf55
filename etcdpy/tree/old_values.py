"""What the tree was before: kept of each of its events while a frozen listing is open.

The tree itself writes it, and `frozen_listing` reads it.  Old values lie in layers, one for each
listing, and only the newest is written to: a new listing begins a new one.  So a write costs the
same however many listings are open.  What a listing looks for is in its own layer or, if it changed
only later, in the next one that has it.
"""

from typing import NamedTuple

from etcdpy.tree.event import Event, NodeView
from etcdpy.tree.node import Node

#: What one takes without the value, and the nodes of a removed directory that wait with it.
OLD_VALUE_BYTES = 250
#: What is kept at once before the oldest listing is given up.
OLD_BYTES_MAX = 1_000_000 * OLD_VALUE_BYTES


class OldValue(NamedTuple):
    """What was in a place before: how it is shown, and of a directory that is gone itself."""

    view: NodeView
    directory: Node | None


def valid_since(shown: NodeView) -> int:
    """Return the index from which on a node was as it is shown."""
    return max(shown.created_index, shown.modified_index)


class Layer:
    """What was replaced between one listing and the next: the first replacement of each place."""

    __slots__ = ("directories", "index", "is_invalidated", "next")

    def __init__(self, index: int) -> None:
        self.index = index  # of the tree when the layer begins
        self.directories: dict[bytes, dict[bytes, OldValue]] = {}  # by path, by name
        self.next: Layer | None = None
        self.is_invalidated = False  # its listing was given up

    def add(self, event: Event, removed: Node | None) -> bool:
        """Note what `event` has replaced, `removed` if it was a directory; tells if that is new."""
        prev = event.prev_node
        if prev is None or valid_since(prev) > self.index:
            return False  # it came after the listing, or is in the old values already
        above, _, name = prev.key.rpartition(b"/")
        values = self.directories.setdefault(above, {})
        known = values.get(name)
        if known is None:
            values[name] = OldValue(prev, removed)
        elif removed is not None:  # its time to live was changed before
            values[name] = OldValue(known.view, removed)
        return known is None


class OldValues:
    """The old values for the open listings of one tree.

    `is_wanted` is the writer's sign that there are any.
    """

    def __init__(self) -> None:
        self.is_wanted = False
        # The first layer of each listing, to the bytes that were noted before it; oldest first.
        self._open: dict[Layer, int] = {}
        self._newest = Layer(0)
        self._noted_bytes = 0

    def open(self, index: int) -> Layer:
        """Begin a listing of the tree at `index`; returns its first layer."""
        layer = Layer(index)
        self._newest.next = layer
        self._newest = layer
        self._open[layer] = self._noted_bytes
        self.is_wanted = True
        return layer

    @property
    def oldest_index(self) -> int | None:
        """Where the tree was when the oldest open listing was taken, None without one."""
        return next(iter(self._open)).index if self._open else None

    def close(self, layer: Layer) -> None:
        """End the listing that began with `layer`; harmless when it has ended already."""
        self._open.pop(layer, None)
        if not self._open:
            self.is_wanted = False
            self._newest = Layer(0)

    def add(self, event: Event, removed: Node | None) -> None:
        """Remember what `event` has replaced, and `removed`, the node that it has taken away."""
        if removed is not None and removed.children is None:
            removed = None
        if self._newest.add(event, removed):
            assert event.prev_node is not None
            self._noted_bytes += OLD_VALUE_BYTES + len(event.prev_node.value or b"")
        if removed is not None and removed.children:  # they are kept, be they shown or not
            self._noted_bytes += OLD_VALUE_BYTES * len(removed.children)
        oldest, before_bytes = next(iter(self._open.items()))
        if self._noted_bytes - before_bytes > OLD_BYTES_MAX:
            oldest.is_invalidated = True
            self.close(oldest)
