"""Other web pages are rejected on each path through a member and a v2 proxy, and no client is."""

import shutil
import subprocess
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
PROXY_ONLY = "http://127.0.0.1:4"
ALLOWED = "Access-Control-Allow-Origin"
BROWSER = {"User-Agent": "Mozilla/5.0 (X11; Linux x86_64)", "Accept-Language": "en"}
#: Firefox 153 sends these whatever a page asks for, and so does Python's requests.
KEEP_ALIVE = {"Accept-Encoding": "gzip, deflate", "Connection": "keep-alive"}
#: The `fetch` of Node.js 26 sends these. It adds Sec-Fetch-Mode only for HTTPS and loopback URLs.
NODE_JS = {
    "connection": "keep-alive",
    "accept": "*/*",
    "accept-language": "*",
    "user-agent": "node",
    "accept-encoding": "gzip, deflate",
}
WEBSOCKET = {
    "Connection": "Upgrade",
    "Upgrade": "websocket",
    "Sec-WebSocket-Version": "13",
    "Sec-WebSocket-Key": base64("sixteen letters!"),
}


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    flags = f"--cors={LISTED},{MEMBER_ONLY},https://app.test:443", "--host-whitelist=127.0.0.1"
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("member"), *flags) as made:
        yield made.start()


@pytest.fixture(scope="module")
def proxy(member, tmp_path_factory):
    flags = f"--cors={LISTED},{PROXY_ONLY}", "--proxy-coalesce"
    with Proxy(Kind.ETCDPY, tmp_path_factory.mktemp("proxy"), [member], *flags) as made:
        yield made.start()


@pytest.fixture(scope="module")
def plain_member(tmp_path_factory):
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("plain")) as made:
        yield made.start()


@pytest.fixture(scope="module")
def plain_proxy(plain_member, tmp_path_factory):
    with Proxy(Kind.ETCDPY, tmp_path_factory.mktemp("plain-proxy"), [plain_member]) as made:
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
        assert (
            read_head(connection, "/v3/watch", BROWSER | WEBSOCKET | {"Origin": origin}).status
            == status
        )


@pytest.mark.parametrize("server", ["member", "proxy"])
@pytest.mark.parametrize("method", ["GET", "OPTIONS"])
def test_another_origin_is_rejected_without_cors_headers(request, server, method):
    url = request.getfixturevalue(server).client_url
    assert send(url, method, "/v2/keys/", {"Origin": LISTED}).headers.get_all(ALLOWED) == [LISTED]
    reply = send(url, method, "/v2/keys/", {"Origin": FOREIGN})
    assert reply.status == 403
    assert "Access-Control" not in str(reply.headers)


def test_a_page_on_the_default_port_can_be_listed(member):
    reply = send(member.client_url, "GET", "/v2/keys/", {"Origin": "https://app.test"})
    assert reply.headers[ALLOWED] == "https://app.test"


@pytest.mark.parametrize("origin", [MEMBER_ONLY, PROXY_ONLY])
def test_both_the_proxy_and_the_member_must_list_an_origin(proxy, origin):
    assert send(proxy.client_url, "PUT", "/v2/keys/c", {"Origin": origin}).status == 403


def test_a_shared_watch_does_not_pass_on_the_cors_headers_of_another_origin(proxy):
    target = "/v2/keys/b?wait=true"
    with connect(proxy) as first, connect(proxy) as second:
        assert read_head(first, target, {"Origin": LISTED}).headers[ALLOWED] == LISTED
        assert ALLOWED not in read_head(second, target, {"Origin": PROXY_ONLY}).headers


@pytest.mark.parametrize("server", ["plain_member", "plain_proxy"])
@pytest.mark.parametrize("target", ["/v2/keys/", "/metrics"])
@pytest.mark.parametrize(
    ("headers", "status"), [({}, 200), ({"Origin": FOREIGN}, 403), ({"Host": "rebound.test"}, 421)]
)
def test_by_default_only_the_own_origin_is_served(request, server, target, headers, status):
    url = request.getfixturevalue(server).client_url
    reply = send(url, "GET", target, BROWSER | headers)
    assert reply.status == status
    assert ALLOWED not in reply.headers


