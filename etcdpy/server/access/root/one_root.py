"""With `--root-password-file`, both APIs have one root: a new password counts in both.

Passwords that differ already are left alone until the next change, because either may be in use.
"""

import re
from typing import Final

from etcdpy.base.error_texts import COMPARE_FAILED, RAFT_INTERNAL, UNAUTHORIZED
from etcdpy.base.errors import EtcdError
from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.exchange import Exchange
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.methods import RpcError
from etcdpy.mvcc.auth.users import ROOT
from etcdpy.pb.errors import V2_ROOT_NEEDED, V3Error
from etcdpy.server.access.policy import V2_ADMINISTRATION, V2_ROOT, V3_CALLS
from etcdpy.server.access.root.accounts import RootAccounts
from etcdpy.server.access.v2.rules import AuthError
from etcdpy.server.credentials.passwords import Passwords

_BCRYPT_HASH: Final = re.compile(r"\$2[abxy]\$(0[4-9]|[12][0-9]|3[01])\$[./A-Za-z0-9]{53}")
_NO_PASSWORD: Final = (
    "etcdserver: root needs a password, or a bcrypt hash in hashedPassword; nobody could log in to"
    " either API otherwise"
)
_OVERTAKEN: Final = "another request changed root at the same time; set the password again"


class OneRoot:
    """Gives the other API the password that root gets in one of them."""

    def __init__(self, accounts: RootAccounts, v3_passwords: Passwords) -> None:
        self._accounts = accounts
        self._access = accounts.access
        self._v3_passwords = v3_passwords

    async def hash(self, password: str) -> str:
        """Hash root's password as v3 would, so that setting it again ends none of v3's watches.

        v2's watches survive another hash, because they still have the password to check.
        Raises: EtcdError.
        """
        current = self._accounts.v3_hash or self._accounts.v2_hash
        return await self._v3_passwords.hash(password, current)

    async def set_v2_password(self, hashed: str, call: Call) -> None:
        """Make v2's half of a change. v3 must have authorized `call` just now, after a read index.

        Raises: EtcdError, RpcError.
        """
        if not _BCRYPT_HASH.fullmatch(hashed):
            raise RpcError(Code.INVALID_ARGUMENT, _NO_PASSWORD)
        access = self._access
        # Without authentication, v3 has authorized everybody.
        if V3_CALLS[access.policy.mode()] is V2_ROOT and not await access.is_v2_root(call):
            raise V3Error(V2_ROOT_NEEDED)
        root = self._accounts.find_v2_root()
        if root is None:
            return
        try:
            await self._accounts.set_v2_hash(hashed, root)
        except EtcdError as error:
            if error.code == COMPARE_FAILED:
                raise RpcError(Code.ABORTED, f"etcdserver: {_OVERTAKEN}") from None
            raise

    async def set_v3_password(self, hashed: str, exchange: Exchange) -> None:
        """Make v3's half of a change, after a read index. Raises: AuthError, EtcdError."""
        # The first check came before the body, which the caller may have held back for long.
        rule = V2_ADMINISTRATION[self._access.policy.counted_mode()]
        try:
            await self._access.check_root(rule, exchange.caller, exchange.path)
        except EtcdError as error:
            if error.code == UNAUTHORIZED:
                raise AuthError(401, "Insufficient credentials") from None
            raise
        if not self._can_v3_have_password():
            return
        try:
            await self._accounts.set_v3_hash(hashed, exchange)
        except V3Error as error:  # v2 would misread its gRPC code
            raise EtcdError(RAFT_INTERNAL, error.cause) from None

    def find_conflict(self) -> str:
        """Return why a change that has made both halves has failed, or "" if it has not."""
        accounts = self._accounts
        if accounts.find_v2_root() is None or not self._can_v3_have_password():
            return ""
        return "" if accounts.v2_hash == accounts.v3_hash else _OVERTAKEN

    def _can_v3_have_password(self) -> bool:
        root = self._access.v3.users.by_name.get(ROOT)
        return root is not None and not root.has_no_password
