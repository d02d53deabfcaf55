"""An unset variable or a failed `cat` does not create an account that anyone can use."""

import pytest

from tests.cli.etcdctl.in_process import run
from tests.cli.etcdctl.replay import OPEN_SOCKETS
from tests.harness.auth_requests import FAST_HASHES, succeed
from tests.harness.process import Kind, Member

pytestmark = OPEN_SOCKETS


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("member"), *FAST_HASHES) as one:
        succeed(one.start(), "user", "add", "root:old")
        succeed(one, "auth", "enable")
        yield one


@pytest.mark.parametrize(
    ("command", "stdin"),
    [
        ("user add app:", b""),
        ("user add app --interactive=false", b""),
        ("user add app --interactive=false", b"\r\n"),
        ("user passwd root --interactive=false", b""),
        ("user passwd root --interactive=false", b"\n"),
    ],
)
def test_an_empty_password_is_rejected_and_changes_nothing(member, tmp_path, command, stdin):
    arguments = [f"--endpoints={member.client_url}", "--user=root:old", *command.split()]
    code, out, err = run(arguments, {}, stdin, str(tmp_path))
    assert (code, out) == (128, b"")
    assert err.startswith(b"Error: empty password")
    assert succeed(member, "--user=root:old", "user", "list") == "root\n"
