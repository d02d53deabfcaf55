"""The kind of tokens that a member's settings name, with its keys from their files."""

from collections.abc import Callable
from pathlib import Path

from etcdpy.base.errors import ConfigError, StartFailedError
from etcdpy.base.os_errors import reason_of
from etcdpy.credentials.signed_tokens import SignedTokens
from etcdpy.credentials.simple_tokens import Bearer, SimpleTokens
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.pb.errors import AUTH_FAILED, V3Error
from etcdpy.settings.flags.tokens import SIMPLE, TOKEN_TTL_S, TokenOptions


class NoTokens:
    """What there is where nobody can log in."""

    def sign(self, user: bytes, auth_revision: int) -> str:
        """Refuse.  Raises: RefusedError."""
        raise V3Error(AUTH_FAILED)

    def find(self, token: bytes) -> Bearer | None:
        """Return that it does not count."""
        return None


Tokens = SimpleTokens | SignedTokens | NoTokens


def open_tokens(
    options: TokenOptions,
    keys: KVStateMachine,
    ttl_s: float,
    now_s: Callable[[], float],
    *,
    since: int,
    since_term: int,
) -> Tokens:
    """Return the tokens of a member; the arguments after `options` are those of `SimpleTokens`.

    Raises: ConfigError for keys that can't be read or are none.
    """
    if options.kind == SIMPLE:
        return SimpleTokens(keys, ttl_s or TOKEN_TTL_S, now_s, since, since_term)
    if not options.kind:
        return NoTokens()
    private_key, public_key = _read(options.private_key), _read(options.public_key)
    if not private_key and (not public_key or options.sign_method.startswith("HS")):
        raise StartFailedError("auth: missing key data")
    return SignedTokens(options.sign_method, private_key, public_key, options.ttl_s)


def _read(path: str) -> bytes:
    try:
        return Path(path).read_bytes() if path else b""
    except OSError as error:
        words = f"auth: invalid auth options (open {path}: {reason_of(error)})"
        raise ConfigError(words) from None
