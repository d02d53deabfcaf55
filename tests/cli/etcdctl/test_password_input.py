"""Every command reads a password from standard input as it reads any other text file."""

import pytest

from etcdpy.cli.etcdctl import etcdctl
from etcdpy.cli.etcdctl.v2 import etcdctl as v2_etcdctl
from tests.cli.etcdctl.in_process import run
from tests.cli.etcdctl.replay import OPEN_SOCKETS
from tests.harness.auth_requests import FAST_HASHES, succeed
from tests.harness.process import Kind, Member

pytestmark = OPEN_SOCKETS

ROOT_PASSWORD = "root's pässword"
#: PowerShell writes the first. `iconv` writes no byte order mark if it is given a byte order.
ENCODINGS = ["utf-16", "utf-16-le", "utf-16-be", "utf-32", "utf-8-sig", "utf-8"]


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("member"), *FAST_HASHES) as one:
        one.start()
        root = f"--user=root:{ROOT_PASSWORD}"
        succeed(one, "user", "add", f"root:{ROOT_PASSWORD}")
        succeed(one, "user", "add", f"root:{ROOT_PASSWORD}", api="2")
        succeed(one, "auth", "enable")
        succeed(one, f"-u=root:{ROOT_PASSWORD}", "auth", "enable", api="2")
        succeed(one, root, "user", "add", "ann:old")
        succeed(one, root, "user", "grant-role", "ann", "root")
        succeed(one, f"-u=root:{ROOT_PASSWORD}", "user", "add", "ann:old", "--read=/", api="2")
        yield one


def feed(member, line, stdin, api="3"):
    main = v2_etcdctl.main if api == "2" else etcdctl.main
    code, _, err = run([f"--endpoints={member.client_url}", *line.split()], {}, stdin, "/", main)
    return code, err.decode()


@pytest.mark.parametrize("encoding", ENCODINGS)
@pytest.mark.parametrize(
    ("api", "line", "count"),
    [
        ("3", "--user=root user passwd ann --interactive=false", 1),
        ("3", "--user=root user passwd ann", 2),
        ("2", "--username=root user passwd ann", 1),
    ],
)
def test_a_login_and_a_new_password_are_read_in_any_encoding(member, encoding, api, line, count):
    password = f"nëw {encoding} {count}"
    text = f"{ROOT_PASSWORD}\r\n" + f"{password}\r\n" * count
    assert feed(member, line, text.encode(encoding), api) == (0, "")
    if api == "2":
        succeed(member, f"--username=ann:{password}", "ls", api="2")
    else:
        succeed(member, f"--user=ann:{password}", "get", "key")


@pytest.mark.parametrize("encoding", ENCODINGS)
def test_a_password_may_follow_a_transaction(member, encoding):
    text = f'mod("key") > "-1"\n\nput key value\n\n\n{ROOT_PASSWORD}\n'
    assert feed(member, "--user=root txn", text.encode(encoding)) == (0, "")


@pytest.mark.parametrize(
    "stdin", ["new\n".encode("utf-16")[:-3], "пароль1\n".encode("utf-16-le"), b"new-\0\n"]
)
def test_a_file_that_is_no_text_does_not_lock_root_out(member, stdin):
    words = [f"--endpoints={member.client_url}", f"--user=root:{ROOT_PASSWORD}"]
    code, _, err = run([*words, "user", "passwd", "root", "--interactive=false"], {}, stdin, "/")
    assert (code, b"save the file as UTF-8" in err) == (3, True)
    succeed(member, f"--user=root:{ROOT_PASSWORD}", "get", "key")
