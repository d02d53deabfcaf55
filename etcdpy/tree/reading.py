"""Reads that need no event: of a single file, and of whether a path has changed.

Most requests read a file, so they skip building an event and a view.
"""

from itertools import islice

from etcdpy.base.errors import EtcdError
from etcdpy.tree.node import Node, find_below
from etcdpy.tree.paths import below
from etcdpy.tree.tree import Tree
from etcdpy.tree.watch import Watcher


def find_value(tree: Tree, path: bytes) -> Node | None:
    """Return the permanent file at `path` and count the read, or else return None without counting.

    The caller must not keep or modify the node.
    """
    node = find_below(tree.root, path[1:].split(b"/"))
    if node is None or node.children is not None or node.expiration_ns is not None:
        return None
    tree.stats.gets_success += 1
    return node


def find_file(tree: Tree, names: list[bytes]) -> Node | None:
    """Return the file that `names` leads to, or None. Any node there counts as a successful read.

    The caller must not keep or modify the node.
    """
    node = find_below(tree.root, names)
    if node is None:
        tree.stats.gets_fail += 1
        return None
    tree.stats.gets_success += 1
    return node if node.children is None else None


def may_have_changed(tree: Tree, path: bytes, index: int) -> bool:
    """Return False if a recursive watch on `path` would have had no event after `index`."""
    if index >= tree.index:
        return index > tree.index  # a later index is from before a restore
    watcher = Watcher(path, is_recursive=True, is_stream=True, since=index + 1, start_index=index)
    try:
        tree.history.replay(watcher, tree.index, tree.find_node(path))
    except EtcdError:
        return True
    return watcher.pending_count > 0


def may_have_changed_below(tree: Tree, path: bytes, index: int) -> bool:
    """Return False if nothing below `path`, hidden or not, has had an event after `index`.

    Refreshes do not count.
    """
    if index >= tree.index:
        return False
    known_count = len(tree.history) - (tree.index - index)
    if known_count < 0:  # some events after `index` have left the history
        return True
    prefix = below(path)
    return any(
        not event.is_refresh and event.node.key.startswith(prefix)
        for event in islice(tree.history, known_count, None)
    )
