"""Passwords use etcd's hash format, and are checked in a queue, off the event loop."""

import asyncio
import threading
from collections.abc import Coroutine
from dataclasses import dataclass
from typing import Any

import bcrypt
import pytest

from etcdpy.base.error_texts import RAFT_INTERNAL
from etcdpy.base.errors import EtcdError
from etcdpy.server.credentials import passwords as auth_passwords
from etcdpy.server.credentials.passwords import WAITING_MAX, Passwords, new_keyed_hasher
from tests.harness.deadlines import DEADLINE_S

# What a member of etcd 3.4.23 has stored for the password "pw".
ETCD_HASH = "$2a$10$uV31uLh1ekRfGsn7d4JH/ew688nfDTXSWtyIFsGJWElPzLcJn9fN6"


def run(work: Coroutine[Any, Any, Any]) -> Any:
    return asyncio.run(work)


@pytest.fixture(autouse=True)
def cheap(monkeypatch: pytest.MonkeyPatch) -> None:
    """Hash at the lowest cost."""
    monkeypatch.setattr(auth_passwords.Passwords.__init__, "__defaults__", (4,))


@pytest.mark.real_hashes
def test_a_hash_has_etcds_format(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.undo()
    hashed = run(Passwords().hash("pw"))
    assert hashed.startswith("$2a$10$")
    assert bcrypt.checkpw(b"pw", hashed.encode())


@pytest.mark.real_hashes
def test_the_same_password_keeps_its_hash_unless_the_cost_has_changed() -> None:
    current = run(Passwords().hash("pw"))
    assert run(Passwords().hash("pw", current)) == current
    assert run(Passwords().hash("other", current)) != current
    assert run(Passwords(10).hash("pw", ETCD_HASH)) == ETCD_HASH
    assert run(Passwords(5).hash("pw", current)).startswith("$2a$05$")
    costly = run(Passwords(6).hash("pw"))
    assert run(Passwords(5).hash("pw", costly)).startswith("$2a$05$")


def test_a_hash_made_by_etcd_is_verified() -> None:
    assert run(Passwords().check(ETCD_HASH, b"pw")) is True
    assert run(Passwords().check(ETCD_HASH, b"pw2")) is False


@pytest.mark.parametrize(
    ("password", "given", "is_accepted"),
    [
        ("pw", b"pw", True),
        ("pw", b"px", False),
        ("pw", b"", False),
        ("é", "é".encode(), True),
        ("b" * 80, b"b" * 80, True),
        ("b" * 80, b"b" * 72, True),
        ("b" * 80, b"b" * 71, False),
        ("b" * 72, b"b" * 80, True),
        ("é" * 40, "é".encode() * 36, True),
        ("a\0b", b"a\0b", True),
        ("a\0b", b"a\0c", False),
        ("a", b"\xff", False),
    ],
)
def test_only_the_first_72_bytes_count(password: str, given: bytes, is_accepted: bool) -> None:
    async def check() -> bool:
        passwords = Passwords()
        return await passwords.check(await passwords.hash(password), given)

    assert run(check()) is is_accepted


@pytest.mark.parametrize("hashed", ["", "x", "$2a$10$", "pw", ETCD_HASH + "x"])
def test_an_invalid_hash_matches_nothing(hashed: str) -> None:
    assert run(Passwords().check(hashed, b"pw")) is False


class Counted:
    """Counts bcrypt's checks, and blocks them until `gate` opens."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.count = 0
        self.at_once = 0
        self.at_once_max = 0
        self.gate = threading.Event()
        self._lock = threading.Lock()
        monkeypatch.setattr(auth_passwords, "_matches", self)

    def __call__(self, secret: bytes, hashed: str) -> bool:
        with self._lock:
            self.count += 1
            self.at_once += 1
            self.at_once_max = max(self.at_once_max, self.at_once)
        assert self.gate.wait(DEADLINE_S)
        with self._lock:
            self.at_once -= 1
        return secret == hashed.encode()


def test_concurrent_checks_of_the_same_credentials_are_shared(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    counted = Counted(monkeypatch)

    async def check() -> list[bool]:
        passwords = Passwords()
        tasks = [asyncio.create_task(passwords.check("pw", b"pw")) for _ in range(50)]
        tasks += [asyncio.create_task(passwords.check("pw", b"other")) for _ in range(50)]
        await asyncio.sleep(0)
        tasks[0].cancel()  # this client is gone, but the others still need the result
        counted.gate.set()
        found = await asyncio.gather(*tasks, return_exceptions=True)
        assert isinstance(found[0], asyncio.CancelledError)
        assert not passwords._jobs
        return [value for value in found if isinstance(value, bool)]

    assert run(check()) == [True] * 49 + [False] * 50
    assert counted.count == 2


def test_password_checks_use_only_half_of_the_cpus(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("etcdpy.server.credentials.passwords.usable_count", lambda: 4)
    counted = Counted(monkeypatch)
    counted.gate.set()

    async def check() -> None:
        passwords = Passwords()
        await asyncio.gather(*(passwords.check("pw", b"%d" % number) for number in range(40)))

    run(check())
    assert counted.count == 40
    assert counted.at_once_max <= 2


def test_checks_beyond_the_queue_limit_are_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    counted = Counted(monkeypatch)

    async def check() -> tuple[int, list[EtcdError]]:
        passwords = Passwords()
        numbers = range(WAITING_MAX + 10)
        tasks = [asyncio.create_task(passwords.check("pw", b"%d" % number)) for number in numbers]
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_EXCEPTION)
        while len(done) < 10:
            await asyncio.sleep(0)
            done = {task for task in tasks if task.done()}
        rejections = [error for task in done if isinstance(error := task.exception(), EtcdError)]
        counted.gate.set()
        await asyncio.wait(tasks)
        assert await passwords.check("pw", b"pw")  # there is room again
        return len(done), rejections

    done, rejections = run(check())
    assert done == len(rejections) == 10
    for rejection in rejections:
        assert (rejection.code, rejection.cause) == (
            RAFT_INTERNAL,
            b"etcdserver: too many requests",
        )


@dataclass
class Login:
    """A requester."""

    client: str
    is_waiting: bool = True


def check_all(
    monkeypatch: pytest.MonkeyPatch, logins: list[tuple[Login, bytes, bytes]]
) -> tuple[list[bytes], list[object]]:
    """Log in at once, each with a name and a password, on one CPU. Only `valid` exists.

    Return the passwords that bcrypt has checked, in order, and the outcomes.
    """
    checked: list[bytes] = []
    monkeypatch.setattr(auth_passwords, "usable_count", lambda: 1)
    monkeypatch.setattr(auth_passwords, "_matches", lambda secret, _: not checked.append(secret))

    async def check() -> list[object]:
        passwords = Passwords()
        checks = [
            passwords.check("hash" if name == b"valid" else "", password, name, login)
            for login, name, password in logins
        ]
        outcomes: list[object] = list(await asyncio.gather(*checks, return_exceptions=True))
        assert not passwords._jobs
        assert passwords.waiting_count == 0
        return outcomes

    return checked, run(check())


def test_a_login_passes_the_queue_of_another_client_even_if_it_is_full(monkeypatch):
    crowd = [(Login("busy"), b"%d" % number, b"x") for number in range(WAITING_MAX + 10)]
    checked, outcomes = check_all(monkeypatch, [*crowd, (Login("quiet"), b"valid", b"pw")])
    assert checked.index(b"pw") <= 2
    assert outcomes[-1] is True


def test_a_login_passes_the_guesses_for_another_user_from_the_same_client(monkeypatch):
    guesses = [(Login("a"), b"deleted", b"%d" % number) for number in range(100)]
    checked, _ = check_all(monkeypatch, [*guesses, (Login("a"), b"valid", b"pw")])
    assert checked.index(b"pw") <= 2


def test_a_shared_check_runs_in_the_first_turn_of_any_of_its_clients(monkeypatch):
    crowd = [(Login("busy"), b"%d" % number, b"x") for number in range(100)]
    both = [(Login(client), b"valid", b"pw") for client in ("busy", "quiet")]
    checked, outcomes = check_all(monkeypatch, crowd + both)
    assert checked.index(b"pw") <= 2
    assert checked.count(b"pw") == 1
    assert outcomes[-2:] == [True, True]


def test_checks_are_shared_alike_whether_or_not_the_user_exists(monkeypatch):
    names = [b"valid", b"deleted", b"other"] * 100
    logins = [(Login(str(number)), name, b"pw") for number, name in enumerate(names)]
    checked, outcomes = check_all(monkeypatch, logins)
    assert len(checked) == 3
    assert outcomes == [True, False, False] * 100


def test_a_check_is_skipped_if_all_its_requesters_have_left(monkeypatch):
    left = Login("a", is_waiting=False)
    logins = [(left, b"valid", b"old"), (left, b"valid", b"pw"), (Login("b"), b"valid", b"pw")]
    checked, outcomes = check_all(monkeypatch, logins)
    assert checked == [b"pw"]
    assert isinstance(outcomes[0], EtcdError)
    assert outcomes[2] is True


@pytest.mark.real_hashes
def test_an_unknown_user_costs_a_password_check_and_is_rejected(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    asked: list[tuple[bytes, str]] = []
    monkeypatch.setattr(auth_passwords, "_matches", lambda *given: asked.append(given))
    assert not run(Passwords().check("", b"x" * 100))
    ((secret, hashed),) = asked
    assert secret == b"x" * 72
    assert hashed.startswith("$2a$10$")
    assert len(hashed) == len(ETCD_HASH)


def test_a_digest_depends_on_its_secret_key() -> None:
    one = new_keyed_hasher()
    other = new_keyed_hasher()
    assert one(b"secret") == one(b"secret")
    assert one(b"secret") != one(b"secret2")
    assert one(b"secret") != other(b"secret")
    assert b"secret" not in one(b"secret")


@pytest.mark.parametrize("password", [b"", b"\0", b"\0" * 72 + b"ignored"])
def test_an_empty_password_does_not_match_its_own_hash(password: bytes) -> None:
    hashed = bcrypt.hashpw(b"", bcrypt.gensalt(4))
    assert bcrypt.checkpw(password[:72], hashed)
    assert not run(Passwords().check(hashed.decode(), password))
