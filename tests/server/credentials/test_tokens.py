"""Simple and signed tokens: their user, their lifetime, and invalid tokens."""

import asyncio
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from etcdpy.base.error_texts import RAFT_INTERNAL
from etcdpy.base.errors import ConfigError, EtcdError
from etcdpy.mvcc.auth.users import Login, User
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.pb.errors import V3Error
from etcdpy.server.credentials import passwords
from etcdpy.server.credentials.password_service import PasswordService
from etcdpy.server.credentials.signed_tokens import SignedTokens, VerifyOnlyError
from etcdpy.server.credentials.simple_tokens import SimpleTokens, TokenIdentity, digest_of
from etcdpy.server.credentials.tokens import NoTokens, Tokens, open_tokens
from etcdpy.server.settings.flags.tokens import TokenOptions
from tests.harness.certificates import Authority
from tests.harness.token_keys import pems

BOB = TokenIdentity(b"bob", 0)
SINCE = 5
SINCE_TERM = 2


class TokenMember:
    """The simple tokens of a member on which bob's password was set by entry 3."""

    def __init__(self) -> None:
        self.now_s = 0.0
        self.keys = KVStateMachine()
        self.keys.store.users.by_name[b"bob"] = User(b"bob", b"", 3, has_no_password=False)
        self.tokens = SimpleTokens(self.keys, 10, lambda: self.now_s, SINCE, SINCE_TERM)

    def log_in(self, letters: bytes, index: int, term: int = SINCE_TERM) -> None:
        self.keys.store.users.logins.append(Login(digest_of(letters), b"bob", index, term))
        self.keys.notify_watchers()


def test_peeking_at_a_token_does_not_extend_its_life() -> None:
    member = TokenMember()
    member.log_in(b"token", 7)
    member.now_s += 9
    assert [member.tokens.peek(each) for each in (b"token.7", b"token.8", b"x.7")] == [
        b"bob",
        b"",
        b"",
    ]
    member.now_s += 1
    assert (member.tokens.peek(b"token.7"), member.tokens.find(b"token.7")) == (b"", None)


def test_a_token_stays_valid_for_its_ttl_after_its_last_use() -> None:
    member = TokenMember()
    for letters in (b"used", b"idle"):
        member.log_in(letters, 7)
    for _ in range(3):
        member.now_s += 9
        assert member.tokens.find(b"used.7") == BOB
    assert member.tokens.find(b"idle.7") is None
    member.now_s += 10
    assert member.tokens.find(b"used.7") is None


def test_a_similar_token_is_invalid_and_does_not_affect_the_real_one() -> None:
    member = TokenMember()
    member.log_in(b"letters", 7)
    for other in (b"letters", b"letters.8", b"letters.7.7", b"letters.", b"x.7", b"", b".7"):
        assert member.tokens.find(other) is None
    assert member.tokens.find(b"letters.7") == BOB


def test_a_login_replayed_at_a_restart_creates_no_token() -> None:
    member = TokenMember()
    member.log_in(b"letters", SINCE)
    assert member.tokens.find(b"letters.5") is None


def test_a_login_that_replaces_the_tail_of_the_log_is_new() -> None:
    member = TokenMember()
    member.log_in(b"replayed", SINCE - 1, SINCE_TERM - 1)
    member.log_in(b"new", SINCE, SINCE_TERM + 1)
    assert member.tokens.find(b"replayed.4") is None
    assert member.tokens.find(b"new.5") == BOB


def test_a_password_change_invalidates_a_token() -> None:
    member = TokenMember()
    member.log_in(b"letters", 7)
    member.keys.store.users.by_name[b"bob"].since = 8
    assert member.tokens.peek(b"letters.7") == b""
    assert member.tokens.find(b"letters.7") is None


def test_tokens_differ() -> None:
    tokens = {TokenMember().tokens.generate() for _ in range(10)}
    assert len(tokens) == 10
    assert {len(token) for token in tokens} == {16}


RSA = pems(rsa.generate_private_key(65537, 2048))
SECRET = b"s" * 64, b""
KEYS = {
    **{f"{kind}{bits}": RSA for kind in ("RS", "PS") for bits in (256, 384, 512)},
    "ES256": pems(ec.generate_private_key(ec.SECP256R1())),
    "ES384": pems(ec.generate_private_key(ec.SECP384R1())),
    "ES512": pems(ec.generate_private_key(ec.SECP521R1())),
    **dict.fromkeys(("HS256", "HS384", "HS512"), SECRET),
}


@pytest.mark.slow
@pytest.mark.parametrize("algorithm", KEYS)
def test_any_member_with_the_key_can_verify_a_signed_token(algorithm: str) -> None:
    private, public = KEYS[algorithm]
    tokens = SignedTokens(algorithm, private, public, None)
    token = tokens.sign(b"b\xc3\xb6b", 7)
    assert tokens.find(token.encode()) == TokenIdentity(b"b\xc3\xb6b", 7)
    claims = jwt.decode(token, options={"verify_signature": False})
    assert set(claims) == {"exp", "revision", "since", "username"}
    assert 295 <= claims["exp"] - time.time() <= 300
    assert tokens.find(token[:-9].encode()) is None
    if public:
        readers = SignedTokens(algorithm, b"", public, None)
        assert readers.find(token.encode()) == TokenIdentity(b"b\xc3\xb6b", 7)
        with pytest.raises(VerifyOnlyError):
            readers.sign(b"bob", 7)


