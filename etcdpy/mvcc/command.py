"""Commands: what stands in the log for this state machine.

    kind  auth_revision  size user  message

`kind` is a byte, the numbers are varints, and `message` is the client's own: nothing is encoded
twice.  `user` is empty and `auth_revision` 0 where there is no authentication.  The log holds what
was decided, never what has still to be: no random number is drawn and no clock is read to apply it.
Kinds are a disk format: a new meaning takes a new number.
"""

from collections.abc import Callable, Mapping
from typing import Final

from etcdpy.mvcc.alarms import read_alarm
from etcdpy.mvcc.auth.requests import read_user_request
from etcdpy.mvcc.lease.requests import (
    read_lease_checkpoint,
    read_lease_grant,
    read_lease_revoke,
)
from etcdpy.pb.base import Request
from etcdpy.pb.requests import read_compaction, read_delete_range, read_put
from etcdpy.pb.txn import read_txn
from etcdpy.pb.wire import read_varint, varint

PUT: Final = 1
DELETE_RANGE: Final = 2
TXN: Final = 3
COMPACT: Final = 4
LEASE_GRANT: Final = 5
LEASE_REVOKE: Final = 6
LEASE_CHECKPOINT: Final = 7
USERS: Final = 8
ALARM: Final = 9

_READERS: Final[Mapping[int, Callable[[bytes], Request]]] = {
    PUT: read_put,
    DELETE_RANGE: read_delete_range,
    TXN: read_txn,
    COMPACT: read_compaction,
    LEASE_GRANT: read_lease_grant,
    LEASE_REVOKE: read_lease_revoke,
    LEASE_CHECKPOINT: read_lease_checkpoint,
    USERS: read_user_request,
    ALARM: read_alarm,
}
#: Where there is no authentication.
_ANONYMOUS: Final = b"\0\0"


class Command:
    """A request to change the store, and who asks."""

    __slots__ = ("auth_revision", "kind", "message", "request", "user")

    def __init__(
        self,
        kind: int,
        request: Request,
        message: bytes | None = None,
        user: bytes = b"",
        auth_revision: int = 0,
    ) -> None:
        """`message` is what `request` was read from, None when it was made here."""
        self.kind = kind
        self.request = request
        if message is None or not request.is_canonical:
            message = request.encode()
        self.message = message
        self.user = user
        self.auth_revision = auth_revision

    def encode(self) -> bytes:
        """Return what stands in the log."""
        head = varint(self.kind)
        if not self.user and not self.auth_revision:
            return b"".join((head, _ANONYMOUS, self.message))
        size = varint(len(self.user))
        return b"".join((head, varint(self.auth_revision), size, self.user, self.message))


def decode(data: bytes) -> Command:
    """Return the command that `encode` has written.  Raises: ValueError."""
    if not data or data[0] not in _READERS:
        raise ValueError(f"a command of kind {data[:1].hex() or 'none'} is not known")
    kind = data[0]
    if data.startswith(_ANONYMOUS, 1):
        auth_revision, begin, end = 0, 3, 3
    else:
        auth_revision, at = read_varint(data, 1)
        size, begin = read_varint(data, at)
        end = begin + size
    if end > len(data):
        raise ValueError("a command is cut off")
    message = data[end:]
    return Command(kind, _READERS[kind](message), message, data[begin:end], auth_revision)
