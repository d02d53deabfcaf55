"""Accounting and limits of a real member, on the transports that need sockets."""

import asyncio
import json
from base64 import b64encode
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection, HTTPResponse
from pathlib import Path
from typing import Any, cast
from urllib.parse import urlsplit

import pytest
from websockets.sync.client import connect as connect_websocket

import etcdpy
from etcdpy.http.usage.clients import Client
from etcdpy.http.usage.summary import Counts, Snapshot
from etcdpy.http.usage.usage import Usage
from etcdpy.server.embedded.server import slot_of
from etcdpy.server.member.member import Member
from tests.harness.http2 import Http2Client
from tests.harness.ports import free_port
from tests.harness.process import wait_until
from tests.harness.raw_http import FORM_HEAD, ask, request
from tests.harness.secure import Files
from tests.http.backend import TreeBackend
from tests.http.usage.metered import connect_v2
from tests.tree import writes

ME = Client("address", b"127.0.0.1")


def enable_auth(backend: TreeBackend, headers: bytes) -> None:
    """Enable authentication, with root's password already verified."""
    for path, value in (
        (b"/2/enabled", b"true"),
        (b"/2/users/root", b'{"user":"root","password":"","roles":["root"]}'),
    ):
        writes.set_(backend.tree, path, value=value, now_ns=1)
    user = backend.access.v2.store.find_user("root")
    assert user is not None
    backend.access.v2.credential_cache.add(headers, user)


class Running:
    """An embedded member, and an HTTP client of it."""

    def __init__(self, server: etcdpy.Server) -> None:
        self.url = server.client_url
        instance = slot_of(server).instance
        assert instance is not None
        assert instance.member is not None
        self.member: Member = instance.member
        self._loop = cast(asyncio.AbstractEventLoop, instance.loop)

    def connect(self) -> HTTPConnection:
        return HTTPConnection(urlsplit(self.url).netloc, timeout=30)

    def send(self, method: str, path: str, body: str = "", user: str = "") -> HTTPResponse:
        headers = {"Content-Type": "application/x-www-form-urlencoded"}
        if "/auth/" in path:
            headers["Content-Type"] = "application/json"
        if user:
            headers["Authorization"] = "Basic " + b64encode(user.encode()).decode()
        with closing(self.connect()) as connection:
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            self.body = response.read()
        return response

    def snapshot(self) -> Snapshot:
        async def take_snapshot() -> Snapshot:
            self.member._timers.stop()  # the window must not move on a slow machine
            self.member.usage.tick(0)
            return self.member.usage.snapshot()

        return asyncio.run_coroutine_threadsafe(take_snapshot(), self._loop).result(30)

    def counts(self) -> dict[Client, Counts]:
        return {each.client: each.counts for each in self.snapshot().clients}


def start(**settings: Any) -> Iterator[Running]:
    with etcdpy.Server(bcrypt_cost=4, **settings) as server:
        running = Running(server)
        running.snapshot()
        yield running


@pytest.fixture
def member() -> Iterator[Running]:
    yield from start()


@pytest.fixture
def limited() -> Iterator[Running]:
    yield from start(client_rate_limit=1)


def encode(text: str) -> str:
    return b64encode(text.encode()).decode()


def test_the_gateway_and_a_lock_count_once_for_the_real_client(member: Running) -> None:
    assert member.send("POST", "/v3/kv/put", json.dumps({"key": encode("/a/b")})).status == 200
    assert member.send("POST", "/v3/lock/lock", json.dumps({"name": encode("l")})).status == 200
    for path in ("/health", "/metrics", "/version"):
        assert member.send("GET", path).status == 200
    snapshot = member.snapshot()
    assert [(each.client, each.counts[:2]) for each in snapshot.clients] == [(ME, (2, 2))]
    assert {each.prefix for each in snapshot.prefixes} == {("v3", b"/a/"), ("v3", b"l/")}


def test_a_declared_length_is_not_counted(member):
    headers = FORM_HEAD + b"Content-Length: %d\r\n" % (2**63 - 1)
    for target in (b"/v2/keys/a", b"/v2/members", b"/v3/kv/put"):
        for method in (b"GET", b"PUT", b"POST"):
            ask(urlsplit(member.url).port, request(method, target, headers))
    assert 0 < member.counts()[ME].bytes_in < 1000


def test_v2_requests_errors_and_watch_events_are_counted(member: Running) -> None:
    with closing(member.connect()) as watch:
        watch.request("GET", "/v2/keys/a?wait=true&recursive=true")
        response = watch.getresponse()
        assert member.snapshot().prefixes[0].counts.watchers == 1
        member.send("PUT", "/v2/keys/a/b", "value=1")
        bytes_out = len(member.body) + len(response.read())
    for path in ("/v2/keys/a/b", "/v2/keys/a/missing", "/v2/keys/a/b?quorum=maybe"):
        member.send("GET", path)
        bytes_out += len(member.body)
    member.send("GET", "/v2/members")
    snapshot = member.snapshot()
    ((prefix, counts),) = snapshot.prefixes
    assert (prefix, counts[:2], counts.bytes_out) == (("v2", b"/a/"), (5, 1), bytes_out)
    assert (snapshot.totals[:3], snapshot.watchers) == ((6, 1, 1), 0)


def test_the_target_and_the_body_of_a_v2_write_count_as_bytes_in(member: Running) -> None:
    member.send("PUT", "/v2/keys/a", "value=1")
    assert member.counts()[ME].bytes_in == len("/v2/keys/a") + len("value=1")


