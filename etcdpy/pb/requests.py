"""The requests of the KV service as values, each with the bytes that say it.

`encode` writes what `readers` reads.  What came from a client goes into the log as it came, unless
it has something that another release could read differently (`is_canonical`): then it is written anew.
"""

from abc import abstractmethod
from typing import Final

from etcdpy.pb.interval import KeyInterval
from etcdpy.pb.wire import bytes_field, number_field, sized, varint

# RangeRequest.sort_order
SORT_NONE: Final = 0
SORT_ASCEND: Final = 1
SORT_DESCEND: Final = 2

# RangeRequest.sort_target
BY_KEY: Final = 0
BY_VERSION: Final = 1
BY_CREATE: Final = 2
BY_MOD: Final = 3
BY_VALUE: Final = 4

# Compare.result
EQUAL: Final = 0
GREATER: Final = 1
LESS: Final = 2
NOT_EQUAL: Final = 3

# Compare.target
TARGET_VERSION: Final = 0
TARGET_CREATE: Final = 1
TARGET_MOD: Final = 2
TARGET_VALUE: Final = 3
TARGET_LEASE: Final = 4

#: What each request is about until it is read.
_NO_KEY: Final = KeyInterval(b"")


class Request:
    """What a client can ask.

    `is_canonical`: the bytes that it was read from mean the same to every release.
    """

    __slots__ = ("is_canonical",)

    is_canonical: bool

    @abstractmethod
    def encode(self) -> bytes:
        """Return the message's bytes."""


class PutRequest(Request):
    """A key and its value; `lease` 0 is none."""

    __slots__ = ("ignore_lease", "ignore_value", "key", "lease", "prev_kv", "value")

    def __init__(self, key: bytes = b"", value: bytes = b"", lease: int = 0) -> None:
        self.is_canonical = True
        self.key = key
        self.value = value
        self.lease = lease
        self.prev_kv = False
        self.ignore_value = False
        self.ignore_lease = False

    def encode(self) -> bytes:
        """Return the message's bytes."""
        return b"".join(
            (
                bytes_field(b"\x0a", self.key),
                bytes_field(b"\x12", self.value),
                number_field(b"\x18", self.lease),
                number_field(b"\x20", self.prev_kv),
                number_field(b"\x28", self.ignore_value),
                number_field(b"\x30", self.ignore_lease),
            )
        )


class KeyRangeRequest(Request):
    """A request about an interval of keys."""

    __slots__ = ("interval", "key", "range_end")

    interval: KeyInterval
    key: bytes
    range_end: bytes

    def select(self, key: bytes, range_end: bytes) -> None:
        """Make it about these keys."""
        self.key = key
        self.range_end = range_end
        self.interval = KeyInterval(key, range_end) if key or range_end else _NO_KEY


class RangeRequest(KeyRangeRequest):
    """Which keys are to be shown, as of which revision (0: now), how many and in which order."""

    __slots__ = (
        "count_only",
        "keys_only",
        "limit",
        "max_create_revision",
        "max_mod_revision",
        "min_create_revision",
        "min_mod_revision",
        "revision",
        "serializable",
        "sort_order",
        "sort_target",
    )

    def __init__(self, key: bytes = b"", range_end: bytes = b"") -> None:
        self.is_canonical = True
        self.select(key, range_end)
        self.limit = 0
        self.revision = 0
        self.sort_order = SORT_NONE
        self.sort_target = BY_KEY
        self.serializable = False
        self.keys_only = False
        self.count_only = False
        self.min_mod_revision = 0
        self.max_mod_revision = 0
        self.min_create_revision = 0
        self.max_create_revision = 0

    def encode(self) -> bytes:
        """Return the message's bytes."""
        return b"".join(
            (
                bytes_field(b"\x0a", self.key),
                bytes_field(b"\x12", self.range_end),
                number_field(b"\x18", self.limit),
                number_field(b"\x20", self.revision),
                number_field(b"\x28", self.sort_order),
                number_field(b"\x30", self.sort_target),
                number_field(b"\x38", self.serializable),
                number_field(b"\x40", self.keys_only),
                number_field(b"\x48", self.count_only),
                number_field(b"\x50", self.min_mod_revision),
                number_field(b"\x58", self.max_mod_revision),
                number_field(b"\x60", self.min_create_revision),
                number_field(b"\x68", self.max_create_revision),
            )
        )


class DeleteRangeRequest(KeyRangeRequest):
    """Which keys are to go."""

    __slots__ = ("prev_kv",)

    def __init__(self, key: bytes = b"", range_end: bytes = b"") -> None:
        self.is_canonical = True
        self.select(key, range_end)
        self.prev_kv = False

    def encode(self) -> bytes:
        """Return the message's bytes."""
        return b"".join(
            (
                bytes_field(b"\x0a", self.key),
                bytes_field(b"\x12", self.range_end),
                number_field(b"\x18", self.prev_kv),
            )
        )


class Compare(KeyRangeRequest):
    """A condition: `target` of each key of the interval stands in the relation `result` to ours.

    `operand` is the value for TARGET_VALUE and `number` for the others; what the client has given
    of another kind than its target counts as nothing, and is not kept.
    """

    __slots__ = ("number", "operand", "result", "target")

    def __init__(self, key: bytes = b"", range_end: bytes = b"") -> None:
        self.is_canonical = True
        self.select(key, range_end)
        self.result = EQUAL
        self.target = TARGET_VERSION
        self.number = 0
        self.operand = b""

    def encode(self) -> bytes:
        """Return the message's bytes."""
        parts = [
            number_field(b"\x08", self.result),
            number_field(b"\x10", self.target),
            bytes_field(b"\x1a", self.key),
        ]
        if self.target == TARGET_VALUE:
            parts.append(sized(b"\x3a", self.operand))
        elif 0 <= self.target <= TARGET_LEASE:
            parts.append(_OPERAND_TAGS[self.target] + varint(self.number))
        parts.append(bytes_field(b"\x82\x04", self.range_end))
        return b"".join(parts)


_OPERAND_TAGS: Final = (b"\x20", b"\x28", b"\x30", b"\x3a", b"\x40")


class TxnRequest(Request):
    """Conditions, and what is done when all hold or else; an operation None is an empty one."""

    __slots__ = ("compare", "failure", "success")

    def __init__(self) -> None:
        self.is_canonical = True
        self.compare: list[Compare] = []
        self.success: list[Request | None] = []
        self.failure: list[Request | None] = []

    def encode(self) -> bytes:
        """Return the message's bytes."""
        parts = [sized(b"\x0a", compare.encode()) for compare in self.compare]
        parts += [sized(b"\x12", _encode_operation(request)) for request in self.success]
        parts += [sized(b"\x1a", _encode_operation(request)) for request in self.failure]
        return b"".join(parts)


class CompactionRequest(Request):
    """Up to which revision history may go; `physical` answers when it is gone."""

    __slots__ = ("physical", "revision")

    def __init__(self, revision: int = 0) -> None:
        self.is_canonical = True
        self.revision = revision
        self.physical = False

    def encode(self) -> bytes:
        """Return the message's bytes."""
        return number_field(b"\x08", self.revision) + number_field(b"\x10", self.physical)


def _encode_operation(request: Request | None) -> bytes:
    """Return a RequestOp."""
    if request is None:
        return b""
    if isinstance(request, RangeRequest):
        return sized(b"\x0a", request.encode())
    if isinstance(request, PutRequest):
        return sized(b"\x12", request.encode())
    if isinstance(request, DeleteRangeRequest):
        return sized(b"\x1a", request.encode())
    return sized(b"\x22", request.encode())
