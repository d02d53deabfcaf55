"""Events: the results of tree operations, also sent to watchers. They are copies, not live nodes.

Paths are full internal paths (`/1/foo` is the client's `/foo`), which `server.v2.events` shortens.
`ttl_s` is computed once from the operation's clock and does not change in the history. Source:
spec/v2/keys.md sections 8 and 9.

Treat both classes as immutable, because the history and the watchers share them. They are neither
named tuples nor frozen, because each write creates three objects, and mypyc compiles a constructor
only if it is written out.
"""

from dataclasses import dataclass
from typing import Final

GET: Final = "get"
SET: Final = "set"
CREATE: Final = "create"
UPDATE: Final = "update"
COMPARE_AND_SWAP: Final = "compareAndSwap"
DELETE: Final = "delete"
COMPARE_AND_DELETE: Final = "compareAndDelete"
EXPIRE: Final = "expire"
REMOVALS = (DELETE, COMPARE_AND_DELETE, EXPIRE)

# Interns action strings read from disk, so that all events share one object per action.
ACTIONS = {
    action: action
    for action in (SET, CREATE, UPDATE, COMPARE_AND_SWAP, DELETE, COMPARE_AND_DELETE, EXPIRE)
}

#: The fields of a `NodeView`. Without compilation, a listing is faster with these plain tuples.
ViewFields = tuple[bytes, bytes | None, bool, int | None, int, int, int]


@dataclass(slots=True, init=False, unsafe_hash=True)
class NodeView:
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

    def __init__(  # noqa: PLR0917
        self,
        key: bytes,
        value: bytes | None,
        is_dir: bool,
        expiration_ns: int | None,
        ttl_s: int,
        modified_index: int,
        created_index: int,
    ) -> None:
        self.key = key
        self.value = value
        self.is_dir = is_dir
        self.expiration_ns = expiration_ns
        self.ttl_s = ttl_s
        self.modified_index = modified_index
        self.created_index = created_index

    def fields(self) -> ViewFields:
        """Return the fields as a tuple."""
        return (
            self.key,
            self.value,
            self.is_dir,
            self.expiration_ns,
            self.ttl_s,
            self.modified_index,
            self.created_index,
        )


@dataclass(slots=True, init=False, unsafe_hash=True)
class Event:
    """The result of one operation.

    `index` is the store index after the operation. A refresh event (`is_refresh`) occupies a slot
    in the history but does not notify watchers.
    """

    action: str
    node: NodeView
    prev_node: NodeView | None
    index: int
    is_refresh: bool

    def __init__(
        self,
        action: str,
        node: NodeView,
        prev_node: NodeView | None,
        index: int,
        is_refresh: bool = False,
    ) -> None:
        self.action = action
        self.node = node
        self.prev_node = prev_node
        self.index = index
        self.is_refresh = is_refresh
