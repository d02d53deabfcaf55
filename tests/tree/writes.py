"""Builds and applies a command in one call: `writes.set_(tree, b"/1/a", value=b"v", now_ns=0)`."""

from functools import partial
from typing import Any

from etcdpy.tree.command import Command, CommandKind
from etcdpy.tree.tree import Tree, apply


def _write(kind: CommandKind, tree: Tree, path: bytes, **fields: Any) -> Any:
    return apply(tree, Command(kind, path=path, **fields))


set_ = partial(_write, CommandKind.SET)
create = partial(_write, CommandKind.CREATE)
update = partial(_write, CommandKind.UPDATE)
compare_and_swap = partial(_write, CommandKind.COMPARE_AND_SWAP)
delete = partial(_write, CommandKind.DELETE)
compare_and_delete = partial(_write, CommandKind.COMPARE_AND_DELETE)
