"""Follows etcd's guide to users and roles with unmodified `etcdctl`.

The expected output is that of etcdctl 3.4.23 against etcd 3.4.23. Unlike in the guide, passwords
are given as flags.
"""

from pathlib import Path

import pytest

from tests.conformance.v3.permission_matrix import Caller
from tests.conformance.v3.player import Player
from tests.conformance.v3.real_etcdctl import ctl
from tests.harness.process import Kind, Member

pytestmark = pytest.mark.slow

DENIED = "etcdserver: permission denied"
GUIDE = (
    ("user add root:rootpw", "User root created\n"),
    ("role add root", "Role root created\n"),
    ("user grant-role root root", "Role root is granted to user root\n"),
    ("user get root", "User: root\nRoles: root\n"),
    ("role add role0", "Role role0 created\n"),
    ("role grant-permission role0 readwrite foo", "Role role0 updated\n"),
    ("role grant-permission role0 read pub/ --prefix=true", "Role role0 updated\n"),
    (
        "role get role0",
        "Role role0\nKV Read:\n\tfoo\n\t[pub/, pub0) (prefix pub/)\nKV Write:\n\tfoo\n",
    ),
    ("user add user0:123", "User user0 created\n"),
    ("user grant-role user0 role0", "Role role0 is granted to user user0\n"),
    ("user list", "root\nuser0\n"),
    ("auth enable", "Authentication Enabled\n"),
    ("--user=user0:123 put foo bar", "OK\n"),
    ("get foo", "etcdserver: user name is empty"),
    ("--user=user0:123 get foo", "foo\nbar\n"),
    ("--user=user0:123 get foo1", DENIED),
    ("--user=user0:123 get pub/ --prefix", ""),
    ("--user=user0:123 put pub/a 1", DENIED),
    ("--user=user0:123 user list", DENIED),
    ("--user=user0:wrong get foo", "authentication failed, invalid user ID or password"),
    ("--user=root:rootpw role revoke-permission role0 foo", "Permission of key foo is revoked"),
    ("--user=user0:123 get foo", DENIED),
    ("--user=root:rootpw user revoke-role user0 role0", "Role role0 is revoked from user user0\n"),
    ("--user=root:rootpw user delete user0", "User user0 deleted\n"),
    ("--user=root:rootpw role delete role0", "Role role0 deleted\n"),
    ("--user=root:rootpw auth disable", "Authentication Disabled\n"),
    ("get foo", "foo\nbar\n"),
)


def differences(member: Member) -> list[tuple[str, str]]:
    """Run the guide's commands, and return those with unexpected output, with that output."""
    found = []
    for line, expected in GUIDE:
        printed = ctl(member, *line.split())
        matches = printed == expected if expected.endswith("\n") else expected in printed
        if not matches or (not expected and printed):
            found.append((line, printed))
    return found


@pytest.mark.needs("etcdctl")
@pytest.mark.parametrize("kind", [Kind.ETCDPY, pytest.param(Kind.ETCD, marks=pytest.mark.live)])
def test_the_guide_to_users(kind: Kind, tmp_path: Path) -> None:
    with Member(kind, tmp_path, "--bcrypt-cost=4") as member:
        assert not differences(member.start())


def test_passwords_and_tokens_are_nowhere_on_the_disk(tmp_path: Path) -> None:
    """They are not in the log either, whether they are valid or not."""
    with Member(Kind.ETCDPY, tmp_path, "--bcrypt-cost=4", "--log-level=debug") as member:
        member.start()
        tokens = use_marked_secrets(member)
        member.stop()
        written = b"".join(path.read_bytes() for path in tmp_path.rglob("*") if path.is_file())
    assert b"marked-user" in written
    for secret in ("marked-secret", "marked-wrong", *tokens):
        assert secret.encode() not in written


def use_marked_secrets(member: Member) -> list[str]:
    """Log in with a password, use some tokens, and return their random parts."""
    with Player(member.client_url) as player:
        caller = Caller(player)
        for name in ("root", "marked-user"):
            caller.ask("Auth/UserAdd", {"name": name, "password": "marked-secret"})
        caller.ask("Auth/UserGrantRole", {"user": "root", "role": "root"})
        caller.ask("Auth/AuthEnable", {})
        wrong = caller.end("Auth/Authenticate", {"name": "root", "password": "marked-wrong"}, "")
        assert "authentication failed" in wrong
        caller.log_in("root", "marked-secret")
        caller.tokens["wrong"] = "marked-wrong.1"
        assert "invalid auth token" in caller.end("KV/Put", {"key": "a"}, "wrong")
        assert not caller.end("KV/Put", {"key": "a"}, "root")
        return [caller.tokens["root"].partition(".")[0]]
