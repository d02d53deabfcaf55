"""Fast paths for reading a single file.

Most requests are such reads, so they skip building an event and a view (tests/http/measure.py).
"""

from etcdpy.tree.node import Node, find_below
from etcdpy.tree.tree import Tree


def find_value(tree: Tree, path: bytes) -> Node | None:
    """Return the permanent file at `path` and count the read, or else return None without counting.

    The caller must not keep or modify the node.
    """
    node = find_below(tree.root, path[1:].split(b"/"))
    if node is None or node.children is not None or node.expiration_ns is not None:
        return None
    tree.stats.gets_success += 1
    return node


def find_file(tree: Tree, path: bytes) -> Node | None:
    """Return the file at `path`, or None. The read counts as successful if any node exists there.

    The caller must not keep or modify the node.
    """
    node = tree.find_node(path)
    if node is None:
        tree.stats.gets_fail += 1
        return None
    tree.stats.gets_success += 1
    return node if node.children is None else None
