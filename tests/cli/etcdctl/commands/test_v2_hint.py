"""The hint about a key, a user or a role that exists only in v2, on a member with passwords."""

import gc
import sys
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import patch

import pytest

from etcdpy.cli.etcdctl.commands.kv import v2_lookup
from etcdpy.cli.etcdctl.etcdctl import main
from etcdpy.cli.etcdctl.parsing.command_table import COMMANDS
from tests.cli.etcdctl.in_process import run
from tests.harness.auth_requests import FAST_HASHES, basic, http, succeed
from tests.harness.cluster import Cluster
from tests.harness.ports import free_port
from tests.harness.process import Kind, Member

# etcdctl leaves its connection for the end of the process to close.
pytestmark = [
    pytest.mark.filterwarnings("ignore::ResourceWarning"),
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]

ROOT = "root:secret"
HINT = b"etcdctl: /old exists only in the v2 store: set ETCDCTL_API=2 to read it\n"


@pytest.fixture(scope="module")
def member(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Member]:
    directory = tmp_path_factory.mktemp("member")
    (directory / "password").write_text("secret")
    flag = f"--root-password-file={directory / 'password'}"
    with Member(Kind.ETCDPY, directory, *FAST_HASHES, flag) as one:
        one.launch()
        one.wait_for_log("ready to serve client requests")
        succeed(one, f"--user={ROOT}", "user", "add", "v3:other")
        succeed(one, f"--user={ROOT}", "user", "grant-role", "v3", "root")
        yield one


@pytest.fixture(autouse=True)
def logins(member: Member, monkeypatch: pytest.MonkeyPatch) -> Iterator[list[str]]:
    """Store the v2 key, and collect the servers to which a lookup sends a password."""
    assert http(member, "PUT", "/v2/keys/old?value=1", authorization=basic(ROOT)).status < 300
    found = []
    send = v2_lookup.send_request

    def record(server, request, limits):
        found.extend([f"http://{server.authority}"] if request.login else [])
        return send(server, request, limits._replace(deadline_s=None))  # the machine may be slow

    monkeypatch.setattr(v2_lookup, "send_request", record)
    monkeypatch.setattr("etcdpy.cli.etcdctl.client.api_status._TIMEOUT_S", 60)
    yield found
    gc.collect()


def on_terminal() -> int:
    with (
        patch.object(sys.stdout, "isatty", return_value=True),
        patch.object(sys.stderr, "isatty", return_value=True),
    ):
        return main()


def ctl(endpoints: str, text: str, user: str = ROOT, main=on_terminal) -> tuple[int, bytes, bytes]:
    words = [f"--endpoints={endpoints}", f"--user={user}", *text.split()]
    return run(words, {}, b"", "/", main)


@pytest.mark.parametrize("command", ["get", "ls"])
def test_a_protected_key_gets_the_hint(member: Member, command: str) -> None:
    assert ctl(member.client_url, f"{command} /old") == (0, b"", HINT)
    assert ctl(member.client_url, f"{command} /nowhere") == (0, b"", b"")


def test_only_the_member_that_responded_gets_the_password(member: Member, logins) -> None:
    endpoints = f"http://127.0.0.1:{free_port()},{member.client_url}"
    assert ctl(endpoints, "get /old") == (0, b"", HINT)
    assert logins == [member.client_url]


def test_a_user_whom_v2_rejects_sees_nothing(member: Member) -> None:
    assert ctl(member.client_url, "get /old", "v3:other") == (0, b"", b"")


@pytest.mark.parametrize("command", ["get", "ls"])
def test_a_script_does_not_log_in_to_v2(member: Member, logins, command: str) -> None:
    assert ctl(member.client_url, f"{command} /old", main=main) == (0, b"", b"")
    assert logins == []


def test_no_login_is_tried_while_v2_has_no_keys(member: Member, logins) -> None:
    assert http(member, "DELETE", "/v2/keys/old", authorization=basic(ROOT)).status == 200
    assert ctl(member.client_url, "get /old") == (0, b"", b"")
    assert logins == []


@pytest.fixture(scope="module")
def v2_account(member: Member) -> None:
    """Give v2 alone a user and a role named `app`."""
    succeed(member, f"--username={ROOT}", "user", "add", "app:pw", "--read=/app", api="2")


def account_lines() -> Iterator[tuple[str, str]]:
    """Yield a command line for each user or role that a command needs, and the kind that it is."""
    for command in COMMANDS:
        names, required_count = command.read_usage()
        for kind in ("user", "role"):
            if f"{kind} name" in names and command.name != "role add":
                words = {"user name": "v3", "role name": "root", f"{kind} name": "app"}
                arguments = [words.get(name, "read") for name in names[:required_count]]
                yield " ".join([command.name, *arguments]), kind


@pytest.mark.usefixtures("v2_account")
@pytest.mark.parametrize(("line", "kind"), list(account_lines()))
def test_a_user_or_a_role_gets_the_hint(member: Member, line: str, kind: str) -> None:
    words = [f"--endpoints={member.client_url}", f"--user={ROOT}", *line.split()]
    code, _, err = run(words, {}, b"new\nnew\n", "/", on_terminal)
    hint = f"the {kind} app exists only in the v2 store: set ETCDCTL_API=2"
    # The server rejects the revocation of a role without looking for it.
    assert (code, hint in err.decode()) == (1, line != "user revoke-role v3 app")


def test_a_user_that_neither_api_has_gets_no_hint(member: Member) -> None:
    error = b"Error: etcdserver: user name not found\n"
    assert ctl(member.client_url, "user delete nobody") == (1, b"", error)


@pytest.mark.slow
def test_a_serializable_read_gets_the_hint_without_a_quorum(tmp_path: Path) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 2) as cluster:
        survivor, other = cluster.start().members
        survivor.request("PUT", "/v2/keys/old?value=1")
        other.kill()
        words = [f"--endpoints={survivor.client_url}", "get", "--consistency=s", "/old"]
        assert run(words, {}, b"", "/", on_terminal) == (0, b"", HINT)
