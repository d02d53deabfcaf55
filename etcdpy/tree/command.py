"""The v2 commands that the Raft log replicates, and their msgpack encoding.

A command is self-contained. It carries the proposer's clock (`now_ns`) and absolute expiration
times, so every member that applies it gets the same tree. A new kind needs a new row in
`tree.APPLY` and a new number. Numbers are never reused, because they are stored in logs on disk.
"""

from enum import IntEnum
from typing import Any, Final, NamedTuple

import msgpack

from etcdpy.base.go.gotext import go_value
from etcdpy.tree.paths import is_clean


class CommandKind(IntEnum):
    """The operation that a command performs. The numbers are part of the disk format."""

    SET = 1
    CREATE = 2
    UPDATE = 3
    COMPARE_AND_SWAP = 4
    DELETE = 5
    COMPARE_AND_DELETE = 6
    SYNC = 7


class Command(NamedTuple):
    """One change to the tree. Fields that a kind does not use keep their defaults.

    `path` is the full internal path (`/1/foo`). An `expiration_ns` of None means permanent. A
    `prev_value` of None and a `prev_index` of 0 mean "not given". `is_unique` makes CREATE add an
    in-order key under `path`. SYNC removes at most `limit` nodes that have expired at `now_ns`.
    A SYNC stores `spares_renewed` in the field `is_refresh`.

    This is a NamedTuple rather than a dataclass because one is created for every write, and msgpack
    packs it directly as an array.
    """

    kind: int
    now_ns: int
    path: bytes = b"/"
    value: bytes = b""
    is_dir: bool = False
    is_recursive: bool = False
    is_unique: bool = False
    is_refresh: bool = False
    expiration_ns: int | None = None
    prev_value: bytes | None = None
    prev_index: int = 0
    limit: int = 0

    @property
    def spares_renewed(self) -> bool:
        """Whether this SYNC spares renewed nodes (see `outages`)."""
        return self.is_refresh


# Idle packers, because creating one costs more than packing a command. Each call takes its own,
# since the members embedded in one process run in different threads.
_PACKERS: Final[list[Any]] = []


def encode(command: Command) -> bytes:
    """Return `command` as a msgpack array of its fields."""
    try:
        packer = _PACKERS.pop()
    except IndexError:
        packer = msgpack.Packer()
    packed: bytes = packer.pack(command)
    _PACKERS.append(packer)  # not after an error, whose partial output would reach the next command
    return packed


def decode(data: bytes) -> Command:
    """Decode a command produced by `encode`. Missing trailing fields get their defaults.

    Raises: ValueError if `data` is not a command or is from a later version. The caller converts
        this to a PeerError or a FatalError, depending on where the data came from.
    """
    pieces = msgpack.unpackb(data, use_list=False)
    if type(pieces) is not tuple or tuple(map(type, pieces)) not in _SHAPES:
        raise ValueError("not a command: expected an array of command fields")
    command = Command(*pieces)
    if command.kind not in _KINDS:
        raise ValueError(f"not a command that this release supports: kind {command.kind}")
    if not is_clean(command.path):
        raise ValueError(f"not a command: {go_value(command.path)} is not a clean path")
    return command


# The valid sequences of field types. Any trailing fields after `now_ns` may be omitted.
_SHAPES: Final = frozenset(
    (int, int, bytes, bytes, bool, bool, bool, bool, expiration, prev_value, int, int)[:count]
    for expiration in (int, type(None))
    for prev_value in (bytes, type(None))
    for count in range(2, len(Command._fields) + 1)
)

_KINDS: Final = frozenset(map(int, CommandKind))
