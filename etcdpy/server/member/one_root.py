"""With `--root-password-file`, both APIs have one root: a new password counts in both.

Each API stores its own hash, so a change takes two log entries. The API that receives the request
changes its own hash last. The caller's login therefore still works after a change that was cut
short, and the caller can repeat it. Success is reported only if both APIs then have the same hash.

Passwords that differ already are left alone until the next change, because either may be in use.
"""

import asyncio
import re
from typing import Any, Final

from etcdpy.base.error_texts import COMPARE_FAILED, RAFT_INTERNAL
from etcdpy.base.errors import EtcdError
from etcdpy.base.go.grpc_codes import Code
from etcdpy.base.loops import running_loop
from etcdpy.http.exchange import Exchange
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.methods import RpcError
from etcdpy.mvcc import command as v3_command
from etcdpy.mvcc.auth.requests import Action, UserRequest
from etcdpy.mvcc.auth.users import ROOT
from etcdpy.pb.errors import V2_ROOT_NEEDED, V3Error
from etcdpy.server.access.policy import V2_ROOT, V3_CALLS
from etcdpy.server.access.v2 import documents, rules
from etcdpy.server.access.v2.rules import AuthError
from etcdpy.server.access.v2.store import USERS
from etcdpy.server.v2.auth.admin import authorize_admin_route
from etcdpy.server.v2.member_backend import V2Backend
from etcdpy.server.v3.member_backend import V3Backend
from etcdpy.tree.command import Command, CommandKind

V2_ROOT_PATH: Final = USERS + b"/root"

_BCRYPT_HASH: Final = re.compile(r"\$2[abxy]\$(0[4-9]|[12][0-9]|3[01])\$[./A-Za-z0-9]{53}")
_NO_PASSWORD: Final = (
    "etcdserver: root needs a password, or a bcrypt hash in hashedPassword; nobody could log in to"
    " either API otherwise"
)
_OVERTAKEN: Final = "another request changed root at the same time; set the password again"


class OneRoot:
    """Gives the other API the password that root gets in one of them."""

    def __init__(self, v2: V2Backend, v3: V3Backend) -> None:
        self._v2 = v2
        self._v3 = v3

    async def set_v2_password(self, hashed: str, call: Call) -> None:
        """Make v2's half of a change. v3 must have authorized `call` just now, after a read index.

        Raises: EtcdError, RpcError.
        """
        if not _BCRYPT_HASH.fullmatch(hashed):
            raise RpcError(Code.INVALID_ARGUMENT, _NO_PASSWORD)
        access = self._v2.access
        # Without authentication, v3 has authorized everybody.
        if V3_CALLS[access.policy.mode()] is V2_ROOT and not await access.is_v2_root(call):
            raise V3Error(V2_ROOT_NEEDED)
        root = access.v2.store.find_user(rules.ROOT)
        if root is None:
            return
        value = documents.render_user(root.user._replace(password=hashed))
        # The comparison keeps this from undoing a concurrent change of root's roles.
        command = Command(
            CommandKind.COMPARE_AND_SWAP,
            self._v2.now_ns(),
            V2_ROOT_PATH,
            value,
            prev_index=root.modified_index,
        )
        try:
            await self._v2.propose(command)
        except EtcdError as error:
            if error.code == COMPARE_FAILED:
                raise RpcError(Code.ABORTED, f"etcdserver: {_OVERTAKEN}") from None
            raise

    async def set_v3_password(self, hashed: str, exchange: Exchange) -> None:
        """Make v3's half of a change, after a read index. Raises: AuthError, EtcdError."""
        # The first check came before the body, which the caller may have held back for long.
        rejection = await authorize_admin_route(self._v2.access, exchange.caller, exchange.path)
        if rejection is not None:
            raise AuthError(rejection.status, "Insufficient credentials")
        if self._find_v3_hash() is None:
            return
        request = UserRequest(Action.SET_PASSWORD, ROOT, secret=hashed.encode())
        command = v3_command.Command(v3_command.USERS, request)
        command.user = ROOT
        applied: asyncio.Future[Any] = running_loop().create_future()
        try:
            self._v3.propose(command, applied, exchange)
            await applied
        except V3Error as error:  # v2 would misread its gRPC code
            raise EtcdError(RAFT_INTERNAL, error.cause) from None

    def find_conflict(self) -> str:
        """Return why a change that has made both halves has failed, or "" if it has not."""
        v2_root = self._v2.access.v2.store.find_user(rules.ROOT)
        v3_hash = self._find_v3_hash()
        if v2_root is None or v3_hash is None or v2_root.user.password.encode() == v3_hash:
            return ""
        return _OVERTAKEN

    def _find_v3_hash(self) -> bytes | None:
        """Return the hash of v3's root, or None unless there is one who can have a password."""
        root = self._v3.kv_machine.store.users.by_name.get(ROOT)
        if root is None or root.has_no_password:
            return None
        return root.hashed
