"""Builds the membership state and the observations that the planner reads."""

from etcdpy.server.healing.planner import Planner, View
from etcdpy.tree.stored_membership import add_member
from etcdpy.tree.tree import Tree


def observed(*views: View) -> Planner:
    planner = Planner()
    for view in views:
        planner.observe(view)
    return planner


def tree_of(view: View) -> Tree:
    tree = Tree()
    for member in view.members:
        assert add_member(tree, member, 0) is None
    return tree
