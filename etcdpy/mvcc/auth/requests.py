"""User and role requests as they are stored in the Raft log.

The member that received the client's request proposes them. They contain bcrypt hashes instead of
passwords and digests instead of tokens, so the log reveals no credentials.
"""

from enum import IntEnum

from etcdpy.pb import field_numbers, tags
from etcdpy.pb.base import V3Request
from etcdpy.pb.wire import MalformedError, Reader, bytes_field, number_field


class Action(IntEnum):
    """The operation of a `UserRequest`. The numbers are stored on disk."""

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


class UserRequest(V3Request):
    """An auth operation and its arguments. Each action uses only some of the fields.

    `secret` is a password hash or a token digest. For a login, `since` is the value of `User.since`
    when the password was checked. `grant` is a permission type, and is valid if `has_grant` is set.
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
        """Return the serialized request."""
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


def logout_request(user: bytes, since: int, token_id: bytes, random_digest: bytes) -> UserRequest:
    """Return the request that ends one of a user's tokens at every member.

    It is stored as a login with `random_digest`, for which nobody has a token, and `key` names the
    token to end. Tokens are not replicated state, so a member that ignores `key`, as release 2.0
    does, still has the same state and result.
    """
    request = UserRequest(Action.LOG_IN, user, secret=random_digest)
    request.since = since
    request.key = token_id
    return request


def ended_token_of(login: UserRequest) -> bytes:
    """Return the `token_id` of a `logout_request`, or b"" for an ordinary login."""
    return login.key


def read_user_request(data: bytes) -> UserRequest:
    """Decode a UserRequest. Raises: MalformedError."""
    request = UserRequest(Action.ENABLE)
    reader = Reader(data, "UserRequest")
    action = 0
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
    """Read one of the fields that describe a permission."""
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
