"""JSON Web Tokens (JWT) for v3 authentication, signed with a key from a file.

A token is valid on every member that has the key, until it expires or any user, role or permission
changes. A member also rejects the tokens of the logouts that it has applied since its start.

As in etcd, only requests for keys notice such a change. A token therefore has the extra claim
`since`, which ends it for all requests when its user gets another password or is created again.

Source: spec/v3/auth.md section 3.
"""

import json
import math
import time
from collections.abc import Callable, Collection
from typing import Any, Final

from etcdpy.mvcc.auth.users import Login
from etcdpy.server.credentials.simple_tokens import TokenIdentity
from etcdpy.server.settings.flags.tokens import TOKEN_TTL_S

_REVISION_MAX: Final = 1 << 63


class VerifyOnlyError(Exception):
    """A token cannot be signed because only a public key is configured."""


class SignedTokens:
    """Signs and verifies tokens. `algorithm` is a JWT algorithm, such as RS256."""

    def __init__(
        self,
        algorithm: str,
        private_key: bytes,
        public_key: bytes,
        ttl_s: float | None,
        find_since: Callable[[bytes], int] = lambda _: 0,
    ) -> None:
        """`ttl_s` is the lifetime of a token. Raises: ConfigError if a key is invalid.

        `find_since` returns the index of the entry that set a user's password, or 0.
        """
        from etcdpy.server.credentials.jws import Signer  # noqa: PLC0415 - slow to load

        self._signer = Signer(algorithm, private_key, public_key)
        self._ttl_s = TOKEN_TTL_S if ttl_s is None else ttl_s
        self._find_since = find_since
        # The payloads of the tokens that a logout has ended, and when they expire anyway.
        self._ended: dict[bytes, float] = {}

    def sign(self, user: bytes, auth_revision: int) -> str:
        """Return a new token for `user`. Raises: VerifyOnlyError."""
        if not self._signer.can_sign:
            raise VerifyOnlyError
        expires_s = int(time.time() + self._ttl_s)
        since = self._find_since(user)
        # Two logins within a second have the same payload, and the first may have logged out.
        while (payload := _payload_of(user, auth_revision, since, expires_s)) in self._ended:
            expires_s += 1
        return self._signer.sign(payload)

    def find(self, token: bytes) -> TokenIdentity | None:
        """Return the user that a token identifies, or None if it is invalid or has expired."""
        payload = self._signer.find_payload(token)
        if payload is None or payload in self._ended:
            return None
        try:
            claims = json.loads(payload)
        except ValueError:
            return None
        if not isinstance(claims, dict) or not _is_current(claims, time.time()):
            return None
        user = claims.get("username")
        revision = claims.get("revision")
        if not isinstance(user, str) or not isinstance(revision, int | float):
            return None
        if not 0 < revision < _REVISION_MAX:  # not a valid auth revision
            return None
        # Other issuers omit the claim. A higher one is from a member that is ahead of this one.
        since = claims.get("since")
        is_outdated = isinstance(since, int) and since < self._find_since(user.encode())
        return None if is_outdated else TokenIdentity(user.encode(), int(revision))

    def peek(self, token: bytes) -> bytes:
        """Return the user of a valid token, else b""."""
        bearer = self.find(token)
        return b"" if bearer is None else bearer.user

    def id_of(self, token: bytes) -> bytes:
        """Return the name of a valid token in a logout: its payload, which is no secret.

        The whole token would not do, because one payload can have several valid signatures.
        """
        return self._signer.find_payload(token) or b""

    def on_logins(self, logins: Collection[Login]) -> None:
        """Remember the tokens of newly applied logouts until they expire."""
        for login in logins:
            if login.ended_token:
                self._ended[login.ended_token] = _expiry_of(login.ended_token)
        now_s = time.time()
        self._ended = {payload: end_s for payload, end_s in self._ended.items() if end_s > now_s}


def _payload_of(user: bytes, auth_revision: int, since: int, expires_s: int) -> bytes:
    claims = {
        "exp": expires_s,
        "revision": auth_revision,
        "since": since,
        "username": user.decode(),
    }
    return json.dumps(claims, separators=(",", ":")).encode()


def _expiry_of(token_id: bytes) -> float:
    """Return when a token expires, or 0 if it is a simple token of another member."""
    try:
        expires_s: float = json.loads(token_id).get("exp", math.inf)
    except ValueError:
        return 0.0
    return expires_s


def _is_current(claims: dict[str, Any], now_s: float) -> bool:
    """Return whether a token is valid now. Its three time claims are optional (RFC 7519)."""
    expires_s = claims.get("exp", now_s + 1)
    starts_s = claims.get("nbf", 0), claims.get("iat", 0)
    if not all(isinstance(time_s, int | float) for time_s in (expires_s, *starts_s)):
        return False
    has_started = all(start_s < int(now_s) + 1 for start_s in starts_s)
    return bool(has_started and now_s < expires_s)
