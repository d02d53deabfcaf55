"""Checks callers against the users and roles of the v2 API.

Authentication comes first, and wrong credentials are never treated as missing ones. A request
without credentials has the guest role in the keys API and no permissions elsewhere.

A successful password check is cached for the current version of the user. Any change to that user,
made on any member, creates a new version. Whether auth is enabled, which users exist and what their
roles allow is never cached: each request reads it from the replicated state.
Source: spec/v2/auth.md sections 4 to 6.
"""

import binascii
import logging
import re
from collections import OrderedDict
from collections.abc import Awaitable, Callable
from functools import partial
from typing import NamedTuple

from etcdpy.base.error_texts import INSUFFICIENT_CREDENTIALS, UNAUTHORIZED
from etcdpy.base.errors import EtcdError
from etcdpy.http.messages.wire import Caller
from etcdpy.http.usage.origin import Origin
from etcdpy.server.access.v2.rules import FULL_GRANT, GUEST, KeyGrant, User, grant_of
from etcdpy.server.access.v2.store import AuthStore, StoredUser
from etcdpy.server.credentials.passwords import Passwords, new_keyed_hasher

#: Maximum number of cached Authorization headers. Each takes about 300 bytes.
CACHED_CREDENTIALS_MAX = 10_000

_SCHEME = b"basic "
_BASE64 = re.compile(rb"(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?")

_log = logging.getLogger("etcdpy.etcdserver.api.v2http")


class Credentials(NamedTuple):
    """The name and password from a Basic Authorization header. The user may not exist."""

    name: str
    password: bytes


def read_basic(header: bytes) -> Credentials | None:
    """Parse an Authorization header, or return None if it is not valid Basic authentication."""
    code = header[len(_SCHEME) :]
    if header[: len(_SCHEME)].lower() != _SCHEME or not _BASE64.fullmatch(code):
        return None
    name, colon, password = binascii.a2b_base64(code).partition(b":")
    if not colon:
        return None
    return Credentials(name.decode("utf-8", "surrogateescape"), password)


class CredentialCache:
    """An LRU cache that maps verified Authorization headers to the version of their user.

    It stores no passwords, only a digest of each header under a key private to this process.
    """

    def __init__(self) -> None:
        self._digest = new_keyed_hasher()
        self._users: OrderedDict[bytes, StoredUser] = OrderedDict()  # most recently used last
        # The caller updates these counters.
        self.hits_count = 0
        self.misses_count = 0

    def __len__(self) -> int:
        return len(self._users)

    def find(self, header: bytes) -> StoredUser | None:
        """Return the user version that this header was verified for, or None."""
        digest = self._digest(header)
        stored_user = self._users.get(digest)
        if stored_user is not None:
            self._users.move_to_end(digest)
        return stored_user

    def peek(self, header: bytes) -> StoredUser | None:
        """Like `find`, but without changing the order of eviction."""
        return self._users.get(self._digest(header))

    def add(self, header: bytes, user: StoredUser) -> None:
        """Cache a verified header, evicting the least recently used one if the cache is full."""
        self._users[self._digest(header)] = user
        if len(self._users) > CACHED_CREDENTIALS_MAX:
            self._users.popitem(last=False)

    def drop(self, header: bytes) -> None:
        """Remove a header from the cache."""
        self._users.pop(self._digest(header), None)


class UnverifiedCredentials(NamedTuple):
    """Credentials that have not been verified yet, and the user they name, if that user exists."""

    credentials: Credentials
    user: StoredUser | None


#: Verifies a password and then authorizes the request. Raises: as `Authorizer.check_key`.
PendingCheck = Callable[[], Awaitable[KeyGrant]]


