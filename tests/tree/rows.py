"""Converts a tree that is not changing to snapshot rows, and back."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from etcdpy.base.machine import SnapshotRow
from etcdpy.tree.snapshot_content import HEADER, Capture
from etcdpy.tree.snapshot_restore import Restorer
from etcdpy.tree.tree import Tree


def rows(tree: Tree) -> Iterator[SnapshotRow]:
    """Yield all rows of `tree` lazily. The tree must not change until the last one is read."""
    capture = Capture(tree)
    try:
        yield from capture.live_rows()
        yield from capture.final_rows()
    finally:
        capture.close()


def restore(source: Iterable[Sequence[Any]]) -> Tree:
    """Return the tree whose rows `source` gives.

    Raises: ContentError when the rows are of another format version, damaged or incomplete.
    """
    restorer = Restorer()
    for row in source:
        restorer.feed(row)
    return restorer.finish()


def first_rows(tree: Tree) -> list[SnapshotRow]:
    """Return the rows in the order that the first release used, with the header first."""
    given = list(rows(tree))
    header = next(row for row in given if row[0] == HEADER)
    given.remove(header)
    return [header, *given]
