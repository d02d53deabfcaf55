"""The clients' operations in one run, in the form that the checkers need.

Every call and every return takes a stamp from one counter, so `a` precedes `b` in real time if and
only if `a.returned < b.called`. An operation without a response (its client timed out or its member
died) returns at `NEVER`. It may have taken effect at any time after its call, or never.
"""

from dataclasses import dataclass
from enum import IntEnum

NEVER = 1 << 62


class OperationKind(IntEnum):
    """The kind of an operation on one key. EXPIRE stands for a TTL that may have run out."""

    GET = 0
    SET = 1
    CREATE = 2
    UPDATE = 3
    SWAP = 4  # compareAndSwap
    DELETE = 5
    COMPARE_DELETE = 6
    EXPIRE = 7


@dataclass(frozen=True, slots=True)
class Seen:
    """A node as a client saw it. Values are unique, so each identifies the write that made it."""

    value: bytes
    modified: int
    created: int


@dataclass(frozen=True, slots=True)
class Response:
    """A response.

    `code` is 0 for success, and otherwise the API's error code. `index` is the index of a write, or
    the store index at which a read or an error was decided. `node` is what a read returned. `prev`
    is the node that a write replaced, or None if there was none or for a CREATE.
    """

    code: int
    index: int
    node: Seen | None = None
    prev: Seen | None = None


@dataclass(slots=True)
class Operation:
    """One operation on one key. `value` is None if it writes no value."""

    number: int
    kind: OperationKind
    key: bytes
    called: int
    value: bytes | None = None
    prev_value: bytes | None = None
    prev_index: int = 0
    returned: int = NEVER
    response: Response | None = None  # None while unknown

    @property
    def is_write(self) -> bool:
        """Whether the operation can change the key."""
        return self.kind is not OperationKind.GET


class History:
    """The operations of one run by key, in order of their calls."""

    def __init__(self) -> None:
        self.by_key: dict[bytes, list[Operation]] = {}
        self.count = 0
        self._stamp = 0

    def stamp(self) -> int:
        """Return a number greater than all earlier stamps."""
        self._stamp += 1
        return self._stamp

    def call(
        self,
        kind: OperationKind,
        key: bytes,
        value: bytes | None = None,
        prev_value: bytes | None = None,
        prev_index: int = 0,
    ) -> Operation:
        """Record the start of an operation."""
        self.count += 1
        operation = Operation(self.count, kind, key, self.stamp(), value, prev_value, prev_index)
        self.by_key.setdefault(key, []).append(operation)
        return operation

    def record_response(self, operation: Operation, response: Response) -> None:
        """Record the response to `operation`."""
        assert operation.response is None
        operation.returned = self.stamp()
        operation.response = response

    def operations(self) -> list[Operation]:
        """Return all operations in order of their calls."""
        everything = [operation for key in self.by_key.values() for operation in key]
        everything.sort(key=lambda operation: operation.number)
        return everything
