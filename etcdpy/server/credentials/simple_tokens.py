"""Simple tokens for v3 authentication: 16 random letters and the log index of the login.

Every member applies each login and stores the digest of its token. A token expires on a member when
it has not been used there for the TTL, at a logout, when the user's password changes, and when the
process exits: logins that are replayed from the log at a restart are ignored.

Source: spec/v3/auth.md section 3.
"""

import secrets
from collections.abc import Callable, Collection
from hashlib import blake2b
from string import ascii_letters
from typing import Final, NamedTuple

from etcdpy.mvcc.auth.users import Login
from etcdpy.mvcc.machine import KVStateMachine

_LETTERS: Final = 16
_DIGITS_MAX: Final = 20


class TokenIdentity(NamedTuple):
    """The user that a token identifies. `auth_revision` is 0 unless the token is a JWT."""

    user: bytes
    auth_revision: int


ANONYMOUS: Final = TokenIdentity(b"", 0)


class _TokenEntry(NamedTuple):
    """A login, and the time at which its token expires unless it is used again."""

    login: Login
    end_s: float


def digest_of(letters: bytes) -> bytes:
    """Return the digest that is stored in the log, from which the token cannot be recovered."""
    return blake2b(letters, digest_size=32).digest()


def index_of(token: bytes) -> int:
    """Return the log index in a token, or 0 if it has none."""
    _, _, digits = token.partition(b".")
    return int(digits) if digits.isdigit() and len(digits) <= _DIGITS_MAX else 0


class SimpleTokens:
    """The simple tokens that are valid on one member."""

    def __init__(
        self,
        kv_machine: KVStateMachine,
        ttl_s: float,
        now_s: Callable[[], float],
        since: int,
        since_term: int = 0,
    ) -> None:
        """`since` and `since_term` identify the last log entry at the start of this process."""
        self._kv_machine = kv_machine
        self._ttl_s = ttl_s
        self._now_s = now_s
        self._since = since
        self._since_term = since_term
        self._known: dict[bytes, _TokenEntry] = {}  # by digest, in order of expiry
        kv_machine.on_logins = self._on_logins

    def generate(self) -> str:
        """Return the random letters for a new token."""
        return "".join(secrets.choice(ascii_letters) for _ in range(_LETTERS))

    def find(self, token: bytes) -> TokenIdentity | None:
        """Return the user that a token identifies and extend its life; None if it is invalid."""
        self._remove_expired()
        digest = digest_of(token.partition(b".")[0])
        known = self._known.get(digest)
        if known is None or known.login.index != index_of(token):
            return None
        login = known.login
        del self._known[digest]  # reinserted below, to keep the order of expiry
        if not self._kv_machine.store.users.is_login_valid(login.user, login.index):
            return None
        self._known[digest] = _TokenEntry(login, self._now_s() + self._ttl_s)
        return TokenIdentity(login.user, auth_revision=0)

    def peek(self, token: bytes) -> bytes:
        """Return the user of a valid token, else b"", without extending the token's life."""
        known = self._known.get(digest_of(token.partition(b".")[0]))
        if known is None or known.login.index != index_of(token) or known.end_s <= self._now_s():
            return b""
        login = known.login
        is_valid = self._kv_machine.store.users.is_login_valid(login.user, login.index)
        return login.user if is_valid else b""

    def id_of(self, token: bytes) -> bytes:
        """Return the name of a valid token in a logout, from which it cannot be recovered."""
        return digest_of(token.partition(b".")[0])

    def _on_logins(self, logins: Collection[Login]) -> None:
        """Store the tokens of newly applied logins, and remove those of logouts."""
        self._remove_expired()
        end_s = self._now_s() + self._ttl_s
        for login in logins:
            if login.ended_token:
                self._known.pop(login.ended_token, None)
                continue
            # Ignore logins that were in the log at startup. The term is compared too, because a
            # later leader may replace the uncommitted tail of the log and reuse its indexes.
            if login.index > self._since or login.term > self._since_term:
                self._known[login.digest] = _TokenEntry(login, end_s)

    def _remove_expired(self) -> None:
        now_s = self._now_s()
        expired = []
        for digest, known in self._known.items():
            if known.end_s > now_s:
                break
            expired.append(digest)
        for digest in expired:
            del self._known[digest]
