"""Commands: the changes that the log replicates, and their msgpack form.

A command is complete: it carries its proposer's clock (`now_ns`) and absolute expirations, so that
every member that applies it arrives at the same tree.  A new kind is a new row of `tree.APPLY` and
a new number; numbers are never reused, because they stand in logs on disk.
"""

from enum import IntEnum
from typing import Final, NamedTuple

import msgpack

from etcdpy.tree.paths import is_clean


class CommandKind(IntEnum):
    """What a command does; the numbers are a disk format."""

    SET = 1
    CREATE = 2
    UPDATE = 3
    COMPARE_AND_SWAP = 4
    DELETE = 5
    COMPARE_AND_DELETE = 6
    SYNC = 7


class Command(NamedTuple):
    """One change.  Fields that a kind does not use keep their defaults.

    `path` is the full internal path (`/1/foo`).  `expiration_ns` None means permanent.
    `prev_value` None and `prev_index` 0 mean "not given".  `is_unique` makes CREATE an in-order
    child of `path`.  SYNC removes at most `limit` nodes that expired at `now_ns`.
    A NamedTuple, not a dataclass: it is made once per write and packs as a msgpack array as it is.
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


# One for all: to make a packer costs more than what it packs.
_PACKER: Final = msgpack.Packer()


def encode(command: Command) -> bytes:
    """Return `command` as a msgpack array of its fields."""
    try:
        packed: bytes = _PACKER.pack(command)
    except BaseException:  # what is left of this one must not begin the next
        _PACKER.reset()
        raise
    return packed


def decode(data: bytes) -> Command:
    """Return the command that `encode` made `data` of; missing last fields take their defaults.

    Raises: ValueError when it is no command, or one of a later version.  Whose fault that is
    depends on where it came from: the caller makes it a PeerError or a FatalError.
    """
    pieces = msgpack.unpackb(data, use_list=False)
    if type(pieces) is not tuple or tuple(map(type, pieces)) not in _SHAPES:
        raise ValueError("not a command: not an array of its fields")
    command = Command(*pieces)
    if command.kind not in _KINDS:
        raise ValueError(f"not a command of this version: kind {command.kind}")
    if not is_clean(command.path):
        raise ValueError(f"not a command: {command.path!r} is not a clean path")
    return command


# The types that a command's fields may have: all fields, or the first ones from `now_ns` on.
_SHAPES = frozenset(
    (int, int, bytes, bytes, bool, bool, bool, bool, expiration, prev_value, int, int)[:count]
    for expiration in (int, type(None))
    for prev_value in (bytes, type(None))
    for count in range(2, len(Command._fields) + 1)
)

_KINDS = frozenset(map(int, CommandKind))
