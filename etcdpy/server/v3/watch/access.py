"""What the client of an open Watch stream may read now.

A stream belongs to a user, not to a token or a password, so its watches outlast both.
"""

from etcdpy.http.grpc.calls import Call
from etcdpy.mvcc.auth.permissions import KeyRangeSet
from etcdpy.pb.errors import V2_ROOT_NEEDED, V3Error
from etcdpy.server.access.checks import v2_caller
from etcdpy.server.access.policy import V2_ROOT, V3_CALLS, V3_ROLES
from etcdpy.server.v3.context import ServiceContext


class StreamAccess:
    """Remembers the user of one stream in each API, once that API has asked for one."""

    __slots__ = ("_call", "_context", "_user", "_v2_user")

    def __init__(self, call: Call, context: ServiceContext) -> None:
        self._call = call
        self._context = context
        self._user = b""
        self._v2_user = ""

    def check(self) -> KeyRangeSet | None:
        """Return the keys that the client may read, or None for all keys.

        Call this for each new watch too, while the client's credentials are still valid.
        Raises: V3Error if the client is not a user who may watch anything.
        """
        access = self._context.backend.access
        rule = V3_CALLS[access.policy.mode()]
        if rule is V3_ROLES:
            users = self._context.users
            if not self._user:
                user, auth_revision = self._context.identify(self._call)
                users.permissions_of(user, auth_revision)  # rejects an outdated token
                self._user = user
            permissions = users.permissions_of(self._user, 0)
            return None if permissions.is_root else permissions.readable
        if rule is V2_ROOT:
            self._v2_user = self._v2_user or access.v2.peek_name(v2_caller(self._call))
            if not access.v2.has_root_role(self._v2_user):
                raise V3Error(V2_ROOT_NEEDED)
        return None
