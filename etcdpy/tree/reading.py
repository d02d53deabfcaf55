"""The plainest reads: one file, of which nothing has to be computed.

They are what most requests are, and go without an event and a view (tests/http/measure.py).
"""

from etcdpy.tree.node import Node, find_below
from etcdpy.tree.tree import Tree


def find_value(tree: Tree, path: bytes) -> Node | None:
    """Return the permanent file at `path`, and count the read; None, uncounted, for others.

    It is not to be kept or changed.
    """
    node = find_below(tree.root, path[1:].split(b"/"))
    if node is None or node.children is not None or node.expiration_ns is not None:
        return None
    tree.stats.gets_success += 1
    return node


def find_file(tree: Tree, path: bytes) -> Node | None:
    """Return the file at `path`, None if there is none; counted as a read that found what is there.

    It is not to be kept or changed.
    """
    node = tree.find_node(path)
    if node is None:
        tree.stats.gets_fail += 1
        return None
    tree.stats.gets_success += 1
    return node if node.children is None else None
