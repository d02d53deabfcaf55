"""Lists a directory in one call."""

from contextlib import closing

from etcdpy.server.v2.events import render_rows
from etcdpy.tree.event import NodeView
from etcdpy.tree.frozen_listing import FrozenListing, Row
from etcdpy.tree.tree import Tree


def rows_of(
    tree: Tree, path: bytes, *, is_recursive: bool = True, is_sorted: bool = True, now_ns: int = 0
) -> list[Row]:
    options = {"is_recursive": is_recursive, "is_sorted": is_sorted}
    with closing(FrozenListing(tree, path, now_ns=now_ns, **options)) as listing:
        return list(listing.rows())


def list_below(tree: Tree, path: bytes, **options) -> list[NodeView]:
    """Return the listed descendants, parents first."""
    return [NodeView(*shown) for shown, _ in rows_of(tree, path, **options)[1:] if shown]


def render_listing(tree: Tree, path: bytes, **options) -> bytes:
    return b"".join(render_rows(rows_of(tree, path, **options)))