class Authorizer:
    """Authorizes callers against the replicated users and roles."""

    def __init__(self, store: AuthStore) -> None:
        self.passwords = Passwords()
        self.credential_cache = CredentialCache()
        self.store = store
        #: Receives what `report_if_wrong` finds; set before serving, if there is an audit log.
        self.on_wrong_password: Callable[[Origin, bytes], None] | None = None

    async def check_key(
        self, caller: Caller, key: bytes, *, is_write: bool, is_recursive: bool
    ) -> KeyGrant:
        """Check that the caller may access `key`, the path as requested. Auth must be enabled.

        A watch counts as a read. The request must stay within the grant that is returned.
        Raises: EtcdError UNAUTHORIZED if access is denied, RAFT_INTERNAL if too many password
            checks are waiting.
        """
        outcome = self.authorize_key(caller, key, is_write, is_recursive)
        if isinstance(outcome, KeyGrant):
            return outcome
        return await outcome()

    def authorize_key(
        self, caller: Caller, key: bytes, is_write: bool, is_recursive: bool
    ) -> KeyGrant | PendingCheck:
        """Like `check_key`, but without waiting.

        If the password still has to be verified, return a coroutine function that verifies it and
        then authorizes the request. Otherwise return the grant.
        Raises: EtcdError UNAUTHORIZED.
        """
        identity = self._identify(caller)
        if isinstance(identity, UnverifiedCredentials):
            return partial(
                self._verify_and_authorize, identity, caller, key, is_write, is_recursive
            )
        return self._authorize(identity, caller, key, is_write=is_write, is_recursive=is_recursive)

    async def _verify_and_authorize(
        self,
        claim: UnverifiedCredentials,
        caller: Caller,
        key: bytes,
        is_write: bool,
        is_recursive: bool,
    ) -> KeyGrant:
        user = await self._check(claim, caller)
        return self._authorize(user, caller, key, is_write=is_write, is_recursive=is_recursive)

    def _authorize(
        self, user: User | None, caller: Caller, key: bytes, *, is_write: bool, is_recursive: bool
    ) -> KeyGrant:
        """Raise EtcdError UNAUTHORIZED unless the user, or the guest role, may access the key."""
        if user is None and caller.authorization:
            raise EtcdError(UNAUTHORIZED, INSUFFICIENT_CREDENTIALS)
        roles = role_names_of(user, caller)
        for role in roles:
            permissions = self.store.find_permissions(role)
            if permissions is None:
                continue
            if permissions.allow(key, is_write=is_write, is_recursive=is_recursive):
                grant = grant_of((permissions,), key, is_write=is_write)
                if grant is FULL_GRANT:
                    return grant
                return grant_of(self.store.peek_permissions(roles), key, is_write=is_write)
        what = "unauthenticated user on resource" if user is None else f"user {user.name} on key"
        _log.warning("auth: invalid access for %s %s.", what, _shown(key))
        if user is None:  # a guest has to log in, as etcd's text says
            raise EtcdError(UNAUTHORIZED, INSUFFICIENT_CREDENTIALS)
        raise lack_of_permission(is_write=is_write, is_recursive=is_recursive)

    async def is_root(self, caller: Caller, path: bytes) -> bool:
        """Return whether a caller has the root role of the v2 API. `path` is used only for logging.

        Raises: EtcdError RAFT_INTERNAL if too many password checks are waiting.
        """
        user = await self.find_user(caller)
        if user is not None and not user.is_root:
            message = "auth: user %s does not have the root role for resource %s."
            _log.warning(message, user.name, _shown(path))
        elif user is None and not caller.authorization and not caller.certificate_names:
            _log.warning("auth: malformed basic auth encoding")
        return user is not None and user.is_root

    async def find_user(self, caller: Caller) -> User | None:
        """Return the caller's user, or None if its credentials are missing or wrong.

        Raises: EtcdError RAFT_INTERNAL if too many password checks are waiting.
        """
        identity = self._identify(caller)
        if isinstance(identity, UnverifiedCredentials):
            return await self._check(identity, caller)
        return identity

    def is_guest(self, caller: Caller) -> bool:
        """Return whether a caller has neither credentials nor a certificate that names a user."""
        return not caller.authorization and self._find_certified(caller.certificate_names) is None

    def peek_user(self, header: bytes) -> bytes | None:
        """Return the user that an Authorization header was verified for, without side effects.

        Return b"" if authentication is disabled, and None if the header has not been verified.
        """
        if not self.store.peek_enabled():
            return b""
        known = self.credential_cache.peek(header)
        if known is None or not self.store.is_current(known):
            return None
        return known.name.encode("utf-8", "surrogateescape")

    def peek_name(self, caller: Caller) -> str:
        """Return the user of a verified header, or else the name in a certificate, or ""."""
        if caller.authorization:
            name = self.peek_user(caller.authorization) or b""
            return name.decode("utf-8", "surrogateescape")
        return caller.certificate_names[0] if caller.certificate_names else ""

    def report_if_wrong(self, origin: Origin, header: bytes) -> None:
        """Report an Authorization header that has just failed its check.

        This is for requests that are served in part without v2 credentials, so that no rejection
        would show that somebody is guessing passwords.
        """
        if header and self.on_wrong_password is not None and self.peek_user(header) is None:
            self.on_wrong_password(origin, header)

    def _identify(self, caller: Caller) -> User | UnverifiedCredentials | None:
        """Return the caller's user, or None if the caller is not authenticated.

        Returns `UnverifiedCredentials` instead if the password still has to be checked.
        """
        header = caller.authorization
        if not header:
            return self._find_certified(caller.certificate_names)
        known = self.credential_cache.find(header)
        stored_user = None
        if known is not None:
            stored_user = self.store.find_current_version(known)
            if stored_user is known:
                self.credential_cache.hits_count += 1
                return known.user
            self.credential_cache.drop(header)
        credentials = read_basic(header)
        if credentials is None:
            _log.warning("auth: malformed basic auth encoding")
            return None
        if known is None:
            stored_user = self.store.find_user(credentials.name)
        return UnverifiedCredentials(credentials, stored_user)

    async def _check(self, claim: UnverifiedCredentials, caller: Caller) -> User | None:
        """Return the claimed user if the password is correct, or else None."""
        credentials, stored_user = claim
        self.credential_cache.misses_count += 1
        hashed = "" if stored_user is None else stored_user.user.password
        name = credentials.name.encode("utf-8", "surrogateescape")
        is_valid = await self.passwords.check(hashed, credentials.password, name, caller.requester)
        if stored_user is None:
            return None
        if not is_valid:
            _log.warning("auth: incorrect password for user: %s", credentials.name)
            return None
        self.credential_cache.add(caller.authorization, stored_user)
        return stored_user.user

    def _find_certified(self, names: tuple[str, ...]) -> User | None:
        """Return the user that the caller's certificate names, if there is one."""
        stored_user = self.store.find_user(names[0]) if names else None
        if stored_user is None:
            return None
        _log.debug("auth: authenticated user %s by cert common name.", stored_user.name)
        return stored_user.user


def lack_of_permission(*, is_write: bool, is_recursive: bool) -> EtcdError:
    """Return the error for a caller whose roles are at fault, and not its password."""
    verb = b"write" if is_write else b"read"
    what = b"the keys below this path" if is_recursive else b"this key"
    cause = b"%b: you have no role that may %b %b" % (INSUFFICIENT_CREDENTIALS, verb, what)
    return EtcdError(UNAUTHORIZED, cause)


def role_names_of(user: User | None, caller: Caller) -> tuple[str, ...]:
    """Return the roles of a caller, given its user. Wrong credentials do not get the guest role."""
    if user is not None:
        return user.roles or ()
    return () if caller.authorization else (GUEST,)


def _shown(path: bytes) -> str:
    return path.decode("utf-8", "replace")