@pytest.mark.parametrize("server", ["plain_member", "plain_proxy"])
@pytest.mark.parametrize("target", ["/health", "/health?serializable=true", "/livez", "/readyz"])
@pytest.mark.parametrize("headers", [{"Origin": FOREIGN}, {"Host": "etcd.test"}])
def test_a_monitor_that_poses_as_a_browser_can_check_the_health(request, server, target, headers):
    reply = send(request.getfixturevalue(server).client_url, "GET", target, BROWSER | headers)
    assert reply.status == 200
    assert ALLOWED not in reply.headers


def test_a_listed_page_can_read_through_a_reverse_proxy_on_its_own_host(tmp_path):
    with Member(Kind.ETCDPY, tmp_path, "--cors=http://app.test:8080") as member:
        url = member.start().client_url
        # A browser sends no Origin with such a GET. nginx's $host has no port.
        for host, status in (("app.test:8080", 200), ("app.test", 200), ("rebound.test", 421)):
            assert send(url, "GET", "/v2/keys/", BROWSER | {"Host": host}).status == status


def test_the_peer_port_serves_no_browser(plain_member):
    assert send(plain_member.peer_url, "GET", "/members").status == 200
    reply = send(plain_member.peer_url, "GET", "/members", BROWSER)
    assert (reply.status, b"--listen-client-urls" in reply.body) == (403, True)


@pytest.mark.parametrize("server", ["plain_member", "plain_proxy"])
@pytest.mark.parametrize(
    "headers",
    [
        {"User-Agent": "curl/8.14.1"},
        {"User-Agent": "python-requests/2.32.5"} | KEEP_ALIVE,
        NODE_JS,
        {"User-Agent": "Mozilla/5.0 (Windows NT; Windows NT 10.0; en-US) WindowsPowerShell/5.1"},
        {"User-Agent": "Mozilla/5.0", "Accept-Language": "en-US,*", "Connection": "Keep-Alive"},
    ],
    ids=["curl", "requests", "Node.js", "PowerShell", "Qt"],
)
def test_other_clients_may_use_any_host_name(request, server, headers):
    url = request.getfixturevalue(server).client_url
    assert send(url, "PUT", "/v2/raw/d", headers | {"Host": "etcd.default.svc"}, 1).status < 300


#: Prints the status of a request to the URL, whose host name leads to 127.0.0.1.
FETCH = """
const dns = require("node:dns");
const lookup = dns.lookup;
dns.lookup = (_, options, callback) => lookup("127.0.0.1", options, callback);
fetch(process.argv[1]).then((response) => process.stdout.write(`${response.status}`));
"""


@pytest.mark.skipif(not shutil.which("node"), reason="needs Node.js")
@pytest.mark.parametrize("server", ["plain_member", "plain_proxy"])
def test_the_fetch_of_node_js_may_use_any_host_name(request, server):
    url = request.getfixturevalue(server).client_url.replace("127.0.0.1", "etcd.test")
    command = ["node", "-e", FETCH, f"{url}/v2/keys/"]
    assert subprocess.check_output(command, text=True, timeout=DEADLINE_S) == "200"


@pytest.mark.parametrize("server", ["plain_member", "plain_proxy"])
@pytest.mark.parametrize("agent", ["curl/8", "node", "Mozilla/5.0", ""])
@pytest.mark.parametrize("language", ["en-US,en;q=0.9", "*", ""])
def test_a_page_in_firefox_cannot_pose_as_another_client(request, server, agent, language):
    url = request.getfixturevalue(server).client_url
    headers = KEEP_ALIVE | {"User-Agent": agent, "Accept-Language": language}
    assert send(url, "GET", "/v2/keys/", headers | {"Host": "rebound.test"}).status == 421
    assert send(url, "GET", "/v2/keys/", headers).status == 200


def test_a_page_in_firefox_cannot_pose_as_node_js(plain_member):
    """A page chooses the spelling of the headers that it may set, and only of those."""
    chosen = {name: NODE_JS[name] for name in ("accept", "accept-language", "user-agent")}
    headers = chosen | KEEP_ALIVE | {"Host": "rebound.test"}
    assert send(plain_member.client_url, "GET", "/v2/keys/", headers).status == 421


def test_a_websocket_library_may_make_up_an_origin(plain_member):
    headers = WEBSOCKET | {"Host": "etcd.default.svc", "Origin": "http://localhost"}
    with connect(plain_member) as connection:
        assert read_head(connection, "/v3/watch", headers).status == 101
