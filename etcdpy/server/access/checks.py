"""`Access`: applies the rules of `policy` to the caller of an HTTP request or a gRPC call.

The checks run before a command is proposed, so they never change how a log entry is applied.
`V3_ROLES` is the exception: v3's services and its state machine check that (`mvcc.auth`).
"""

import logging
from typing import Final

from etcdpy.base.error_texts import INSUFFICIENT_CREDENTIALS, UNAUTHORIZED
from etcdpy.base.errors import EtcdError
from etcdpy.base.manual import MANUAL
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.requester import CallRequester
from etcdpy.http.messages.wire import Caller
from etcdpy.pb.snapshot_v2 import V2_AUTHORIZATION
from etcdpy.server.access.policy import (
    ANY_ROOT,
    ANYONE,
    V2_KEYS,
    V2_ROLES,
    V2_ROOT,
    V2_SNAPSHOT,
    V2_SNAPSHOT_ONE_ROOT,
    V3_ROOT,
    Mode,
    Policy,
    Rule,
)
from etcdpy.server.access.v2.authorizer import Authorizer, read_basic, role_names_of
from etcdpy.server.access.v2.rules import FULL_GRANT, ROOT_ROLE, KeyGrant, Role
from etcdpy.server.access.v3_users import V3Users

_log = logging.getLogger("etcdpy.etcdserver.api.v2http")

_NOT_V3_ROOT: Final = INSUFFICIENT_CREDENTIALS + (
    b": v3 authentication is enabled, so this request needs the root user of the v3 API"
)
_NOT_V3_ROOT_FOR_KEYS: Final = _NOT_V3_ROOT + (
    b"; to admit other users, give v2 its own with 'ETCDCTL_API=2 etcdctl --username root user add"
    b" root', and then 'auth enable' and 'user add NAME'; see %b/guides/secure.md" % MANUAL.encode()
)


class Access:
    """The policy and the users of both APIs. A member has one, which all its listeners share.

    Each coroutine raises EtcdError RAFT_INTERNAL if too many password checks are waiting.
    """

    def __init__(self, policy: Policy, v3: V3Users, *, has_one_root: bool) -> None:
        """`has_one_root` says that a new password of root counts in both APIs."""
        self.policy = policy
        self.v2 = Authorizer(policy.v2_store)
        self.v3 = v3
        self._v2_snapshot = V2_SNAPSHOT_ONE_ROOT if has_one_root else V2_SNAPSHOT

    # HTTP requests

    async def check_v2_key(
        self, mode: Mode, caller: Caller, key: bytes, *, is_write: bool, is_recursive: bool
    ) -> KeyGrant:
        """Return how far the caller may access a v2 key. Raises: EtcdError UNAUTHORIZED."""
        rule = V2_KEYS[mode]
        if rule is V2_ROLES:
            return await self.v2.check_key(
                caller, key, is_write=is_write, is_recursive=is_recursive
            )
        return FULL_GRANT if rule is ANYONE else await self.grant_to_v3_root(caller)

    async def find_v2_roles(self, caller: Caller) -> list[Role]:
        """Return the roles that a caller has for v2's keys. Wrong credentials of v2 have none.

        Raises: EtcdError UNAUTHORIZED as `grant_to_v3_root`, if that is the rule.
        """
        rule = V2_KEYS[self.policy.mode()]
        if rule is V3_ROOT:
            await self.grant_to_v3_root(caller)
        if rule is not V2_ROLES:
            return [ROOT_ROLE]
        names = role_names_of(await self.v2.find_user(caller), caller)
        return [role for name in names if (role := self.v2.store.find_role(name))]

    async def grant_to_v3_root(self, caller: Caller) -> KeyGrant:
        """Grant all v2 keys to a root user of v3. Raises: EtcdError UNAUTHORIZED for others."""
        if not await self.v3.is_root_caller(caller):
            raise EtcdError(UNAUTHORIZED, _NOT_V3_ROOT_FOR_KEYS)
        return FULL_GRANT

    async def check_root(self, rule: Rule, caller: Caller, path: bytes) -> None:
        """Raise EtcdError UNAUTHORIZED unless the caller is a root user whom `rule` accepts.

        `path` is used only for logging.
        """
        if rule is ANYONE:
            return
        if rule is not V2_ROOT and await self.v3.is_root_caller(caller):
            return
        if rule is V3_ROOT:
            shown = path.decode("utf-8", "replace")
            _log.warning("auth: rejected a request for %s without v3's root role.", shown)
            raise EtcdError(UNAUTHORIZED, _NOT_V3_ROOT)
        if not await self.v2.is_root(caller, path):
            raise EtcdError(UNAUTHORIZED, INSUFFICIENT_CREDENTIALS)

    # gRPC calls

    async def is_v2_root(self, call: Call) -> bool:
        """Return whether a call comes from a root user of v2."""
        caller = v2_caller(call)
        has_credentials = bool(caller.authorization or caller.certificate_names)
        return has_credentials and await self.v2.is_root(caller, call.head.path)

    def guards_v2_snapshot(self) -> bool:
        """Return whether the v2 part of a snapshot needs `may_save_v2`."""
        return self._v2_snapshot[self.policy.mode()] is not ANYONE

    async def may_save_v2(self, call: Call) -> bool:
        """Return whether a caller gets the v2 part of a snapshot, if that is guarded."""
        accepts_v3_root = self._v2_snapshot[self.policy.mode()] is ANY_ROOT
        if accepts_v3_root and await self.v3.is_root_caller(v3_caller(call)):
            return True
        caller = v2_caller(call)
        if caller.authorization and await self.v2.is_root(caller, call.head.path):
            return True
        self.v2.report_if_wrong(call.sender.origin, caller.authorization)
        # etcdctl also offers its v3 password, which must not hide a client certificate.
        names = caller.certificate_names
        return bool(names) and await self.v2.is_root(Caller(b"", names), call.head.path)


def v2_caller(call: Call) -> Caller:
    """Return the v2 credentials of a gRPC call."""
    header = dict(call.head.metadata).get(V2_AUTHORIZATION) or call.head.token or b""
    # A token of the v3 API must not hide a client certificate.
    return Caller(
        header if read_basic(header) else b"", call.certificate_names, CallRequester(call)
    )


def v3_caller(call: Call) -> Caller:
    """Return the v3 credentials of a gRPC call."""
    return Caller(call.head.token or b"", call.certificate_names, CallRequester(call))
