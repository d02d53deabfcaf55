"""Events: the results of tree operations, also sent to watchers. They are copies, not live nodes.

Paths are full internal paths (`/1/foo` is the client's `/foo`), which `server.v2.events` shortens.
`ttl_s` is computed once from the operation's clock and does not change in the history. Source:
spec/v2/keys.md sections 8 and 9.
"""

from typing import NamedTuple

GET = "get"
SET = "set"
CREATE = "create"
UPDATE = "update"
COMPARE_AND_SWAP = "compareAndSwap"
DELETE = "delete"
COMPARE_AND_DELETE = "compareAndDelete"
EXPIRE = "expire"
REMOVALS = (DELETE, COMPARE_AND_DELETE, EXPIRE)

# Interns action strings read from disk, so that all events share one object per action.
ACTIONS = {
    action: action
    for action in (SET, CREATE, UPDATE, COMPARE_AND_SWAP, DELETE, COMPARE_AND_DELETE, EXPIRE)
}


class NodeView(NamedTuple):
    """A node as it appears in a response.

    `value` is None for a directory and for a removed node.
    `expiration_ns` is Unix time in nanoseconds, or None for a permanent node.
    """

    key: bytes
    value: bytes | None
    is_dir: bool
    expiration_ns: int | None
    ttl_s: int
    modified_index: int
    created_index: int


class Event(NamedTuple):
    """The result of one operation.

    `index` is the store index after the operation. A refresh event (`is_refresh`) occupies a slot
    in the history but does not notify watchers.
    """

    action: str
    node: NodeView
    prev_node: NodeView | None
    index: int  # type: ignore[assignment]  # hides tuple.index, which is unused
    is_refresh: bool = False


#: A `NodeView`, or a plain tuple of its fields, which is faster to build and to unpack.
ViewFields = tuple[bytes, bytes | None, bool, int | None, int, int, int]
