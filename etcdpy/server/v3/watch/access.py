"""What the client of an open Watch stream may read now.

A stream belongs to a user, so its watches outlast its token. When that user gets another password
hash, the stream's credentials are checked again. A certificate passes, and an earlier token fails.
"""

from etcdpy.http.grpc.calls import Call
from etcdpy.mvcc.auth.permissions import KeyRangeSet
from etcdpy.pb.errors import V2_ROOT_NEEDED, V3Error
from etcdpy.server.access.checks import v2_caller
from etcdpy.server.access.policy import V2_ROOT, V3_CALLS, V3_ROLES
from etcdpy.server.v3.context import ServiceContext


class StreamAccess:
    """Remembers the user of one stream in each API, once that API has asked for one."""

    __slots__ = ("_call", "_context", "_hash", "_user", "_v2_hash", "_v2_user")

    def __init__(self, call: Call, context: ServiceContext) -> None:
        self._call = call
        self._context = context
        self._user = b""
        self._hash = b""  # the user's password hash when the credentials were checked
        self._v2_user = ""
        self._v2_hash = ""

    def check(self) -> KeyRangeSet | None:
        """Return the keys that the client may read, or None for all keys.

        Call this for each new watch too, while the client's credentials are still valid.
        Raises: V3Error if the client is not a user who may watch anything.
        """
        rule = V3_CALLS[self._context.backend.access.policy.mode()]
        if rule is V3_ROLES:
            return self._check_v3_user()
        if rule is V2_ROOT:
            self._check_v2_root()
        return None

    def _check_v3_user(self) -> KeyRangeSet | None:
        users = self._context.users
        known = users.by_name.get(self._user)
        # A deleted user is denied below, like any user without the permission.
        has_new_hash = known is not None and known.hashed != self._hash
        if not self._user or has_new_hash:
            user, auth_revision = self._context.identify(self._call)
            users.permissions_of(user, auth_revision)  # rejects an outdated token
            self._user = user
            self._hash = users.by_name[user].hashed
        permissions = users.permissions_of(self._user, 0)
        return None if permissions.is_root else permissions.readable

    def _check_v2_root(self) -> None:
        authorizer = self._context.backend.access.v2
        name = self._v2_user
        user = authorizer.store.peek_user(name)
        if user is None or user.password != self._v2_hash:
            name = authorizer.peek_name(v2_caller(self._call))
            user = authorizer.store.peek_user(name)
        if user is None or not user.is_root:
            raise V3Error(V2_ROOT_NEEDED)
        self._v2_user = name
        self._v2_hash = user.password
