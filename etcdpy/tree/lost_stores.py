"""The stores that may hold acknowledged writes which a recovery has given up.

If such a store returns, its member sets it aside and rejoins, and only an operator may delete it.
The list is in the v2 store, where clients cannot access it and older releases preserve it.
"""

from collections.abc import Sequence
from typing import Final

from etcdpy.tree.node import create_with_parents
from etcdpy.tree.paths import CLUSTER_ROOT
from etcdpy.tree.tree import Tree

_NAME: Final = b"lost_stores"


def find_lost_stores(tree: Tree) -> list[str]:
    """Return the store IDs in hex. An empty one stands for a store whose ID is not known."""
    node = tree.find_node(CLUSTER_ROOT + b"/" + _NAME)
    return [] if node is None else node.value.decode(errors="replace").split(",")


def record_lost_stores(tree: Tree, store_ids: Sequence[str]) -> None:
    """Add to the list during a recovery, without an event or an index increment."""
    if store_ids:
        value = ",".join(sorted({*find_lost_stores(tree), *store_ids})).encode()
        parent = tree.find_node(CLUSTER_ROOT)
        assert parent is not None
        create_with_parents(parent, [_NAME], tree.index).value = value
