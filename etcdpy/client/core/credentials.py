"""The auth token of a client, and when the client has to log in again."""

from typing import Final

from etcdpy.base.go.grpc_codes import Code
from etcdpy.client.core.responses import MessageFields
from etcdpy.http.grpc.client_call import CallResult, Status
from etcdpy.http.http2.hpack import Field
from etcdpy.pb import field_numbers, tags
from etcdpy.pb.errors import (
    AUTH_DISABLED,
    INVALID_TOKEN,
    OLD_AUTH_REVISION,
    USER_EMPTY,
    V2_ROOT_NEEDED,
)
from etcdpy.pb.snapshot_v2 import v2_metadata
from etcdpy.pb.wire import bytes_field

LOGIN_PATH: Final = "/etcdserverpb.Auth/Authenticate"
#: How often in a row one call or stream logs in again before it fails.
LOGINS_MAX: Final = 3
#: A login ends with one of these if the member gave no verdict, as without a quorum.
STALLED_LOGIN_CODES: Final = (Code.DEADLINE_EXCEEDED, Code.UNAVAILABLE)

#: A server rejects a request with these before it executes anything. The user name is empty, or
#: v2's root is needed, when authentication was enabled after the client had tried to log in. The
#: Maintenance service has texts of its own. Source: spec/v3/auth.md.
_TOKEN_ERRORS: Final = (
    INVALID_TOKEN.text,
    OLD_AUTH_REVISION.text,
    USER_EMPTY.text,
    V2_ROOT_NEEDED.text,
    "auth: invalid auth token",
    "auth: user name is empty",
)


class Credentials:
    """A user and password, or a fixed token, or neither; `metadata` go with every call."""

    def __init__(self, user: bytes = b"", password: bytes = b"", token: bytes = b"") -> None:
        self.can_log_in = bool(user and password and not token)
        self.needs_login = self.can_log_in
        self.metadata: tuple[Field, ...] = ((b"token", token),) if token else ()
        self.v2_metadata = v2_metadata(user, password)  # for a snapshot
        self.login_request = bytes_field(tags.AUTHENTICATE_REQUEST_NAME, user)
        self.login_request += bytes_field(tags.AUTHENTICATE_REQUEST_PASSWORD, password)

    def on_login(self, response: CallResult) -> Status | None:
        """Handle the response to `login_request`; return the error if the login failed."""
        if not response.status.is_ok and response.status.text != AUTH_DISABLED.text:
            return response.status
        token = MessageFields(response.message).bytes(field_numbers.AUTHENTICATE_RESPONSE_TOKEN)
        self.metadata = ((b"token", token),) if token else ()
        # Clear the flag after setting the token, because other threads read both without a lock.
        self.needs_login = False
        return None

    def skip_login_after(self, code: int) -> bool:
        """Use the password as the token if a login has stalled with `code`; return whether it has.

        Without a quorum no login succeeds, but a member accepts this token for its own copy of a
        snapshot. Any other call rejects it, which causes a new login.
        """
        if not self.needs_login or code not in STALLED_LOGIN_CODES:
            return False
        self.metadata = tuple((b"token", basic) for _, basic in self.v2_metadata)
        self.needs_login = False
        return True

    def expire_on(self, error: str, sent: tuple[Field, ...] | None = None) -> bool:
        """Discard the token if a new one would cure this error, and return whether it would.

        `sent` is the `metadata` of the failed call. A token that is newer than that is kept, so
        that concurrent calls cause only one login.
        """
        if not self.can_log_in or not error.endswith(_TOKEN_ERRORS):
            return False
        if sent is None or sent is self.metadata:
            self.needs_login = True
        return True
