"""/v2/auth over a connection: rejections before the body is read, and error responses.

tests/conformance compares each route's responses with etcd's.
Source: spec/v2/auth.md section 3.
"""

import json
from base64 import b64encode
from collections.abc import Iterator
from unittest.mock import Mock

import pytest

from etcdpy.base.error_texts import RAFT_INTERNAL
from etcdpy.base.errors import EtcdError
from etcdpy.server.settings.flags.limits import AUTH_BODY_BYTES_MAX
from etcdpy.server.v2.listing_body import INLINE_LISTING_NODES_MAX
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until
from tests.harness.raw_http import Reply, connect, exchange, read_all, request
from tests.http.backend import TreeBackend
from tests.http.server import ServerThread
from tests.server.v2.member_thread import MemberThread
from tests.tree import writes

ROOT = b"Authorization: Basic %b\r\n" % b64encode(b"root:pw")
ID_LINE = b"X-Etcd-Cluster-Id: "
EXPECT = b"Expect: 100-continue\r\n"


@pytest.fixture
def server() -> Iterator[MemberThread]:
    with MemberThread() as one:
        yield one
        assert one.errors == []


def ask(
    server: MemberThread | ServerThread,
    method: bytes,
    path: bytes,
    headers: bytes = b"",
    body: bytes | None = None,
) -> Reply:
    return exchange(server.port, request(method, b"/v2/auth" + path, headers, body))


def enable(server: MemberThread) -> None:
    body = json.dumps({"user": "root", "password": "pw"}).encode()
    assert ask(server, b"PUT", b"/users/root", b"", body).status == 201
    assert ask(server, b"PUT", b"/enable").status == 200


def enable_with_reading_guest(server: MemberThread) -> None:
    enable(server)
    body = json.dumps({"role": "guest", "grant": {"kv": {"read": ["/*"]}}}).encode()
    assert ask(server, b"PUT", b"/roles/guest", ROOT, body).status == 200


@pytest.mark.parametrize(
    ("path", "status", "has_id"),
    [
        (b"/users/a/b", 400, False),
        (b"/users", 405, False),
        (b"/users/a", 401, False),
        (b"/roles/a", 401, False),
        (b"/enable", 401, False),
    ],
)
def test_the_body_of_an_unauthorized_request_is_not_read(
    server: MemberThread, path: bytes, status: int, has_id: bool
) -> None:
    enable(server)
    reply = ask(server, b"PUT", path, EXPECT, b"{}")
    assert reply.status == status
    assert (ID_LINE in reply.data) is has_id


