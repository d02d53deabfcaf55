"""A hash for checking that two members hold the same tree.

It covers the store index and, in key order, each node's path, value, indexes and expiration. It
does not cover the order in which children were created, or the counters, which differ by member.
"""

import hashlib

import msgpack

from etcdpy.tree.node import Node, walk

DIGEST_BYTES = 32


def digest_of(root: Node, index: int) -> bytes:
    """Return the hash of the tree under `root` at `index`."""
    pack = msgpack.Packer().pack
    state = hashlib.blake2b(pack(index), digest_size=DIGEST_BYTES)
    for depth, name, node in walk(root, sorted):
        value = node.value if node.children is None else None
        row = (depth, name, value, node.modified_index, node.created_index, node.expiration_ns)
        state.update(pack(row))
    return state.digest()
