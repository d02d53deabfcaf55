"""What the log says of users and roles, written by the member that a client has asked.

It has what was decided: of a password bcrypt's text, and of a login the digest of its token, so
that neither can be read there.
"""

from enum import IntEnum

from etcdpy.pb.base import Request
from etcdpy.pb.wire import MalformedError, Reader, bytes_field, number_field


class Action(IntEnum):
    """What is done; the numbers are a disk format."""

    ENABLE = 1
    DISABLE = 2
    ADD_USER = 3
    DELETE_USER = 4
    SET_PASSWORD = 5
    GRANT_ROLE = 6
    REVOKE_ROLE = 7
    ADD_ROLE = 8
    DELETE_ROLE = 9
    GRANT = 10
    REVOKE = 11
    LOG_IN = 12


class UserRequest(Request):
    """An action, and as much of the rest as it needs.

    `secret` is a hashed password, or the digest of a token; `since` that of the user whose password
    was checked; `grant` is one of `rights`, if one was given.
    """

    __slots__ = (
        "action",
        "grant",
        "has_grant",
        "has_no_password",
        "key",
        "range_end",
        "role",
        "secret",
        "since",
        "user",
    )

    def __init__(
        self, action: Action, user: bytes = b"", role: bytes = b"", secret: bytes = b""
    ) -> None:
        self.is_canonical = True
        self.action = action
        self.user = user
        self.role = role
        self.secret = secret
        self.since = 0
        self.has_no_password = False
        self.has_grant = False
        self.grant = 0
        self.key = b""
        self.range_end = b""

    def encode(self) -> bytes:
        """Return the message's bytes."""
        return b"".join(
            (
                number_field(b"\x08", self.action),
                bytes_field(b"\x12", self.user),
                bytes_field(b"\x1a", self.role),
                bytes_field(b"\x22", self.secret),
                number_field(b"\x28", self.since),
                number_field(b"\x30", self.has_no_password),
                number_field(b"\x38", self.has_grant),
                number_field(b"\x40", self.grant),
                bytes_field(b"\x4a", self.key),
                bytes_field(b"\x52", self.range_end),
            )
        )


def read_user_request(data: bytes) -> UserRequest:
    """Return a UserRequest.  Raises: MalformedError."""
    request, reader, action = UserRequest(Action.ENABLE), Reader(data, "UserRequest"), 0
    while reader.next():
        field = reader.field
        if field == 1:
            action = reader.number("Action")
        elif field == 2:
            request.user = reader.bytes("User")
        elif field == 3:
            request.role = reader.bytes("Role")
        elif field == 4:
            request.secret = reader.bytes("Secret")
        elif field == 5:
            request.since = reader.number("Since")
        elif field == 6:
            request.has_no_password = reader.flag("HasNoPassword")
        else:
            _read_permission(request, reader)
    request.is_canonical = reader.is_canonical
    try:
        request.action = Action(action)
    except ValueError as error:
        raise MalformedError(str(error)) from error
    return request


def _read_permission(request: UserRequest, reader: Reader) -> None:
    """Take a field that is about keys."""
    field = reader.field
    if field == 7:
        request.has_grant = reader.flag("HasGrant")
    elif field == 8:
        request.grant = reader.number("Grant")
    elif field == 9:
        request.key = reader.bytes("Key")
    elif field == 10:
        request.range_end = reader.bytes("RangeEnd")
    else:
        reader.skip()
