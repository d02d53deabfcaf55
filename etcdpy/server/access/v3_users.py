"""Identifies a user of the v3 API by a password, a token or a client certificate.

As in v3's own services, a header overrides a certificate.
"""

import asyncio
from collections.abc import Awaitable, Callable

from etcdpy.consensus.interfaces import RaftStatus
from etcdpy.http.messages.wire import Caller, Requester
from etcdpy.mvcc.auth.users import ROOT, Users
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.server.access.v2.authorizer import read_basic
from etcdpy.server.credentials.password_service import PasswordChecks
from etcdpy.server.credentials.passwords import new_keyed_hasher
from etcdpy.server.credentials.simple_tokens import index_of
from etcdpy.server.credentials.tokens import Tokens


class V3Users:
    """The v3 users as this member knows them, with their tokens and password checks."""

    def __init__(
        self,
        kv_machine: KVStateMachine,
        tokens: Tokens,
        secrets: PasswordChecks,
        raft: RaftStatus,
        linearized: Callable[[], Awaitable[int]],
    ) -> None:
        """`linearized` waits until this member has applied every acknowledged write."""
        self.tokens = tokens
        self.secrets = secrets
        self._linearized = linearized
        self._kv_machine = kv_machine
        self._raft = raft
        self._digest = new_keyed_hasher()
        # A v2 client sends its password with each request, and bcrypt is slow. By root user, this
        # is a digest of its last correct password and the hash that it matched.
        self._verified: dict[bytes, bytes] = {}

    @property
    def users(self) -> Users:
        """The users and roles. Do not cache them, because a snapshot can replace the store."""
        return self._kv_machine.store.users

    def is_root(self, name: bytes) -> bool:
        """Return whether a user of this name exists and has the root role."""
        user = self.users.by_name.get(name)
        return user is not None and ROOT in user.roles

    def find_hash(self, name: bytes) -> bytes:
        """Return a user's password hash, or b"" if there is no such user or it has no password."""
        user = self.users.by_name.get(name)
        return b"" if user is None else user.hashed

    async def is_root_caller(self, caller: Caller) -> bool:
        """Return whether a caller has the root role.

        Raises: EtcdError if too many password checks are waiting, or as `wait_for_login`.
        """
        if not caller.authorization:
            return self.is_root(certificate_name_of(caller))
        credentials = read_basic(caller.authorization)
        if credentials is not None:
            name = credentials.name.encode("utf-8", "surrogateescape")
            return await self._is_root_password(name, credentials.password, caller.requester)
        token = token_of(caller)
        await self.wait_for_login(token)
        bearer = self.tokens.find(token)
        return bearer is not None and self.is_root(bearer.user)

    def peek_name(self, caller: Caller) -> bytes:
        """Return the user that a caller names, or b"". A password is not checked."""
        if not caller.authorization:
            return certificate_name_of(caller)
        credentials = read_basic(caller.authorization)
        if credentials is not None:
            return credentials.name.encode("utf-8", "surrogateescape")
        return self.tokens.peek(token_of(caller))

    def has_verified_password(self, caller: Caller) -> bool:
        """Return whether `is_root_caller` has accepted a caller's present password."""
        credentials = read_basic(caller.authorization)
        if credentials is None:
            return False
        name = self.peek_name(caller)
        return self._verified.get(name) == self._digest_of(name, credentials.password)

    async def wait_for_login(self, token: bytes) -> None:
        """Wait until this member has applied the login that issued a token.

        Raises: EtcdError if the login may be newer than this member's state and there is no quorum.
        """
        if index_of(token) > self._raft.applied:
            await self._linearized()

    async def _is_root_password(
        self, name: bytes, password: bytes, requester: Requester | None
    ) -> bool:
        hashed = self.find_hash(name)
        digest = self._digest_of(name, password)
        if self._verified.get(name) == digest and self.is_root(name):
            return True
        text = password.decode("utf-8", "surrogateescape")
        matches: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
        # Check unknown users too, so that the response time does not reveal which users exist.
        self.secrets.check(hashed, text, matches, name, requester)
        # Shielded because the check sets its result even if the client has left.
        is_valid = await asyncio.shield(matches)
        if not (is_valid and hashed == self.find_hash(name) and self.is_root(name)):
            return False
        self._remember(name, digest)
        return True

    def _digest_of(self, name: bytes, password: bytes) -> bytes:
        return self._digest(b"%b:%b" % (self._digest(self.find_hash(name)), password))

    def _remember(self, name: bytes, digest: bytes) -> None:
        """Cache a correct password, and forget those of former root users."""
        self._verified = {
            known: known_digest
            for known, known_digest in self._verified.items()
            if self.is_root(known)
        }
        self._verified[name] = digest


def token_of(caller: Caller) -> bytes:
    """Return a caller's token, or b"" if it has no header."""
    return caller.authorization.removeprefix(b"Bearer ")


def certificate_name_of(caller: Caller) -> bytes:
    """Return the common name of a caller's certificate, or b"" if there is none."""
    return caller.certificate_names[0].encode() if caller.certificate_names else b""
