"""The user, role and auth commands of unmodified etcdctl and python-etcd, on both servers."""

import importlib
import json
import os
import re
import subprocess
from collections.abc import Callable
from typing import Any

import pytest

from tests.conformance.auth_session import SESSION, printed
from tests.conformance.corrections import without_missing_role
from tests.conformance.etcdctl_suite import ETCDCTL, Ctl
from tests.harness.process import Kind, Launcher, Member

pytest_plugins = ("tests.harness.plugin",)
pytestmark = pytest.mark.live


@pytest.fixture
def both(launch_etcdpy: Launcher) -> tuple[Member, Member]:
    """Return a member of etcdpy and one of etcd."""
    return launch_etcdpy().start(), launch_etcdpy(kind=Kind.ETCD).start()


@pytest.mark.needs("etcdctl")
@pytest.mark.soak
def test_etcdctl_prints_the_same_on_etcdpy_and_etcd(both: tuple[Member, Member]) -> None:
    got, expected = (printed(Ctl(member)) for member in both)
    for found, wanted in zip(got, expected, strict=True):
        assert without_missing_role(found) == wanted
    assert sum(" -> 0\n" in line for line in got) > len(got) // 3


@pytest.mark.needs("etcdctl")
@pytest.mark.parametrize("command", ["user", "role", "auth"])
def test_the_session_has_every_command(command: str) -> None:
    environment = {**os.environ, "ETCDCTL_API": "2"}
    args = [str(ETCDCTL), command, "--help"]
    shown = subprocess.run(args, env=environment, capture_output=True, text=True, check=True)
    listed = re.findall(r"^   (\w+) ", shown.stdout.partition("COMMANDS:")[2], re.MULTILINE)
    used = {
        line.split("-u ")[-1].split(" ", 1)[-1] if line.startswith("-u") else line
        for line in SESSION.strip().splitlines()
    }
    assert len(listed) >= 2
    assert [
        name for name in listed if not any(u.startswith(f"{command} {name}") for u in used)
    ] == []


class Session:
    """Calls python-etcd's auth module on one member, and records each result or exception.

    `user_class` and `role_class` come from release 0.4.5, or imitate the development version.
    """

    def __init__(self, etcd: Any, member: Member, *, is_current: bool) -> None:
        self.etcd = etcd
        self.user_class = etcd.auth.EtcdUser
        self.role_class = etcd.auth.EtcdRole
        if is_current:
            self.user_class = current_user(etcd)
            self.role_class = current_role(etcd)
        self.member = member
        self.outcomes: list[str] = []
        self.login()

    def login(self, name: str | None = None, password: str | None = None) -> None:
        port = self.member.client_port
        self.client = self.etcd.Client(
            host="127.0.0.1", port=port, username=name, password=password
        )

    def note(self, call: Callable[[], object]) -> None:
        try:
            outcome = str(call())
        except (self.etcd.EtcdException, TypeError, KeyError) as error:
            outcome = f"{type(error).__name__}: {error}"
        self.outcomes.append(outcome.replace(self.member.client_url, "CLIENT"))

    def active(self, value: bool) -> None:
        self.etcd.auth.Auth(self.client).active = value

    def user(self, name: str, password: str | None = None, *roles: str) -> None:
        one = self.user_class(self.client, name)
        one.password = password
        one.roles = roles
        one.write()

    def read_user(self, name: str) -> object:
        one = self.user_class(self.client, name)
        one.read()
        return sorted(one.roles)

    def role(self, name: str, **acls: str) -> None:
        one = self.role_class(self.client, name)
        one.acls = {f"/{path}": permissions for path, permissions in acls.items()}
        one.write()

    def read_role(self, name: str) -> object:
        one = self.role_class(self.client, name)
        one.read()
        return sorted(one.acls.items())

    def play(self) -> list[str]:
        """Make every kind of call, and return the outcomes."""
        auth = self.etcd.auth
        note = self.note
        note(lambda: auth.Auth(self.client).active)
        note(lambda: self.active(True))
        note(lambda: self.user("root", "pw"))
        note(lambda: self.user("bob", "pw", "r"))
        note(lambda: self.user("bob", "pw2"))
        note(lambda: self.user("carol", "pw"))
        note(lambda: self.read_user("root"))
        note(lambda: self.read_user("carol"))
        note(lambda: self.read_user("nobody"))
        note(lambda: self.user_class(self.client, "x").names)
        note(lambda: self.role("r", a="R", b="RW"))
        note(lambda: self.role("r", a="W", c="RW"))
        note(lambda: self.read_role("r"))
        note(lambda: self.read_role("none"))
        note(lambda: self.role_class(self.client, "x").names)
        note(lambda: self.role("guest", **{"*": "RW"}))  # only etcd grants that by default
        note(lambda: self.active(True))
        note(lambda: auth.Auth(self.client).active)
        note(lambda: self.read_role("r"))
        note(lambda: self.active(False))
        self.login("bob", "pw2")
        note(lambda: self.client.write("/c", "1").value)
        note(lambda: self.client.read("/none"))
        note(lambda: self.read_role("r"))
        self.login("root", "wrong")
        note(lambda: self.client.read("/b"))
        self.login("root", "pw")
        note(lambda: self.client.read("/c").value)
        note(lambda: self.read_role("guest"))
        note(lambda: self.role("guest"))
        note(lambda: self.user_class(self.client, "bob").delete())
        note(lambda: self.user_class(self.client, "bob").delete())
        note(lambda: self.role_class(self.client, "r").delete())
        self.login()
        note(lambda: self.client.read("/b"))
        note(lambda: next(self.client.eternal_watch("/b")))
        self.login("root", "pw")
        note(lambda: self.active(False))
        note(lambda: auth.Auth(self.client).active)
        return self.outcomes


