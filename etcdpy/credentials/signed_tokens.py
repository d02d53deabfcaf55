"""Tokens that say themselves whose they are: JSON Web Tokens, signed with a key from a file.

They count on every member that has the key, until their time is up or users, roles or rights have
changed.  PyJWT is needed only here: it comes with the extra `jwt`.
Source: spec/v3/auth.md section 3.
"""

import time
from collections.abc import Mapping
from importlib import import_module
from typing import Any, Final

from etcdpy.base.errors import ConfigError
from etcdpy.credentials.simple_tokens import Bearer
from etcdpy.settings.flags.tokens import TOKEN_TTL_S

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
        try:
            self._jwt: Any = import_module("jwt")
        except ImportError:
            raise ConfigError(
                "--auth-token=jwt needs PyJWT: install etcdpy with its extra `jwt`"
            ) from None
        self._algorithm = algorithm
        self._ttl_s = TOKEN_TTL_S if ttl_s is None else ttl_s
        self._private: Any = None
        self._public: Any = None
        method = self._jwt.get_algorithm_by_name(algorithm)
        try:
            if public_key and not algorithm.startswith("HS"):
                self._public = method.prepare_key(public_key)
            if private_key:
                self._private = method.prepare_key(private_key)
        except (ValueError, TypeError, self._jwt.InvalidKeyError) as error:
            raise ConfigError(
                f"--auth-token has a key that is none for {algorithm}: {error}"
            ) from None
        if self._private is not None:
            is_shared = algorithm.startswith("HS")
            self._public = self._private if is_shared else self._private.public_key()

    def sign(self, user: bytes, auth_revision: int) -> str:
        """Return a token of a user.  Raises: VerifyOnlyError."""
        if self._private is None:
            raise VerifyOnlyError
        claims = {
            "exp": int(time.time() + self._ttl_s),
            "revision": auth_revision,
            "username": user.decode(),
        }
        token: str = self._jwt.encode(claims, self._private, self._algorithm)
        return token

    def find(self, token: bytes) -> Bearer | None:
        """Return whose token it is; None for one that does not count."""
        try:
            claims: Mapping[str, Any] = self._jwt.decode(
                token, self._public, [self._algorithm], options={"verify_aud": False}
            )
        except self._jwt.PyJWTError:
            return None
        user, revision = claims.get("username"), claims.get("revision")
        if not isinstance(user, str) or not isinstance(revision, int | float):
            return None
        if not 0 < revision < _REVISION_MAX:  # which is nobody's
            return None
        return Bearer(user.encode(), int(revision))
