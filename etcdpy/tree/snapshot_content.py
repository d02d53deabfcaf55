"""What a snapshot holds of the tree: its rows, taken while it goes on changing.

Rows are flat tuples of ints, bytes, str, bool and None (events nest one level more), so that
msgpack packs them as they are.  They come lazily, one per step, so that a caller can write them in
slices; nothing here recurses.  Their order: the nodes (depth first, parents before children), the
changes that came while the nodes were walked, the events (ascending), one end row with the counts,
without which rows are incomplete.  A header stands anywhere before the events: first of all in the
first release's snapshots, and where the tree last stood still in others.

A node's row has its depth and name, not its path: a tree of 10,000 levels would otherwise write
its names ten thousand times.  Row kinds and the format version are a disk format: a new meaning
takes a new number.

Nobody is held up for them.  Nodes are walked as they are when their turn comes,
so the rows alone are a mixture of many indexes.  But while the walk goes on the tree keeps a
journal of its events, and of each path in it the rows then say what is there now.  That is
idempotent: whatever the walk has seen of a path that changed is corrected, and a path that did not
change was seen as it is.  So rows and changes together are exactly the tree at the last row.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from operator import itemgetter

from etcdpy.base.errors import ContentError
from etcdpy.base.machine import Row
from etcdpy.tree.event import REMOVALS, Event, NodeView
from etcdpy.tree.node import walk
from etcdpy.tree.tree import Tree

FORMAT_VERSION = 2

#: So few changes are left for the end, when the tree must stand still: a millisecond's.
CHANGES_LEFT_MAX = 200
#: So many events of the journal are looked at before the first row of them is told.
CHANGES_AT_ONCE_MAX = 1_000


# A row's first field.  Plain ints: what msgpack gives back, and what is compared a million times.
HEADER = 0  # kind, format version, index, counters
NODE = 1  # kind, depth, name, value (None: directory), modified, created, expiration
EVENT = 2  # kind, action, node, prev_node, index, is_refresh
END = 3  # kind, counts of nodes, changes and events
REMOVED = 4  # kind, path: nothing is there, or below, any more
PLACED = 5  # kind, path, value (None: directory), modified, created, expiration


class Capture:
    """One taking of all rows, as `base.machine.Capture` describes it."""

    def __init__(self, tree: Tree) -> None:
        assert tree.journal is None
        self._tree = tree
        self._journal: list[Event] = []
        tree.journal = self._journal
        self._nodes = walk(tree.root, list)
        self._node_count = 0
        self._change_count = 0

    @property
    def is_invalidated(self) -> bool:
        """Whether another tree's state was put into this one: the rows so far are of neither."""
        return self._tree.journal is not self._journal

    def close(self) -> None:
        """End the journal."""
        if not self.is_invalidated:
            self._tree.journal = None

    def live_rows(self) -> Iterator[Row]:
        """Yield the nodes, and what changes meanwhile until little of that is left."""
        for depth, name, node in self._nodes:
            self._node_count += 1
            value = node.value if node.children is None else None
            modified, created = node.modified_index, node.created_index
            yield (NODE, depth, name, value, modified, created, node.expiration_ns)
        while len(self._journal) > CHANGES_LEFT_MAX and not self.is_invalidated:
            yield from self._changes()

    def final_rows(self) -> Iterator[Row]:
        """Yield the header, the changes that are left, the events and the end."""
        yield (HEADER, FORMAT_VERSION, self._tree.index, self._tree.stats.counts())
        while self._journal:
            yield from self._changes()
        history = self._tree.history
        for event in history:
            prev = None if event.prev_node is None else _flat(event.prev_node)
            yield (EVENT, event.action, _flat(event.node), prev, event.index, event.is_refresh)
        yield (END, self._node_count, self._change_count, len(history))

    def verifier(self) -> "Verifier":
        """Return a verifier for all rows that were yielded."""
        return Verifier((1, self._node_count, self._change_count, len(self._tree.history), 1))

    def _changes(self) -> Iterator[Row]:
        """Yield what is now at each path of the journal's first events, and take them out.

        Removals come first: what a directory held before it was removed must not come back with
        it.  A directory may have been made on the way to a path, so all above it are told too.
        """
        events = self._journal[:CHANGES_AT_ONCE_MAX]
        del self._journal[:CHANGES_AT_ONCE_MAX]
        removed = {event.node.key for event in events if event.action in REMOVALS}
        for path in sorted(removed):
            self._change_count += 1
            yield (REMOVED, path)
        directories = {b""}
        for path in sorted(_with_ancestors({event.node.key for event in events})):
            node = self._tree.find_node(path)
            # What lies in a directory that came after its turn here is in the next journal whole.
            if node is None or path[: path.rfind(b"/")] not in directories:
                continue
            value: bytes | None = node.value
            if node.children is not None:
                directories.add(path)
                value = None
            self._change_count += 1
            modified, created = node.modified_index, node.created_index
            yield (PLACED, path, value, modified, created, node.expiration_ns)


class Verifier:
    """Counts the rows of each kind, as `base.machine.Verifier` describes it."""

    def __init__(self, expected: tuple[int, ...]) -> None:
        """`expected` are the numbers of headers, nodes, changes, events and end rows."""
        self._expected = expected
        self._counts: Counter[int] = Counter()

    def check(self, rows: Sequence[Row], /) -> None:
        """Count the next rows."""
        self._counts.update(map(itemgetter(0), rows))

    def finish(self) -> None:
        """Raise ContentError if a row is missing."""
        counts = self._counts
        changes = counts[REMOVED] + counts[PLACED]
        found = (counts[HEADER], counts[NODE], changes, counts[EVENT], counts[END])
        if found != self._expected:
            raise ContentError(
                f"the v2 store has {self._expected} headers, nodes, changes, events and end rows,"
                f" but the snapshot has {found}"
            )


def _with_ancestors(paths: set[bytes]) -> set[bytes]:
    """Return `paths` and all directories above them but the root."""
    found: set[bytes] = set()
    for path in paths:
        above = path
        while above and above not in found:
            found.add(above)
            above = above[: above.rfind(b"/")]
    found.discard(b"/")
    return found


def _flat(view: NodeView) -> Row:
    """Return an event's node as a row field; it has no listing."""
    assert view.nodes is None
    key, value, is_dir, expiration_ns, ttl_s, _, modified, created = view
    return (key, value, is_dir, expiration_ns, ttl_s, modified, created)