def current_user(etcd: Any) -> Any:
    """Return a user class like that of python-etcd 0.5.0, which supports etcd 2.3 and later.

    It requests the server's version before listing users, and extracts the names from objects.
    """

    class User(etcd.auth.EtcdUser):  # type: ignore[misc]
        @property
        def names(self) -> list[str]:
            return _names(self)

        def _from_net(self, data: bytes) -> None:
            reported = json.loads(data)
            roles = reported.get("roles", [])
            self.roles = [role["role"] if isinstance(role, dict) else role for role in roles or ()]
            self.name = reported.get("user")

    return User


def current_role(etcd: Any) -> Any:
    """Return a role class like that of python-etcd 0.5.0."""

    class Role(etcd.auth.EtcdRole):  # type: ignore[misc]
        @property
        def names(self) -> list[str]:
            return _names(self)

    return Role


def _names(one: Any) -> list[str]:
    client = one.client
    path = f"{client.version_prefix}/auth/{one.entity}s"
    reported = json.loads(client.api_execute(path, client._MGET).data)
    return [each[one.entity] for each in reported[f"{one.entity}s"]]


@pytest.mark.slow
@pytest.mark.parametrize("is_current", [False, True], ids=["0.4.5", "0.5.0"])
@pytest.mark.filterwarnings("ignore:The 'warn' method is deprecated:DeprecationWarning:etcd")
@pytest.mark.filterwarnings("ignore::ResourceWarning")
def test_python_etcd_gets_the_same_results_from_etcdpy_and_etcd(
    both: tuple[Member, Member], *, is_current: bool
) -> None:
    etcd = pytest.importorskip("etcd", reason="python-etcd is not installed")
    importlib.import_module("etcd.auth")
    got, expected = (Session(etcd, member, is_current=is_current).play() for member in both)
    assert list(map(without_missing_role, got)) == expected
    assert [outcome for outcome in got if outcome in ("True", "1")] == ["True", "1", "1"]
    assert ("['bob', 'carol', 'root']" in got) == is_current
    assert ("['r', 'root']" in got) == is_current
