"""What the log says of users and roles, written by the member that a client has asked.

It has what was decided: of a password bcrypt's text, and of a login the digest of its token, so
that neither can be read there.
"""

from enum import IntEnum

from etcdpy.pb import field_numbers, tags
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
                number_field(tags.AUTH_COMMAND_ACTION, self.action),
                bytes_field(tags.AUTH_COMMAND_USER, self.user),
                bytes_field(tags.AUTH_COMMAND_ROLE, self.role),
                bytes_field(tags.AUTH_COMMAND_SECRET, self.secret),
                number_field(tags.AUTH_COMMAND_SINCE, self.since),
                number_field(tags.AUTH_COMMAND_HAS_NO_PASSWORD, self.has_no_password),
                number_field(tags.AUTH_COMMAND_HAS_GRANT, self.has_grant),
                number_field(tags.AUTH_COMMAND_GRANT, self.grant),
                bytes_field(tags.AUTH_COMMAND_KEY, self.key),
                bytes_field(tags.AUTH_COMMAND_RANGE_END, self.range_end),
            )
        )


def read_user_request(data: bytes) -> UserRequest:
    """Return a UserRequest.  Raises: MalformedError."""
    request, reader, action = UserRequest(Action.ENABLE), Reader(data, "UserRequest"), 0
    while reader.next():
        field = reader.field
        if field == field_numbers.AUTH_COMMAND_ACTION:
            action = reader.number("Action")
        elif field == field_numbers.AUTH_COMMAND_USER:
            request.user = reader.bytes("User")
        elif field == field_numbers.AUTH_COMMAND_ROLE:
            request.role = reader.bytes("Role")
        elif field == field_numbers.AUTH_COMMAND_SECRET:
            request.secret = reader.bytes("Secret")
        elif field == field_numbers.AUTH_COMMAND_SINCE:
            request.since = reader.number("Since")
        elif field == field_numbers.AUTH_COMMAND_HAS_NO_PASSWORD:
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
    if field == field_numbers.AUTH_COMMAND_HAS_GRANT:
        request.has_grant = reader.flag("HasGrant")
    elif field == field_numbers.AUTH_COMMAND_GRANT:
        request.grant = reader.number("Grant")
    elif field == field_numbers.AUTH_COMMAND_KEY:
        request.key = reader.bytes("Key")
    elif field == field_numbers.AUTH_COMMAND_RANGE_END:
        request.range_end = reader.bytes("RangeEnd")
    else:
        reader.skip()