def test_raw_requests_and_waits_are_counted_once(member: Running) -> None:
    member.send("PUT", "/v2/raw/a/b", "1")
    index = member.send("GET", "/v2/raw/a/").getheader("X-Etcd-Index")
    with closing(member.connect()) as waiting:
        waiting.request("GET", f"/v2/raw/a/?after={index}")
        wait_until(lambda: member.snapshot().watchers == 1, 30, "the wait")
        member.send("PUT", "/v2/raw/a/b", "2")
        assert waiting.getresponse().read() == b"b=2\n"
    snapshot = member.snapshot()
    ((prefix, counts),) = snapshot.prefixes
    assert (prefix, counts[:2], snapshot.watchers) == (("v2", b"/a/"), (4, 2), 0)


def test_raw_requests_are_limited(limited: Running) -> None:
    assert 429 in [limited.send("GET", "/v2/raw/a?after=0").status for _ in range(5)]


def test_a_v2_user_counts_only_with_its_password_and_without_a_store_read(member: Running) -> None:
    member.send("PUT", "/v2/auth/users/root", '{"user":"root","password":"pw"}')
    assert member.send("PUT", "/v2/auth/enable").status == 200
    assert member.send("PUT", "/v2/keys/a", "value=1", "root:wrong").status == 401
    assert member.send("PUT", "/v2/keys/a", "value=1", "root:pw").status == 201
    counts = {client: each.requests for client, each in member.counts().items()}
    assert counts == {ME: 3, Client("user", b"root", "v2"): 1}
    member.send("GET", "/v2/stats/store")
    before = member.body
    assert member.member.v2.access.v2.peek_user(b"Basic " + b64encode(b"root:pw")) == b"root"
    member.send("GET", "/v2/stats/store")
    assert member.body == before


@pytest.mark.parametrize(
    ("method", "path", "body", "api", "field"),
    [
        ("PUT", "/v2/keys/a", "value=1", "v2", ("errorCode", 121)),
        ("POST", "/v3/kv/put", '{"key":"YQ=="}', "v3", ("code", 8)),
    ],
)
def test_http_clients_get_429_with_retry_after(
    limited: Running, *, method: str, path: str, body: str, api: str, field: tuple[str, int]
) -> None:
    responses = (limited.send(method, path, body) for _ in range(100))
    response = next(each for each in responses if each.status >= 400)
    assert (response.status, response.getheader("Retry-After")) == (429, "1")
    assert field in json.loads(limited.body).items()
    assert [limited.send("GET", "/health").status for _ in range(3)] == [200] * 3
    limited.send("GET", "/metrics")
    assert f'etcdpy_rate_limited_requests_total{{api="{api}"}} 1\n'.encode() in limited.body


def test_the_python_client_writes_everything_once_despite_its_limit() -> None:
    settings: dict[str, Any] = {
        "client_rate_limit_overrides": "127.0.0.1=50",
        "client_rate_burst": 1,
    }
    with etcdpy.Server(**settings) as server, etcdpy.Client(server.client_url) as client:
        for _ in range(10):
            client.put("key", "value")
        assert Running(server).member.replica.kv_machine.store.revision == 11


def test_a_v2_client_that_disconnects_during_its_password_check_leaves_no_watcher() -> None:
    async def leave() -> int:
        backend = TreeBackend()
        usage = Usage()
        enable_auth(backend, b"another header")

        async def accept(*_: object) -> bool:
            return True

        backend.access.v2.passwords.check = accept  # type: ignore[method-assign, assignment]
        connection = connect_v2(backend, usage)
        connection.data_received(
            b"GET /v2/keys/a?wait=true HTTP/1.1\r\nHost: h\r\n"
            b"Authorization: Basic cm9vdDpwdw==\r\n\r\n"
        )
        connection.abort()
        while not len(backend.access.v2.credential_cache) > 1:  # noqa: ASYNC110
            await asyncio.sleep(0)
        return usage.watchers_count

    assert asyncio.run(leave()) == 0


def test_v2_and_the_gateway_over_http2_count_for_the_certificate(tmp_path: Path) -> None:
    files = Files.make(tmp_path)
    port = free_port()
    with etcdpy.Server(
        listen_client_urls=f"https://127.0.0.1:{port}",
        advertise_client_urls=f"https://127.0.0.1:{port}",
        cert_file=str(files.server.cert),
        key_file=str(files.server.key),
        trusted_ca_file=str(files.authority.path),
        client_cert_auth=True,
    ) as server:
        member = Running(server)
        member.snapshot()
        with Http2Client(port, files.context()) as client:
            assert client.request("DELETE", "/v2/keys/a/b").status == 404
            assert client.request("POST", "/v3/kv/range", b'{"key":"YQ=="}').status == 200
            counts = {client: each[:2] for client, each in member.counts().items()}
            declared = {"content-length": str(2**63 - 1)}
            client.finish(client.open("GET", "/v2/keys/a", declared, is_last=False))
        assert all(each.bytes_in < 1000 for each in member.counts().values())
    assert counts == {Client("certificate", b"client"): (2, 1)}


def test_a_watch_over_a_websocket_is_counted(member: Running) -> None:
    with connect_websocket(f"ws{member.url[4:]}/v3/watch", proxy=None) as socket:
        socket.send(json.dumps({"create_request": {"key": encode("/a/b")}}))
        assert json.loads(socket.recv(30))["result"]["created"]
        counts = member.counts()
    assert {client: (each.requests, each.watchers) for client, each in counts.items()} == {
        ME: (1, 1)
    }
