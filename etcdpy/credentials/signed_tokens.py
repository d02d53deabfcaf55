"""Tokens that say themselves whose they are: JSON Web Tokens, signed with a key from a file.

They count on every member that has the key, until their time is up or users, roles or rights have
changed.
Source: spec/v3/auth.md section 3.
"""

import json
import time
from importlib import import_module
from typing import TYPE_CHECKING, Any, Final

from etcdpy.credentials.simple_tokens import Bearer
from etcdpy.settings.flags.tokens import TOKEN_TTL_S

if TYPE_CHECKING:
    from etcdpy.credentials.jws import Signer

_REVISION_MAX: Final = 1 << 63


class VerifyOnlyError(Exception):
    """There is no private key."""


class SignedTokens:
    """Signs and reads tokens; `algorithm` is one of JWT's, such as RS256."""

    def __init__(
        self,
        algorithm: str,
        private_key: bytes,
        public_key: bytes,
        ttl_s: float | None,
    ) -> None:
        """`ttl_s` is how long a token counts.  Raises: ConfigError for keys that are none."""
        jws = import_module("etcdpy.credentials.jws")  # only now: it is slow to load
        self._signer: Signer = jws.Signer(algorithm, private_key, public_key)
        self._ttl_s = TOKEN_TTL_S if ttl_s is None else ttl_s

    def sign(self, user: bytes, auth_revision: int) -> str:
        """Return a token of a user.  Raises: VerifyOnlyError."""
        if not self._signer.can_sign:
            raise VerifyOnlyError
        claims = {
            "exp": int(time.time() + self._ttl_s),
            "revision": auth_revision,
            "username": user.decode(),
        }
        return self._signer.sign(json.dumps(claims, separators=(",", ":")).encode())

    def find(self, token: bytes) -> Bearer | None:
        """Return whose token it is; None for one that does not count."""
        payload = self._signer.find_payload(token)
        if payload is None:
            return None
        try:
            claims = json.loads(payload)
        except ValueError:
            return None
        if not isinstance(claims, dict) or not _is_current(claims, time.time()):
            return None
        user, revision = claims.get("username"), claims.get("revision")
        if not isinstance(user, str) or not isinstance(revision, int | float):
            return None
        if not 0 < revision < _REVISION_MAX:  # which is nobody's
            return None
        return Bearer(user.encode(), int(revision))


def _is_current(claims: dict[str, Any], now_s: float) -> bool:
    """Return whether a token is valid now; each of its three times is optional (RFC 7519)."""
    expires_s = claims.get("exp", now_s + 1)
    starts_s = claims.get("nbf", 0), claims.get("iat", 0)
    if not all(isinstance(one, int | float) for one in (expires_s, *starts_s)):
        return False
    return bool(all(one < int(now_s) + 1 for one in starts_s) and now_s < expires_s)
