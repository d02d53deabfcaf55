"""Settings of who is asking: v3's tokens, and how its passwords are hashed.

`--auth-token` is a kind with options, `jwt,sign-method=RS256,priv-key=FILE`.
Source: spec/v3/auth.md section 3.
"""

import logging
from collections.abc import Mapping
from typing import NamedTuple

from etcdpy.base.durations import parse_duration_s
from etcdpy.base.errors import StartFailedError
from etcdpy.settings.kinds import SECURITY, Setting

log = logging.getLogger("etcdpy.auth")

SIMPLE = "simple"
JWT = "jwt"
SIGN_METHODS = frozenset(
    f"{kind}{bits}" for kind in ("ES", "HS", "PS", "RS") for bits in (256, 384, 512)
)

TOKEN_TTL_S = 300
_COST, _COST_MIN, _COST_MAX = 10, 4, 31
_INVALID = "auth: invalid auth options"


class TokenOptions(NamedTuple):
    """What `--auth-token` says; the files are those of keys, empty where none is given."""

    kind: str
    sign_method: str = ""
    private_key: str = ""
    public_key: str = ""
    ttl_s: float | None = None


class TokenSettings:
    """How clients of the v3 API show who they are."""

    section = SECURITY

    auth_token = Setting(
        SIMPLE,
        "Tokens of v3's users: `simple`, or `jwt` with sign-method, priv-key, pub-key and ttl.",
        bound="`jwt,sign-method=RS256,priv-key=FILE`; empty: nobody can log in",
    )
    auth_token_ttl_s = Setting(
        TOKEN_TTL_S,
        "How long a simple token counts after it was used.",
        bound=f"0 means {TOKEN_TTL_S}",
    )
    bcrypt_cost = Setting(
        _COST,
        "How slowly new passwords of v3's users are hashed; one more doubles the time.",
        bound=f"{_COST_MIN} to {_COST_MAX}, else {_COST}",
    )

    @property
    def token_options(self) -> TokenOptions:
        """What kind of tokens there is.  Raises: StartRefusedError in etcd's words."""
        kind, *pairs = self.auth_token.split(",")
        options: dict[str, str] = {}
        for pair in pairs:
            name, *value = pair.split("=")
            if len(value) != 1 or name in options:
                raise StartFailedError(_INVALID)
            options[name] = value[0]
        if kind == JWT:
            return _read_jwt(options)
        if kind not in ("", SIMPLE):
            raise StartFailedError(_INVALID)
        return TokenOptions(kind)

    @property
    def password_cost(self) -> int:
        """The cost of new hashes; one that bcrypt does not have is warned of."""
        if _COST_MIN <= self.bcrypt_cost <= _COST_MAX:
            return self.bcrypt_cost
        log.warning("--bcrypt-cost=%d is not possible: it is %d", self.bcrypt_cost, _COST)
        return _COST


def _read_jwt(options: Mapping[str, str]) -> TokenOptions:
    method, ttl = options.get("sign-method", ""), options.get("ttl", "")
    private_key, public_key = options.get("priv-key", ""), options.get("pub-key", "")
    try:
        ttl_s = parse_duration_s(ttl) if ttl else None
    except ValueError:
        raise StartFailedError(_INVALID) from None
    if method not in SIGN_METHODS:
        raise StartFailedError(_INVALID)
    if not private_key and (method.startswith("HS") or not public_key):
        raise StartFailedError("auth: missing key data")
    return TokenOptions(JWT, method, private_key, public_key, ttl_s)
