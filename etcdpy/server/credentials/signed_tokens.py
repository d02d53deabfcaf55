"""JSON Web Tokens (JWT) for v3 authentication, signed with a key from a file.

A token is valid on every member that has the key, until it expires or any user, role or permission
changes.

Source: spec/v3/auth.md section 3.
"""

import json
import time
from typing import Any, Final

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
    ) -> None:
        """`ttl_s` is the lifetime of a token. Raises: ConfigError if a key is invalid."""
        from etcdpy.server.credentials.jws import Signer  # noqa: PLC0415 - slow to load

        self._signer = Signer(algorithm, private_key, public_key)
        self._ttl_s = TOKEN_TTL_S if ttl_s is None else ttl_s

    def sign(self, user: bytes, auth_revision: int) -> str:
        """Return a new token for `user`. Raises: VerifyOnlyError."""
        if not self._signer.can_sign:
            raise VerifyOnlyError
        claims = {
            "exp": int(time.time() + self._ttl_s),
            "revision": auth_revision,
            "username": user.decode(),
        }
        return self._signer.sign(json.dumps(claims, separators=(",", ":")).encode())

    def find(self, token: bytes) -> TokenIdentity | None:
        """Return the user that a token identifies, or None if it is invalid or has expired."""
        payload = self._signer.find_payload(token)
        if payload is None:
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
        return TokenIdentity(user.encode(), int(revision))

    def peek(self, token: bytes) -> bytes:
        """Return the user of a valid token, else b""."""
        bearer = self.find(token)
        return b"" if bearer is None else bearer.user


def _is_current(claims: dict[str, Any], now_s: float) -> bool:
    """Return whether a token is valid now. Its three time claims are optional (RFC 7519)."""
    expires_s = claims.get("exp", now_s + 1)
    starts_s = claims.get("nbf", 0), claims.get("iat", 0)
    if not all(isinstance(time_s, int | float) for time_s in (expires_s, *starts_s)):
        return False
    has_started = all(start_s < int(now_s) + 1 for start_s in starts_s)
    return bool(has_started and now_s < expires_s)
