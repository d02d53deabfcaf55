"""Remembers where events have happened, after the events themselves are gone.

An event leaves its index as the *mark* of its path and of each ancestor. A removed directory also
gets a *floor*, which counts for every path below it. To limit the memory, the widest directories
are folded into floors. That can only overstate what a watch has missed.
"""

from collections import defaultdict
from collections.abc import Iterable
from typing import Final

from etcdpy.tree.event import REMOVALS, Event

MARKS_COUNT_MAX: Final = 8_192
#: Longer paths share the mark of their beginning, which limits the marks to about 2 MB.
PATH_BYTES_MAX: Final = 256


class PastEventPaths:
    """Store indexes by path. The root's path is empty, and each floor also has a mark."""

    __slots__ = ("floors", "marks")

    def __init__(
        self, marks: Iterable[tuple[bytes, int]] = (), floors: Iterable[tuple[bytes, int]] = ()
    ) -> None:
        self.marks = dict(marks)
        self.floors = dict(floors)

    def add(self, event: Event) -> None:
        """Record an event that is newer than all earlier ones."""
        marks = self.marks
        index = event.index
        node = event.node
        path = node.key[:PATH_BYTES_MAX]
        if node.is_dir and event.action in REMOVALS:
            self.floors[path] = index
        while path:
            marks[path] = index
            path, _, _ = path.rpartition(b"/")
        marks[path] = index
        if len(marks) > MARKS_COUNT_MAX:
            self._fold()

    def last_index(self, path: bytes) -> int:
        """Return an index that no recorded event for a watch on `path` exceeds."""
        path = path.rstrip(b"/")[:PATH_BYTES_MAX]
        index = self.marks.get(path, 0)
        while path:
            index = max(index, self.floors.get(path, 0))
            path = path[: path.rfind(b"/")]
        return index

    def _fold(self) -> None:
        """Drop at least half of the marks, so that this is rare."""
        marks = self.marks
        floors = self.floors
        paths = sorted(filter(None, marks), key=len)  # parents first
        children: defaultdict[bytes, list[bytes]] = defaultdict(list)
        for path in paths:
            children[path.rpartition(b"/")[0]].append(path)
        # The number of marks below each directory.
        sizes = {directory: len(below) for directory, below in children.items()}
        for directory in filter(None, reversed(sizes)):
            sizes[directory.rpartition(b"/")[0]] += sizes[directory]
        # A directory's weight is the number of its children, times their share of all marks below
        # it. An ancestor of a deep and busy tree thus comes late, which spares its quiet paths.
        weights: dict[bytes, float] = {}
        for directory in filter(None, sizes):
            child_count = len(children[directory])
            weights[directory] = child_count * child_count / sizes[directory]
        ranked = sorted(weights, key=weights.__getitem__, reverse=True)
        for directory in ranked:
            if len(marks) - 1 <= len(paths) // 2:  # without the root's mark
                break
            dropped = children.pop(directory, None)
            if dropped is None:  # an ancestor was folded
                continue
            floors[directory] = marks[directory]
            for path in dropped:
                del marks[path]
                floors.pop(path, None)
                if path in children:
                    dropped += children.pop(path)  # this loop visits them too
