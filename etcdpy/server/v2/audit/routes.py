"""Records the administrative HTTP routes, and every HTTP request that is rejected.

Nothing is copied from a request's query, headers or body, or from the text of an error response,
because they can hold values and passwords.
"""

import json
from collections.abc import Callable
from http import HTTPStatus
from typing import Final, NamedTuple
from urllib.parse import unquote_to_bytes

from etcdpy.base.error_texts import NOT_ENOUGH_STARTED, UNHEALTHY
from etcdpy.http.exchange import Exchange
from etcdpy.http.usage.origin import Origin
from etcdpy.server.access.v2.authorizer import read_basic
from etcdpy.server.audit import fields, reasons
from etcdpy.server.audit.log import AuditLog
from etcdpy.server.v2 import plans
from etcdpy.server.v2.audit.keys import METHODS

_READS: Final = ("GET", "HEAD", "OPTIONS")
#: The console serves both APIs below this path.
_CONSOLE_API: Final = b"/ui/api"
_USERS: Final = b"/v2/auth/users"
#: The operations by path and method, and the field for the rest of the path.
_ROUTES: Final[dict[bytes, tuple[dict[str, bytes], bytes]]] = {
    _USERS: ({"GET": b"UserGet", "PUT": b"UserSet", "DELETE": b"UserDelete"}, b"target_user"),
    b"/v2/auth/roles": ({"GET": b"RoleGet", "PUT": b"RoleSet", "DELETE": b"RoleDelete"}, b"role"),
    b"/v2/auth/enable": ({"PUT": b"AuthEnable", "DELETE": b"AuthDisable"}, b""),
    b"/v2/members": (
        {"POST": b"MemberAdd", "PUT": b"MemberUpdate", "DELETE": b"MemberRemove"},
        b"target_member",
    ),
    b"/config/local/log": ({"PUT": b"LogLevelSet"}, b""),
    b"/new": ({"GET": b"DiscoveryNew"}, b""),
}
#: Whatever the method, requests for these paths change nothing here: they are reads, or they are
#: recorded when they are proposed.
_NO_CHANGES: Final = (b"/metrics", b"/v3", plans.PREFIX, plans.RAW_PREFIX)
_REASONS: Final[dict[int, bytes]] = {
    401: reasons.UNAUTHENTICATED,
    403: reasons.PERMISSION_DENIED,
    404: reasons.PRECONDITION,
    409: reasons.PRECONDITION,
    410: reasons.PRECONDITION,
    421: reasons.PERMISSION_DENIED,
    429: reasons.RATE_LIMITED,
}
#: The causes of a status 500 for a member change that was never proposed.
_NOT_ATTEMPTED: Final = (NOT_ENOUGH_STARTED.encode(), UNHEALTHY.encode())
_UNKNOWN: Final = b"unknown"
_PHRASES: Final = {int(status): status.phrase.encode() for status in HTTPStatus}


class Identities(NamedTuple):
    """What the audit log needs to know about the users of both APIs."""

    #: Returns the authenticated user, or an empty name. The flag says that the request has passed
    #: the check for a root user.
    find_user: Callable[[Exchange, bool], bytes]
    is_v2_user: Callable[[bytes], bool]
    has_auth: Callable[[], bool]


