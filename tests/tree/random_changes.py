"""Random writes, deletions and expirations on a small set of paths."""

import random

from etcdpy.base.errors import EtcdError
from etcdpy.tree.tree import Tree
from tests.tree import writes

NOW_NS = 1_790_000_000 * 10**9
# Few names and levels, so that removed paths are often created again, as files or directories.
NAMES = [b"a", b"b", b"c"]


def draw_path(source: random.Random) -> bytes:
    return b"/1/" + b"/".join(source.choices(NAMES, k=source.randint(1, 4)))


def change(tree: Tree, source: random.Random) -> None:
    """Apply one random command to the tree, ignoring any error."""
    path = draw_path(source)
    ttl = source.choice([None, None, NOW_NS + source.randint(1, 50)])
    kind = source.randrange(9)
    try:
        if kind < 3:
            writes.set_(tree, path, value=b"%d" % tree.index, expiration_ns=ttl, now_ns=NOW_NS)
        elif kind == 3:
            writes.set_(tree, path, is_dir=True, expiration_ns=ttl, now_ns=NOW_NS)
        elif kind == 4:
            writes.create(tree, path, is_unique=True, value=b"q", expiration_ns=ttl, now_ns=NOW_NS)
        elif kind == 5:
            writes.update(tree, path, is_refresh=True, expiration_ns=ttl, now_ns=NOW_NS)
        elif kind == 6:
            tree.expire(NOW_NS + source.randint(1, 50), 3)
        else:
            writes.delete(tree, path, is_dir=True, is_recursive=True, now_ns=NOW_NS)
    except EtcdError:
        pass
