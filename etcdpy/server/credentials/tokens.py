"""Creates the token provider that `--auth-token` selects, and loads its key files."""

from collections.abc import Callable
from pathlib import Path

from etcdpy.base.errors import ConfigError, StartFailedError
from etcdpy.base.go.os_errors import reason_of
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.pb.errors import AUTH_FAILED, V3Error
from etcdpy.server.credentials.signed_tokens import SignedTokens
from etcdpy.server.credentials.simple_tokens import SimpleTokens, TokenIdentity
from etcdpy.server.settings.flags.tokens import SIMPLE, TOKEN_TTL_S, TokenOptions


class NoTokens:
    """The provider for an empty `--auth-token`, with which no user can log in."""

    def sign(self, user: bytes, auth_revision: int) -> str:
        """Always fail the login. Raises: V3Error."""
        raise V3Error(AUTH_FAILED)

    def find(self, token: bytes) -> TokenIdentity | None:
        """Return None, because no token is valid."""
        return None

    def peek(self, token: bytes) -> bytes:
        """Return b"", because no token is valid."""
        return b""

    def id_of(self, token: bytes) -> bytes:
        """Return b"", because no token is valid."""
        return b""


Tokens = SimpleTokens | SignedTokens | NoTokens


def open_tokens(
    options: TokenOptions,
    kv_machine: KVStateMachine,
    ttl_s: float,
    now_s: Callable[[], float],
    *,
    since: int,
    since_term: int,
) -> Tokens:
    """Return a member's token provider. The arguments after `options` are for `SimpleTokens`.

    Raises: ConfigError if a key file is missing, unreadable or invalid.
    """
    if options.kind == SIMPLE:
        return SimpleTokens(kv_machine, ttl_s or TOKEN_TTL_S, now_s, since, since_term)
    if not options.kind:
        return NoTokens()
    private_key = _read(options.private_key)
    public_key = _read(options.public_key)
    if not private_key and (not public_key or options.sign_method.startswith("HS")):
        raise StartFailedError("auth: missing key data")

    def find_since(name: bytes) -> int:
        user = kv_machine.store.users.by_name.get(name)
        return 0 if user is None else user.since

    tokens = SignedTokens(options.sign_method, private_key, public_key, options.ttl_s, find_since)
    kv_machine.on_logins = tokens.on_logins
    return tokens


def _read(path: str) -> bytes:
    try:
        return Path(path).read_bytes() if path else b""
    except OSError as error:
        message = f"auth: invalid auth options (open {path}: {reason_of(error)})"
        raise ConfigError(message) from None
