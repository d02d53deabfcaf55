"""The encoding of this state machine's commands in the Raft log.

    kind  auth_revision  size user  message

`kind` is one byte and the numbers are varints. `message` is the request as the client serialized
it, so nothing is encoded twice. Without authentication, `user` is empty and `auth_revision` is 0. A
command must be fully determined: applying it draws no random number and reads no clock.

Kinds are stored on disk, so a new meaning needs a new number.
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
from etcdpy.pb.base import V3Request
from etcdpy.pb.requests import read_compaction, read_delete_range, read_put
from etcdpy.pb.single_key import SingleKeyTxn, maybe_read_txn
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

_READERS: Final[Mapping[int, Callable[[bytes], V3Request]]] = {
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
#: The encoded `auth_revision` and `user` of a command without authentication.
_ANONYMOUS: Final = b"\0\0"
#: The bytes that precede the message in a command without authentication, by kind.
_HEADS: Final = {kind: varint(kind) + _ANONYMOUS for kind in _READERS}


class Command:
    """A request that changes the store, with the user who sent it.

    `decoded` is either `request` or a `SingleKeyTxn`. It never changes, so reading a command does
    not affect how it is applied.
    """

    __slots__ = ("auth_revision", "decoded", "kind", "message", "user")

    def __init__(
        self,
        kind: int,
        request: V3Request,
        message: bytes | None = None,
        user: bytes = b"",
        auth_revision: int = 0,
    ) -> None:
        """`message` is the serialized `request`, or None if the server created the request."""
        self.kind = kind
        self.decoded = request
        if message is None or not request.is_canonical:
            message = request.encode()
        self.message = message
        self.user = user
        self.auth_revision = auth_revision

    @property
    def request(self) -> V3Request:
        """The request in its general form."""
        decoded = self.decoded
        return decoded.expand() if isinstance(decoded, SingleKeyTxn) else decoded

    def encode(self) -> bytes:
        """Return the command as it is stored in the log."""
        if not self.user and not self.auth_revision:
            return _HEADS[self.kind] + self.message
        head = varint(self.kind)
        size = varint(len(self.user))
        return b"".join((head, varint(self.auth_revision), size, self.user, self.message))


def decode(data: bytes) -> Command:
    """Decode the output of `Command.encode`. Raises: ValueError."""
    if not data or data[0] not in _READERS:
        raise ValueError(f"unknown command kind: {data[:1].hex() or 'none'}")
    kind = data[0]
    if data[1:3] == _ANONYMOUS:
        message = data[3:]
        user = b""
        auth_revision = 0
    else:
        auth_revision, at = read_varint(data, 1)
        size, begin = read_varint(data, at)
        end = begin + size
        if end > len(data):
            raise ValueError("the command is truncated")
        message = data[end:]
        user = data[begin:end]
    request: V3Request | None = maybe_read_txn(message) if kind == TXN else None
    if request is None:
        request = _READERS[kind](message)
    return Command(kind, request, message, user, auth_revision)