@pytest.mark.parametrize(
    "claims",
    [
        {},
        {"username": "bob"},
        {"username": 5, "revision": 7},
        {"username": "bob", "revision": "7"},
        {"username": "bob", "revision": 0},
        {"username": "bob", "revision": 1e300},
        {"username": "bob", "revision": 7, "exp": 1},
    ],
    ids=repr,
)
def test_an_incomplete_or_expired_token_is_invalid(claims: dict[str, Any]) -> None:
    tokens = SignedTokens("HS256", *SECRET, None)
    assert (
        tokens.find(jwt.encode(claims, jwt.Key.load(SECRET[0], "HS256"), "HS256").encode()) is None
    )


@pytest.mark.parametrize(("since", "is_valid"), [(4, True), (5, True), (6, False)])
def test_a_signed_token_ends_with_its_password(since: int, is_valid: bool) -> None:
    token = SignedTokens("HS256", *SECRET, None, lambda _: 5).sign(b"bob", 7)
    verifier = SignedTokens("HS256", *SECRET, None, lambda _: since)
    assert (verifier.find(token.encode()) is not None) == is_valid


def test_a_token_of_another_algorithm_is_invalid() -> None:
    tokens = SignedTokens("HS256", *SECRET, 60.0)
    claims = {"username": "bob", "revision": 7}
    assert (
        tokens.find(jwt.encode(claims, jwt.Key.load(SECRET[0], "HS512"), "HS512").encode()) is None
    )
    assert tokens.find(jwt.encode(claims, "", "none").encode()) is None


def test_invalid_keys_are_rejected() -> None:
    with pytest.raises(ConfigError, match="not valid for RS256"):
        SignedTokens("RS256", b"x", b"", None)
    with pytest.raises(ConfigError, match="not valid for ES256"):
        SignedTokens("ES256", b"", RSA[1], None)


def test_a_certificate_alone_verifies_tokens(tmp_path: Path) -> None:
    ours, other = (Authority(tmp_path).issue(name) for name in ("ours", "other"))
    verifier = SignedTokens("ES256", b"", ours.cert.read_bytes(), None)
    for pair, expected in ((ours, TokenIdentity(b"bob", 3)), (other, None)):
        token = SignedTokens("ES256", pair.key.read_bytes(), b"", None).sign(b"bob", 3)
        assert verifier.find(token.encode()) == expected
    forged = SignedTokens("HS256", ours.cert.read_bytes(), b"", None).sign(b"bob", 3)
    assert verifier.find(forged.encode()) is None


def test_pyjwt_is_not_loaded_until_it_is_used() -> None:
    code = "import sys, etcdpy.server.credentials.tokens; sys.exit('jwt' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0


def test_a_token_is_valid_only_between_its_times() -> None:
    tokens = SignedTokens("HS256", *SECRET, None)
    now_s = int(time.time())

    def is_valid(**times: object) -> bool:
        token = jwt.encode(
            {"username": "bob", "revision": 3, **times}, jwt.Key.load(SECRET[0], "HS256"), "HS256"
        )
        return tokens.find(token.encode()) is not None

    assert is_valid()
    assert is_valid(exp=now_s + 600, nbf=now_s, iat=now_s)
    for name, value in (("exp", now_s), ("nbf", now_s + 600), ("iat", now_s + 600), ("exp", None)):
        assert not is_valid(**{name: value}), name


def opened(options: TokenOptions) -> Tokens:
    return open_tokens(options, KVStateMachine(), 0, lambda: 0.0, since=0, since_term=0)


def test_keys_come_from_files(tmp_path: Path) -> None:
    private = tmp_path / "a"
    public = tmp_path / "b"
    empty = tmp_path / "c"
    private.write_bytes(RSA[0])
    public.write_bytes(RSA[1])
    empty.write_bytes(b"")
    tokens = opened(TokenOptions("jwt", "RS256", f"{private}", f"{public}"))
    assert isinstance(tokens, SignedTokens)
    with pytest.raises(ConfigError, match="missing key data"):
        opened(TokenOptions("jwt", "HS256", f"{empty}", f"{public}"))
    with pytest.raises(ConfigError, match="invalid auth options"):
        opened(TokenOptions("jwt", "HS256", f"{tmp_path}/d"))


def test_login_fails_if_tokens_are_disabled() -> None:
    assert isinstance(opened(TokenOptions("simple")), SimpleTokens)
    tokens = opened(TokenOptions(""))
    assert isinstance(tokens, NoTokens)
    assert tokens.find(b"x") is None
    with pytest.raises(V3Error):
        tokens.sign(b"root", 1)


class Results:
    """Records the results of password operations."""

    def __init__(self) -> None:
        self.results_seen: list[object] = []

    def set_result(self, result: object, /) -> None:
        self.results_seen.append(result)

    def set_exception(self, error: EtcdError, /) -> None:
        self.results_seen.append(error.code)


def test_the_password_service_calls_back_with_its_results(monkeypatch: pytest.MonkeyPatch) -> None:
    responses = Results()

    async def results_seen(count: int) -> None:
        while len(responses.results_seen) < count:  # noqa: ASYNC110 - what is called back has no event
            await asyncio.sleep(0.001)

    async def ask() -> None:
        secrets = PasswordService(4)
        secrets.hash("pw", b"", responses)
        await results_seen(1)
        hashed = str(responses.results_seen[0]).encode()
        assert hashed.startswith(b"$2a$04$")
        for count, (stored, password) in enumerate(((hashed, "pw"), (hashed, "x"), (b"", "")), 2):
            secrets.check(stored, password, responses, b"bob", None)
            await results_seen(count)
        monkeypatch.setattr(passwords, "WAITING_MAX", 0)
        secrets.hash("pw", b"", responses)
        await results_seen(5)

    asyncio.run(ask())
    assert responses.results_seen[1:] == [True, False, False, RAFT_INTERNAL]
