"""A v2 key can have 400 levels. A deeper one that is already stored can be saved and deleted."""

import json
import resource
import socket
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.harness.auth_requests import etcdctl, succeed
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member
from tests.harness.releases import RELEASE_1, unpack_release

pytestmark = [
    pytest.mark.skipif(sys.platform != "linux", reason="limits another process's memory"),
    # The commands run in this process, and `snapshot save` leaves its socket to the exit.
    pytest.mark.filterwarnings("ignore::ResourceWarning"),
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]

DEEPEST = "/d" * 400
STORED = "/deep" + "/a" * 49_999
#: What a member may allocate after its start. The paths of `STORED`'s ancestors take 2.5 GB.
ROOM_BYTES = 1 << 30


@pytest.fixture(autouse=True)
def restore_recursion_limit() -> Iterator[None]:
    """Undo what a command that reads a deep listing does to this process."""
    limit = sys.getrecursionlimit()
    yield
    sys.setrecursionlimit(limit)


@pytest.fixture(scope="module")
def member(tmp_path_factory) -> Iterator[Member]:
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("deep")) as member:
        yield member.start()


@pytest.fixture
def upgraded(tmp_path) -> Iterator[Member]:
    """A member with limited memory, and with keys that release 1.0.0 has accepted."""
    with Member(Kind.ETCDPY, tmp_path / "member", "--snapshot-count=20") as member:
        current = member.sources
        member.sources = unpack_release(RELEASE_1)
        member.start()
        for key in (STORED, "/other" + "/a" * 599):
            assert member.request("PUT", f"/v2/keys{key}", {"value": "v"}).status == 201
        member.stop()
        member.sources = current
        member.start()
        pages = int(Path(f"/proc/{member.pid}/statm").read_text().split()[0])
        limit = pages * resource.getpagesize() + ROOM_BYTES
        resource.prlimit(member.pid, resource.RLIMIT_AS, (limit, limit))
        yield member


@pytest.mark.parametrize("api", ["/v2/keys", "/v2/raw"])
@pytest.mark.parametrize(("method", "key"), [("PUT", "/x" * 401), ("POST", "/x" * 400 + "/")])
def test_a_write_beyond_400_levels_is_refused(member, api, method, key):
    form = {"value": "v"} if api == "/v2/keys" else {"v": ""}
    response = member.request(method, api + key, form)
    assert (response.status, response.json()["errorCode"]) == (400, 209)
    assert "at most 400 levels" in response.json()["cause"]
    assert member.request("GET", "/v2/keys/x").status == 404


def test_a_post_can_create_the_last_level(member):
    assert member.request("POST", "/v2/keys" + "/q" * 399, {"value": "v"}).status == 201


@pytest.mark.slow
def test_the_commands_work_at_400_levels(member, tmp_path):
    def run(*arguments):
        return succeed(member, *arguments, api="2")

    run("set", DEEPEST, "v")
    assert run("ls", "-r", "/d").splitlines()[-1] == DEEPEST
    assert f'"key":"{DEEPEST}"' in run("-o", "json", "ls", "-r", "/d")
    file = tmp_path / "export.yaml"
    file.write_text(run("export", "/d"))
    run("rm", "-r", "/d")
    assert f"+ {DEEPEST}\n" in run("diff", str(file))
    run("import", str(file))
    assert run("get", DEEPEST) == "v\n"

    code, _, errors = etcdctl(member, "import", str(file), "--dest-prefix=/e/f", api="2")
    assert code != 0
    assert "more than 400 levels" in errors
    assert member.request("GET", "/v2/keys/e").status == 404


def test_a_snapshot_of_etcd_with_a_deeper_key_is_not_imported_in_part(member, tmp_path):
    never = "0001-01-01T00:00:00Z"
    children = {
        name: {"Path": path, "Value": "v", "Children": None, "ExpireTime": never}
        for name, path in (("a", "/snap/a"), ("b", "/snap" + "/b" * 400))
    }
    file = tmp_path / "snapshot"
    file.write_text(json.dumps({"Root": {"Children": children}}))
    _, _, errors = etcdctl(member, "import", f"--snap={file}", api="2")
    assert "more than 400 levels" in errors
    assert member.request("GET", "/v2/keys/snap").status == 404


@pytest.mark.slow
def test_a_stored_key_of_50000_levels_is_read_saved_and_deleted(upgraded, tmp_path):
    assert upgraded.request("GET", f"/v2/keys{STORED}").json()["node"]["value"] == "v"
    raw = upgraded.request("GET", "/v2/raw/deep/")
    assert raw.body == STORED.removeprefix("/deep/").encode() + b"=v\n"
    succeed(upgraded, "snapshot", "save", str(tmp_path / "backup.db"))
    succeed(upgraded, "snapshot", "status", str(tmp_path / "backup.db"))
    for number in range(25):
        upgraded.request("PUT", "/v2/keys/expiring", {"value": str(number), "ttl": "9000"})
    upgraded.wait_for_log("saved snapshot")
    upgraded.stop()
    upgraded.start()
    assert upgraded.request("DELETE", f"/v2/keys{STORED}").status == 200
    succeed(upgraded, "rm", "-r", "/deep", api="2")
    assert upgraded.request("GET", "/v2/keys/deep").status == 404


def test_ls_lists_a_deeper_key_or_names_it(upgraded):
    for options in ((), ("-o", "json")):
        assert "/other" + "/a" * 599 in succeed(upgraded, *options, "ls", "-r", "/other", api="2")
    for arguments in (("ls", "-r", "/"), ("export", "/")):
        code, _, errors = etcdctl(upgraded, *arguments, api="2")
        assert code != 0
        assert "the key /deep/a/a/" in errors
        assert "etcdctl rm -r" in errors
        assert "Traceback" not in errors


@pytest.mark.soak
def test_the_whole_listing_of_50000_levels_is_sent(upgraded):
    with socket.create_connection(("127.0.0.1", upgraded.client_port), DEADLINE_S) as client:
        client.sendall(b"GET /v2/keys/deep?recursive=true HTTP/1.1\r\nHost: localhost\r\n")
        client.sendall(b"Connection: close\r\n\r\n")
        size = 0
        tail = b""
        while data := client.recv(1 << 20):
            size += len(data)
            tail = tail[-10:] + data[-10:]
    assert size > 2_500_000_000
    assert tail.endswith(b"}\n\r\n0\r\n\r\n")
