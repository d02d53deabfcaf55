"""`--cors` and `--host-whitelist` hold on each path through a member and a v2 proxy."""

from contextlib import closing
from http.client import HTTPConnection

import pytest

from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member
from tests.harness.proxy import Proxy
from tests.server.console.requests import base64, send

LISTED = "http://127.0.0.1:1"
FOREIGN = "http://127.0.0.1:2"
MEMBER_ONLY = "http://127.0.0.1:3"
ALLOWED = "Access-Control-Allow-Origin"
WEBSOCKET = {
    "Connection": "Upgrade",
    "Upgrade": "websocket",
    "Sec-WebSocket-Version": "13",
    "Sec-WebSocket-Key": base64("sixteen letters!"),
}


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    flags = f"--cors={LISTED},{MEMBER_ONLY}", "--host-whitelist=127.0.0.1"
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("member"), *flags) as made:
        yield made.start()


@pytest.fixture(scope="module")
def proxy(member, tmp_path_factory):
    flags = f"--cors={LISTED}", "--proxy-coalesce"
    with Proxy(Kind.ETCDPY, tmp_path_factory.mktemp("proxy"), [member], *flags) as made:
        yield made.start()


def connect(server):
    return closing(HTTPConnection("127.0.0.1", server.client_port, timeout=DEADLINE_S))


def read_head(connection, target, headers):
    connection.request("GET", target, headers=headers)
    return connection.getresponse()


@pytest.mark.parametrize(
    ("target", "host"),
    [
        ("/v2/keys/a", "rebound.test"),
        ("/v2/keys/%61", "rebound.test"),
        ("http://rebound.test/v2/keys/a", "127.0.0.1"),
    ],
)
def test_a_write_for_another_host_changes_nothing(member, target, host):
    assert send(member.client_url, "PUT", target, {"Host": host}).status == 421
    assert send(member.client_url, "GET", "/v2/keys/a?quorum=true").status == 404


@pytest.mark.parametrize(("origin", "status"), [(LISTED, 101), (FOREIGN, 403)])
def test_only_a_listed_origin_may_open_a_websocket(member, origin, status):
    with connect(member) as connection:
        assert read_head(connection, "/v3/watch", WEBSOCKET | {"Origin": origin}).status == status


@pytest.mark.parametrize("server", ["member", "proxy"])
@pytest.mark.parametrize("method", ["GET", "OPTIONS"])
def test_another_origin_gets_no_cors_header(request, server, method):
    url = request.getfixturevalue(server).client_url
    assert send(url, method, "/v2/keys/", {"Origin": LISTED}).headers[ALLOWED] == LISTED
    assert "Access-Control" not in str(send(url, method, "/v2/keys/", {"Origin": FOREIGN}).headers)


def test_a_shared_watch_does_not_pass_on_the_cors_headers_of_another_origin(proxy):
    target = "/v2/keys/b?wait=true"
    with connect(proxy) as first, connect(proxy) as second:
        assert read_head(first, target, {"Origin": MEMBER_ONLY}).headers[ALLOWED] == MEMBER_ONLY
        assert ALLOWED not in read_head(second, target, {"Origin": FOREIGN}).headers
