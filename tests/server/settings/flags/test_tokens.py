"""The settings for v3 tokens and passwords. The conformance tests compare the errors with etcd."""

import pytest

from etcdpy.base.errors import StartFailedError
from etcdpy.server.settings.config import Config
from etcdpy.server.settings.flags.tokens import TokenOptions

INVALID = "auth: invalid auth options"


@pytest.mark.parametrize(
    ("text", "options"),
    [
        ("simple", TokenOptions("simple")),
        ("simple,more=x", TokenOptions("simple")),
        ("", TokenOptions("")),
        (
            "jwt,sign-method=RS256,pub-key=a,priv-key=b,ttl=5m,more=x",
            TokenOptions("jwt", "RS256", "b", "a", 300.0),
        ),
        ("jwt,sign-method=ES384,pub-key=a", TokenOptions("jwt", "ES384", "", "a")),
    ],
)
def test_options_that_etcd_accepts_are_accepted(text: str, options: TokenOptions) -> None:
    assert Config(auth_token=text).token_options == options


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("x", INVALID),
        ("simple,a", INVALID),
        ("simple,a=b,a=c", INVALID),
        ("jwt", INVALID),
        ("jwt,sign-method=none,priv-key=a", INVALID),
        ("jwt,sign-method=HS256,priv-key=a,ttl=5", INVALID),
        ("jwt,sign-method=HS256,pub-key=a", "auth: missing key data"),
        ("jwt,sign-method=RS256", "auth: missing key data"),
    ],
)
def test_options_that_etcd_rejects_are_rejected(text: str, reason: str) -> None:
    with pytest.raises(StartFailedError, match=reason):
        Config(auth_token=text)


@pytest.mark.parametrize(("given", "cost"), [(4, 4), (31, 31), (3, 10), (32, 10)])
def test_an_invalid_bcrypt_cost_falls_back_to_the_default(
    given: int, cost: int, caplog: pytest.LogCaptureFixture
) -> None:
    assert Config(bcrypt_cost=given).password_cost == cost
    assert bool(caplog.messages) == (given != cost)
