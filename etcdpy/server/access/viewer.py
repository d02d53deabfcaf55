"""A caller's standing in both APIs, which decides what the activity report shows.

The rule is that the report shows only what the APIs would show. Like a serializable read, the check
uses this member's own state, so that the report works without a quorum.
"""

import asyncio
from collections.abc import Container
from contextlib import suppress
from typing import Final, NamedTuple

from etcdpy.base.errors import EtcdError
from etcdpy.http.messages.wire import Caller
from etcdpy.http.usage.clients import CERTIFICATE, NAME_BYTES_MAX, USER
from etcdpy.http.usage.origin import NO_ORIGIN, Origin
from etcdpy.http.usage.prefixes import V2
from etcdpy.mvcc.auth.permissions import KeyRangeSet
from etcdpy.pb.errors import INVALID_TOKEN, USER_EMPTY, V3Error
from etcdpy.pb.interval import KeyInterval, prefix_end
from etcdpy.server.access.checks import Access
from etcdpy.server.access.policy import ANY_USER, REPORT, V2_KEYS, V2_ROOT, V3_CALLS, V3_ROOT
from etcdpy.server.access.v2.authorizer import Authorizer, role_names_of
from etcdpy.server.access.v2.rules import RolePermissions
from etcdpy.server.access.v3_users import V3Users, certificate_name_of, token_of

#: How long a request waits for this member to apply a login that another member has acknowledged.
LOGIN_WAIT_S: Final = 0.3


class Credentials(NamedTuple):
    """A caller's credentials for each API: a token for v3, a Basic header for v2."""

    v3: Caller = Caller()
    v2: Caller = Caller()
    origin: Origin = NO_ORIGIN  # whose rate limit a password check counts against


class V3Access(NamedTuple):
    """What a caller may see of the v3 API."""

    has_auth: bool = False
    user: bytes = b""  # empty unless the caller is authenticated
    sees_all: bool = True
    readable: KeyRangeSet = KeyRangeSet(())
    hidden_users: Container[bytes] = ()  # all user names, unless `sees_all`

    def can_read(self, prefix: bytes) -> bool:
        """Return whether the caller may read every key that starts with `prefix`."""
        # No key is empty, so a permission for all keys may start at the zero byte.
        return self.sees_all or self.readable.cover(
            KeyInterval(prefix or b"\0", prefix_end(prefix))
        )


class V2Access(NamedTuple):
    """What a caller may see of the v2 API."""

    has_auth: bool = False
    user: bytes = b""  # empty unless the caller is authenticated
    sees_all: bool = True
    roles: tuple[RolePermissions, ...] = ()
    hidden_users: Container[bytes] = ()  # all user names, unless `sees_all`

    def can_read(self, prefix: bytes) -> bool:
        """Return whether the caller may list every key that starts with `prefix`."""
        return self.sees_all or any(
            role.allow(prefix, is_write=False, is_recursive=True) for role in self.roles
        )


class Viewer(NamedTuple):
    """An accepted caller."""

    v3: V3Access = V3Access()
    v2: V2Access = V2Access()
    certificate_name: bytes = b""

    def can_see_prefix(self, api: str, path: bytes) -> bool:
        """Return whether the caller may see a prefix of an API."""
        if api != V2:
            return self.v3.can_read(path)
        if b"/_" in path:  # no listing reveals such a directory
            return self.v2.sees_all and (self.v2.has_auth or self.is_operator)
        return self.v2.can_read(path)

    def can_see_client(self, kind: str, name: bytes, api: str) -> bool:
        """Return whether the caller may see a client. Only a user has an `api`."""
        v2 = self.v2
        v3 = self.v3
        if kind == USER:
            access = v2 if api == V2 else v3
            return access.sees_all or _is_own(name, access.user)
        if kind == CERTIFICATE:
            if _is_own(name, self.certificate_name):
                return True
            if name in v2.hidden_users or name in v3.hidden_users:
                return False
        # An address or a certificate may be a client of either API.
        return v3.sees_all or (v2.has_auth and v2.sees_all)

    @property
    def is_operator(self) -> bool:
        """Whether the caller may run cluster-wide operations through the v3 API."""
        return self.v3.sees_all if self.v3.has_auth else self.v2.sees_all

    @property
    def is_root(self) -> bool:
        """Whether the caller is an operator, or v2's root, which can log in without a quorum."""
        return self.is_operator or (self.v2.has_auth and self.v2.sees_all)


def _is_own(name: bytes, own_name: bytes) -> bool:
    # A name of the greatest length may be the truncated name of someone else.
    return name == own_name and 0 < len(name) < NAME_BYTES_MAX


async def authenticate(credentials: Credentials, access: Access) -> Viewer:
    """Return what the caller may see.

    Raises: V3Error if the caller has to log in, or its token is invalid; EtcdError if too many
        password checks are waiting.
    """
    v3 = await _find_v3_access(credentials.v3, access.v3)
    v2 = await _find_v2_access(credentials.v2, access.v2)
    mode = (v2.has_auth, v3.has_auth)  # as each was checked; it may have changed since
    if REPORT[mode] is ANY_USER and not v3.user and not v2.user:
        raise V3Error(USER_EMPTY)
    if V2_KEYS[mode] is V3_ROOT:
        v2 = V2Access(sees_all=v3.sees_all)
    if V3_CALLS[mode] is V2_ROOT:
        v3 = V3Access(sees_all=v2.sees_all)
    return Viewer(v3, v2, certificate_name_of(credentials.v3))


async def _find_v3_access(caller: Caller, v3: V3Users) -> V3Access:
    """Raises: V3Error if the token is invalid or outdated."""
    token = token_of(caller)
    with suppress(EtcdError, TimeoutError):
        async with asyncio.timeout(LOGIN_WAIT_S):
            await v3.wait_for_login(token)
    users = v3.users
    if not users.is_enabled:
        return V3Access()
    if token:
        bearer = v3.tokens.find(token)
        if bearer is None:
            raise V3Error(INVALID_TOKEN)
        user, auth_revision = bearer
    else:
        user = certificate_name_of(caller)
        auth_revision = 0
        if user not in users.by_name:
            return V3Access(has_auth=True, sees_all=False, hidden_users=users.by_name)
    permissions = users.permissions_of(user, auth_revision)
    hidden_users = () if permissions.is_root else users.by_name
    return V3Access(
        has_auth=True,
        user=user,
        sees_all=permissions.is_root,
        readable=permissions.readable,
        hidden_users=hidden_users,
    )


async def _find_v2_access(caller: Caller, authorizer: Authorizer) -> V2Access:
    """Raises: EtcdError if too many password checks are waiting."""
    if not authorizer.store.peek_enabled():
        return V2Access()
    user = await authorizer.find_user(caller)
    name = "" if user is None else user.name
    is_root = user is not None and user.is_root
    roles = tuple(filter(None, map(authorizer.store.find_permissions, role_names_of(user, caller))))
    hidden_users = () if is_root else authorizer.store.peek_user_names()
    return V2Access(
        has_auth=True,
        user=name.encode("utf-8", "surrogateescape"),
        sees_all=is_root,
        roles=roles,
        hidden_users=hidden_users,
    )