class RouteAudit:
    """Writes the audit lines of the exchanges that no API has recorded itself."""

    def __init__(self, log: AuditLog, identities: Identities) -> None:
        self._log = log
        self._identities = identities

    def record(self, exchange: Exchange, status: int, body: bytes) -> None:
        """Record an exchange that ends with this response. A status of 0 means an abort."""
        method = exchange.head.method
        if method in _READS and status < 400 and exchange.path != b"/new":
            return
        path = _path_of(exchange)
        # The only read that changes anything is `/new`, which creates a discovery token.
        is_change = (path == b"/new") if method in _READS else not path.startswith(_NO_CHANGES)
        if 400 <= status < 500:
            if status != 404 or method not in _READS:
                self._record_rejection(exchange, path, status)
        elif status == 500 and body in _NOT_ATTEMPTED:
            reason = reasons.UNAVAILABLE
            if self._log.admit_rejection(reason):
                start = self._describe(exchange, path, is_done=False)
                self._log.add_rejection(reason, start + fields.rejected(reason, body))
        elif is_change and 200 <= status < 300:
            added = b""
            if status == 201 and _is_within(path, b"/v2/members"):
                added = _describe_member(body)
            self._log.add_change(self._describe(exchange, path, is_done=True) + added + fields.OK)
        elif is_change and not 300 <= status < 400:
            self._record_unknown(exchange, path, status)

    def record_wrong_password(self, origin: Origin, authorization: bytes) -> None:
        """Record wrong v2 credentials, which the response to their request does not show."""
        reason = reasons.UNAUTHENTICATED
        if not self._log.admit_rejection(reason):
            return
        body = fields.client(origin) + fields.operation(b"v2", b"Authenticate")
        credentials = read_basic(authorization)
        name = b"" if credentials is None else credentials.name.encode("utf-8", "surrogateescape")
        if name and self._identities.is_v2_user(name):  # any other name may be a password
            body += fields.text(b"target_user", name)
        self._log.add_rejection(reason, body + fields.rejected(reason, _PHRASES[401]))

    def _record_rejection(self, exchange: Exchange, path: bytes, status: int) -> None:
        reason = _REASONS.get(status, reasons.INVALID)
        if status == 401 and self._identities.find_user(exchange, False):
            reason = reasons.PERMISSION_DENIED
        if self._log.admit_rejection(reason):
            result = fields.rejected(reason, _PHRASES.get(status, b""))
            self._log.add_rejection(reason, self._describe(exchange, path, is_done=False) + result)

    def _record_unknown(self, exchange: Exchange, path: bytes, status: int) -> None:
        """Record a failed change. Those that any client can cause are limited as rejections."""
        result = fields.unknown(_PHRASES.get(status, b""))
        if not self._identities.has_auth() or self._identities.find_user(exchange, False):
            self._log.add_change(self._describe(exchange, path, is_done=False) + result)
        elif self._log.admit_rejection(_UNKNOWN):
            self._log.add_rejection(
                _UNKNOWN, self._describe(exchange, path, is_done=False) + result
            )

    def _describe(self, exchange: Exchange, path: bytes, *, is_done: bool) -> bytes:
        """Return all fields before the result."""
        is_root = is_done and path.startswith((b"/v2/", b"/config/"))
        user = fields.optional_text(b"user", self._identities.find_user(exchange, is_root))
        start = fields.client(exchange.connection.origin) + user
        method = exchange.head.method
        if plans.is_for_keys(path) and method in METHODS:
            name, action = METHODS[method]
            key = fields.one_key(action, plans.key_of(path) or b"/")
            return start + fields.operation(b"v2", name) + key
        for prefix, (operations, field) in _ROUTES.items():
            if _is_within(path, prefix) and method in operations:
                target = path.removeprefix(prefix).strip(b"/") if field else b""
                # The name of a user that does not exist may be a password in the wrong place.
                if prefix == _USERS and not is_done and not self._identities.is_v2_user(target):
                    target = b""
                subject = b"" if method == "POST" else fields.optional_text(field, target)
                return start + fields.operation(b"v2", operations[method]) + subject
        # The path is cut before a user's name, which may be a password in the wrong place.
        before, users, _name = path.partition(b"/users/")
        operation = fields.operation(b"http", method.encode("utf-8", "replace"))
        return start + operation + fields.optional_text(b"path", before + users)


def _path_of(exchange: Exchange) -> bytes:
    """Return the decoded path of a request, which may not have been routed yet."""
    path = exchange.path
    if path == exchange.head.target:
        # Any other form of target may contain credentials.
        path = unquote_to_bytes(path.partition(b"?")[0]) if path.startswith(b"/") else b""
    elif exchange.head.target.startswith(_CONSOLE_API + b"/"):  # the console strips its prefix
        path = _CONSOLE_API + path.removeprefix(_CONSOLE_API)
    is_api = path.startswith((_CONSOLE_API + b"/v2/", _CONSOLE_API + b"/v3/"))
    return path.removeprefix(_CONSOLE_API) if is_api else path


def _is_within(path: bytes, prefix: bytes) -> bool:
    return path == prefix or path.startswith(prefix + b"/")


def _describe_member(body: bytes) -> bytes:
    """Return the fields of the member in a response to `POST /v2/members`."""
    member = json.loads(body)
    target = fields.text(b"target_member", member["id"].encode())
    return fields.peer_urls(member["peerURLs"]) + target
