"""Tokens that stand for a login in the log: sixteen letters, and the index of its entry.

Every member hears of each login and remembers the digest of its token.  A token ends when it was
not used here for a while, when its user's password is changed, and with the process: what a restart
reads again from its log is not told anew.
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


class Bearer(NamedTuple):
    """Who asks.  `auth_revision` is that of a signed token, 0 for all others."""

    user: bytes
    auth_revision: int


ANONYMOUS: Final = Bearer(b"", 0)


class _Known(NamedTuple):
    """A login, and until when it counts if it is not used."""

    login: Login
    end_s: float


def digest_of(letters: bytes) -> bytes:
    """Return what the log says of a token: nobody can tell it from that."""
    return blake2b(letters, digest_size=32).digest()


def index_of(token: bytes) -> int:
    """Return which entry a token names, 0 if it names none."""
    digits = token.partition(b".")[2]
    return int(digits) if digits.isdigit() and len(digits) <= _DIGITS_MAX else 0


class SimpleTokens:
    """The tokens of one member."""

    def __init__(
        self,
        keys: KVStateMachine,
        ttl_s: float,
        now_s: Callable[[], float],
        since: int,
        since_term: int = 0,
    ) -> None:
        """`since` and `since_term` identify the last log entry at the start of this process."""
        self._keys = keys
        self._ttl_s = ttl_s
        self._now_s = now_s
        self._since = since
        self._since_term = since_term
        self._known: dict[bytes, _Known] = {}  # by digest; those come first that end first
        keys.on_logins = self._hear

    def generate(self) -> str:
        """Return the letters of a new token."""
        return "".join(secrets.choice(ascii_letters) for _ in range(_LETTERS))

    def find(self, token: bytes) -> Bearer | None:
        """Return whose token it is, and let it last longer; None for one that does not count."""
        self._forget_old()
        digest = digest_of(token.partition(b".")[0])
        known = self._known.get(digest)
        if known is None or known.login.index != index_of(token):
            return None
        login = known.login
        del self._known[digest]  # and behind those that were used before
        if not self._keys.store.users.is_login_valid(login.user, login.index):
            return None
        self._known[digest] = _Known(login, self._now_s() + self._ttl_s)
        return Bearer(login.user, 0)

    def _hear(self, logins: Collection[Login]) -> None:
        """Remember new logins."""
        self._forget_old()
        end_s = self._now_s() + self._ttl_s
        for login in logins:
            # A later leader may replace the uncommitted tail of the log, and so reuse its indexes.
            if login.index > self._since or login.term > self._since_term:
                self._known[login.digest] = _Known(login, end_s)

    def _forget_old(self) -> None:
        now_s, old = self._now_s(), []
        for digest, known in self._known.items():
            if known.end_s > now_s:
                break
            old.append(digest)
        for digest in old:
            del self._known[digest]
