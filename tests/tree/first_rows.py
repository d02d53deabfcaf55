"""Rows of a tree in the order of the first release's snapshots: the header before all others."""

from etcdpy.tree.snapshot_content import HEADER, Row, rows
from etcdpy.tree.tree import Tree


def first_rows(tree: Tree) -> list[Row]:
    given = list(rows(tree))
    header = next(row for row in given if row[0] == HEADER)
    given.remove(header)
    return [header, *given]
