"""Decides which API the commands that describe a stored state put first.

With only v2 data, a terminal shows the number of v2 nodes in place of the v3 revision, which says
nothing then. A pipe or a file always gets the same lines in the same order, for scripts.
"""

import sys

from etcdpy.mvcc.store import FIRST_REVISION, Store
from etcdpy.tree.tree import Tree


def has_only_v2_data(store: Store, tree: Tree) -> bool:
    """Return whether v2 has keys, and v3 has no keys, leases or history. Users do not count."""
    has_history = store.revision not in (FIRST_REVISION, store.compacted)
    return tree.usage.keys > 0 and not (has_history or len(store.live) or len(store.leases))


def is_terminal() -> bool:
    """Return whether stdout is a terminal, where the lines about an unused v3 API are left out."""
    return sys.stdout is not None and sys.stdout.isatty()


def describe_v2(tree: Tree | None) -> str:
    """Return the line with the number of v2 keys and directories."""
    return f"v2 nodes: {0 if tree is None else tree.usage.keys}"