def test_an_authorized_client_is_sent_100_continue(server: MemberThread) -> None:
    enable(server)
    reply = ask(server, b"PUT", b"/roles/r", ROOT + EXPECT, b'{"role":"r"}')
    assert reply.data.startswith(b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 201 Created\r\n")
    assert ID_LINE in reply.data


@pytest.mark.parametrize("kind", ["user", "role"])
def test_the_body_size_is_limited(server: MemberThread, kind: str) -> None:
    path = f"/{kind}s/x".encode()
    body = json.dumps({kind: "x", "password": "p", "other": ""}).encode()
    filled = body[:-2] + b"v" * (AUTH_BODY_BYTES_MAX - len(body)) + b'"}'
    assert ask(server, b"PUT", path, b"", filled).status == 201
    reply = ask(server, b"PUT", path, b"", filled + b" ")
    assert (reply.status, reply.body) == (400, b'{"message":"http: request body too large"}')


def test_a_truncated_body_is_invalid_json(server: MemberThread) -> None:
    data = request(b"PUT", b"/v2/auth/users/a", b"", b'{"user":"a","password":"p"}')[:-5]
    reply = exchange(server.port, data, half_close=True)
    assert (reply.status, reply.body) == (400, b'{"message":"Invalid JSON in request body."}')


def test_other_responses_include_the_cluster_id(server: MemberThread) -> None:
    for method, path, status in (
        (b"GET", b"/users", 200),
        (b"GET", b"/users?x=%zz", 500),
        (b"GET", b"/users/a", 404),
        (b"PUT", b"/users/a", 400),
        (b"DELETE", b"/enable", 409),
        (b"DELETE", b"/roles/root", 403),
    ):
        reply = ask(server, method, path)
        assert reply.status == status
        assert ID_LINE in reply.data
        assert b"Content-Type: application/json\r\n" in reply.data


def test_a_success_without_a_message_has_an_empty_body(server: MemberThread) -> None:
    enable(server)
    reply = ask(server, b"DELETE", b"/enable", ROOT)
    assert reply.body == b""
    assert b"Content-Length: 0\r\n" in reply.data


def test_a_cluster_failure_is_an_internal_error(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def fail(backend: TreeBackend, command: object, request: object) -> None:
        raise EtcdError(RAFT_INTERNAL, b"etcdserver: request timed out")

    monkeypatch.setattr(TreeBackend, "propose", fail)
    with ServerThread() as server:  # a fake, whose proposals can be made to fail
        reply = ask(server, b"PUT", b"/roles/r", b"", b'{"role":"r"}')
    assert server.errors == []
    assert (reply.status, reply.body) == (500, b'{"message":"Internal Server Error"}')
    assert "got unexpected response error (etcdserver: request timed out)" in caplog.messages


def test_the_first_of_several_headers_counts(server: MemberThread) -> None:
    enable(server)
    wrong = b"Authorization: Basic %b\r\n" % b64encode(b"root:px")
    assert ask(server, b"GET", b"/users", ROOT + wrong).status == 200
    assert ask(server, b"GET", b"/users", wrong + ROOT).status == 401
    assert ask(server, b"GET", b"/users", b"Authorization:\r\n" + ROOT).status == 401


@pytest.mark.parametrize(
    "path",
    [b"/v2//auth/users", b"/v2/auth/./users", b"/v2/auth/roles/../users", b"/v2/auth//users/"],
)
def test_an_unclean_path_does_not_bypass_authorization(server: MemberThread, path: bytes) -> None:
    enable(server)
    for method in (b"GET", b"PUT", b"DELETE"):
        assert exchange(server.port, request(method, path)).status == 301


def test_a_watch_ends_when_its_password_changes(server: MemberThread) -> None:
    enable(server)
    assert ask(server, b"DELETE", b"/roles/guest", ROOT).status == 200
    with connect(server.port) as watch:
        watch.sendall(request(b"GET", b"/v2/keys/a?wait=true", ROOT))
        assert watch.recv(12) == b"HTTP/1.1 200"  # the watch is registered
        body = b'{"user":"root","password":"other"}'
        assert ask(server, b"PUT", b"/users/root", ROOT, body).status == 200
        other = b"Authorization: Basic %b\r\n" % b64encode(b"root:other")
        form = b"Content-Type: application/x-www-form-urlencoded\r\n"
        wrote = exchange(server.port, request(b"PUT", b"/v2/keys/a", other + form, b"value=1"))
        assert wrote.status == 201
        received = read_all(watch)
        assert b'"errorCode":110' in received
        assert b'"action"' not in received


@pytest.mark.interpreted
def test_a_read_is_authorized_again_after_a_wait_for_the_leader(server, monkeypatch) -> None:
    enable_with_reading_guest(server)
    with connect(server.port) as guest:
        with monkeypatch.context() as patch:
            patch.setattr(server.backend, "linearize", spy := Mock())
            guest.sendall(request(b"GET", b"/v2/raw/a?after=0"))
            wait_until(lambda: spy.called, DEADLINE_S, "the wait")
        assert ask(server, b"DELETE", b"/roles/guest", ROOT).status == 200
        (reader,) = spy.call_args.args
        server.call(lambda: reader.set_result(0))
        assert Reply(read_all(guest)).status == 401


def test_a_read_is_authorized_again_after_its_wait(server: MemberThread) -> None:
    enable_with_reading_guest(server)
    tree = server.backend.tree
    with connect(server.port) as guest:
        guest.sendall(request(b"GET", b"/v2/raw/a?after=%d" % tree.index))
        wait_until(lambda: tree.hub.count == 1, DEADLINE_S, "the wait")
        assert ask(server, b"DELETE", b"/roles/guest", ROOT).status == 200
        assert exchange(server.port, request(b"PUT", b"/v2/raw/a", ROOT, b"secret")).status == 201
        assert Reply(read_all(guest)).status == 401


@pytest.mark.parametrize(
    ("permitted", "statuses"), [("/d/*", [200, 200, 401]), ("/d/", [401, 401, 401])]
)
def test_a_raw_listing_needs_the_permission_of_a_recursive_read(
    server: MemberThread, permitted: str, statuses: list[int]
) -> None:
    role = {"role": "r", "permissions": {"kv": {"read": [permitted], "write": []}}}
    user = {"user": "u", "password": "pw", "roles": ["r"]}
    assert ask(server, b"PUT", b"/roles/r", b"", json.dumps(role).encode()).status == 201
    assert ask(server, b"PUT", b"/users/u", b"", json.dumps(user).encode()).status == 200
    exchange(server.port, request(b"PUT", b"/v2/raw/d/k", body=b"1"))
    enable(server)
    login = b"Authorization: Basic %b\r\n" % b64encode(b"u:pw")
    found = [
        exchange(server.port, request(b"GET", b"/v2/raw" + path, login)).status
        for path in (b"/d/", b"/d/k?after=0", b"/?after=0")
    ]
    assert found == statuses
    assert exchange(server.port, request(b"PUT", b"/v2/raw/d/k", login, b"2")).status == 401


@pytest.mark.parametrize(("kind", "built_in_count"), [(b"user", 0), (b"role", 1)])
def test_auth_listings_can_exceed_the_inline_limit_of_key_listings(
    server: MemberThread, kind: bytes, built_in_count: int
) -> None:
    count = INLINE_LISTING_NODES_MAX + 1
    for number in range(count):
        stored = b'{"%b":"%d"}' % (kind, number)
        writes.set_(server.backend.tree, b"/2/%bs/%d" % (kind, number), value=stored, now_ns=0)
    reply = ask(server, b"GET", b"/%bs" % kind)
    assert reply.status == 200
    assert reply.data.count(b'{"%b":' % kind) == count + built_in_count


@pytest.mark.parametrize("is_enabled", [False, True])
def test_any_client_learns_whether_v3_authentication_is_on(
    server: MemberThread, is_enabled: bool
) -> None:
    server.backend.access.v3.users.is_enabled = is_enabled
    assert json.loads(ask(server, b"GET", b"/v3").body) == {"enabled": is_enabled}


def test_root_cannot_be_deleted_while_authentication_is_on(server: MemberThread) -> None:
    enable(server)
    assert ask(server, b"DELETE", b"/users/root", ROOT).status == 403
    assert ask(server, b"GET", b"/users/root", ROOT).status == 200


@pytest.mark.parametrize("path", [b"/users", b"/roles"])
def test_a_list_with_a_malformed_query_fails_as_in_etcd(server: MemberThread, path: bytes) -> None:
    assert ask(server, b"GET", path + b"?a=%zz").status == 500
