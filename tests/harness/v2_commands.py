"""Applies a command to a v2 tree."""

from etcdpy.tree import command as v2
from etcdpy.tree import machine as tree_machine


def apply_v2(cluster, kind, path, **fields):
    fields = {"now_ns": 0, **fields}
    cluster.apply(tree_machine.NUMBER, v2.encode(v2.Command(kind, path=b"/1" + path, **fields)))
