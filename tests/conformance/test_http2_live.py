"""TLS ports prefer HTTP/2 and serve every API over it, on etcdpy and on the real etcd.

Source: spec/v3/rpc.md section 1, spec/v2/tls.md section 3.
"""

import json
import subprocess
from base64 import b64encode
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from etcdpy.pb import rpc_pb2 as rpc
from tests.harness.certificates import client_context
from tests.harness.deadlines import DEADLINE_S
from tests.harness.http2 import FORM, Http2Client
from tests.harness.ports import free_port
from tests.harness.process import Kind, wait_until
from tests.harness.proxy import GrpcProxy
from tests.harness.secure import Files, SecureMember
from tests.harness.secure_v2_proxy import SecureProxy

pytest_plugins = ("tests.harness.plugin",)

ORIGIN = "https://app.example:443"
HEALTH = "/grpc.health.v1.Health/"
SERVING = b"\0\0\0\0\2\x08\x01"


@dataclass
class Server:
    """A member with mutual TLS on its client and metrics ports."""

    member: SecureMember
    files: Files
    metrics_port: int

    def connect(self, port: int = 0) -> Http2Client:
        return Http2Client(port or self.member.client_port, self.files.context())

    def curl(self, path: str, *options: str, data: bytes | None = None) -> bytes:
        command = ["curl", "-sS", "--cacert", str(self.files.authority.path), *options]
        command += ["--cert", str(self.files.client.cert), "--key", str(self.files.client.key)]
        command += [] if data is None else ["--data-binary", "@-"]
        command += ["-w", "\nHTTP/%{http_version} %{http_code}", self.member.client_url + path]
        return subprocess.check_output(command, input=data, timeout=DEADLINE_S)


@pytest.fixture(scope="module")
def server(kind: Kind, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    directory = tmp_path_factory.mktemp(kind)
    files = Files.make(directory / "files")
    port = free_port()
    options = [f"--listen-metrics-urls=https://127.0.0.1:{port}", f"--cors={ORIGIN}"]
    options += ["--host-whitelist=other.example", *files.flags()]
    with SecureMember(kind, directory / "member", *options, tls=files.context()) as member:
        yield Server(member.start(), files, port)


@pytest.fixture
def client(server: Server) -> Iterator[Http2Client]:
    with server.connect() as client:
        yield client


def encode(text: str) -> str:
    return b64encode(text.encode()).decode()


def test_one_connection_carries_grpc_json_and_v2(client: Http2Client) -> None:
    put = rpc.PutRequest(key=b"mixed", value=b"1").SerializeToString()
    assert client.call("/etcdserverpb.KV/Put", put).trailers["grpc-status"] == "0"
    found = client.request("POST", "/v3/kv/range", json.dumps({"key": encode("mixed")}).encode())
    assert found.json()["kvs"][0]["value"] == encode("1")
    assert client.request("PUT", "/v2/keys/mixed", b"value=2", FORM).status == 201
    assert client.request("GET", "/health").json()["health"] == "true"
    assert b"etcd_server_has_leader 1" in client.request("GET", "/metrics").body
    assert client.call(HEALTH + "Check").body == SERVING


@pytest.mark.slow
@pytest.mark.parametrize(
    ("method", "path"),
    [
        ("GET", "/version"),
        ("POST", "/version"),
        ("GET", "/health"),
        ("GET", "/nothing"),
        ("POST", "/etcdserverpb.KV/Range"),
        ("GET", "/v2/keys/missing"),
        ("GET", "/v2/keys"),
        ("HEAD", "/v2/keys"),
        ("GET", "/v2//keys?a=b"),
        ("OPTIONS", "/v2/keys"),
        ("GET", "/v2/members"),
        ("GET", "/v3/kv/range"),
    ],
)
def test_responses_equal_those_over_http_1(
    server: Server, client: Http2Client, method: str, path: str
) -> None:
    with server.member.connect() as connection:
        expected = connection.request(method, path, headers={"Origin": ORIGIN})
    reply = client.request(method, path, headers={"origin": ORIGIN})
    assert (reply.status, reply.body) == (expected.status, expected.body)
    assert reply.headers["access-control-allow-origin"] == ORIGIN
    names = {name.lower() for name in expected.headers} - {"transfer-encoding"}
    assert names == set(reply.headers) - {":status"}
    for name in names - {"date", "x-raft-index"}:
        assert reply.headers[name] == expected.headers[name]


def test_other_origins_get_no_cors_headers(kind: Kind, client: Http2Client) -> None:
    reply = client.request("GET", "/version", headers={"origin": "https://other.example"})
    assert reply.status == (200 if kind is Kind.ETCD else 403)
    assert "access-control-allow-origin" not in reply.headers


def check_v2_watches(client: Http2Client, key: str) -> None:
    poll = client.open("GET", f"/v2/keys/{key}?wait=true")
    streamed = client.open("GET", f"/v2/keys/{key}?wait=true&stream=true")
    client.wait(lambda: poll.headers and streamed.headers)
    values = ["1", "2" * 100_000]
    for value in values:
        assert client.request("PUT", f"/v2/keys/{key}", f"value={value}".encode(), FORM).is_ended
    assert client.finish(poll).json()["node"]["value"] == "1"
    client.wait(lambda: streamed.body.count(b"\n") == 2)
    assert [event["node"]["value"] for event in streamed.lines()] == values
    client.cancel(streamed)


def test_v2_long_polls_and_streamed_watches(client: Http2Client) -> None:
    check_v2_watches(client, "watched")

    def is_unwatched() -> bool:
        return not client.request("GET", "/v2/stats/store").json()["watchers"]

    wait_until(is_unwatched, DEADLINE_S, "the reset has ended the watch")


def test_gateway_streams_in_both_directions(client: Http2Client) -> None:
    watch = client.open("POST", "/v3/watch", is_last=False)
    for count, key in enumerate(("first", "second"), 1):
        create = {"create_request": {"key": encode(key)}}
        client.send(watch, json.dumps(create).encode(), is_last=False)
        client.wait(lambda count=count: len(watch.lines()) == count)  # type: ignore[misc]
    client.request("POST", "/v3/kv/put", json.dumps({"key": encode("second")}).encode())
    client.wait(lambda: len(watch.lines()) == 3)
    first, second, change = (line["result"] for line in watch.lines())
    assert first["created"]
    assert change["watch_id"] == second["watch_id"]
    assert change["events"][0]["kv"]["key"] == encode("second")


def test_gateway_bodies_larger_than_the_window(client: Http2Client) -> None:
    pair = {"key": encode("large"), "value": encode("v" * 1_000_000)}
    assert client.request("POST", "/v3/kv/put", json.dumps(pair).encode()).status == 200
    found = client.request("POST", "/v3/kv/range", json.dumps({"key": pair["key"]}).encode())
    assert found.json()["kvs"][0]["value"] == pair["value"]


def test_expect_100_continue(client: Http2Client) -> None:
    reply = client.open("PUT", "/v2/keys/asked", FORM | {"expect": "100-continue"}, is_last=False)
    client.wait(lambda: reply.is_continued)
    client.send(reply, b"value=1")
    assert client.finish(reply).status == 201


@pytest.mark.etcd_since("3.5")
def test_curl_gets_http_2(server: Server) -> None:
    grpc = ("--http2", "-H", "content-type: application/grpc")
    assert server.curl(HEALTH + "Check", *grpc, data=bytes(5)) == SERVING + b"\nHTTP/2 200"
    assert server.curl(HEALTH + "Check", *grpc).endswith(b"HTTP/2 405")  # gRPC needs POST
    assert server.curl("/v2/keys/curl", "-XPUT", data=b"value=1").endswith(b"HTTP/2 201")
    assert server.curl("/v2/keys/curl", "--head").endswith(b"HTTP/2 200")
    assert server.curl("/version", "--http1.1").endswith(b"HTTP/1.1 200")


@pytest.mark.etcd_since("3.5.30")
def test_health_list_names_the_server_as_a_whole(client: Http2Client) -> None:
    reply = client.call(HEALTH + "List")
    assert reply.trailers["grpc-status"] == "0"
    assert reply.body == b"\0\0\0\0\x08" + b"\x0a\x06" + b"\x0a\x00" + b"\x12\x02\x08\x01"


def test_the_metrics_port_serves_http_2_but_no_grpc(server: Server) -> None:
    with server.connect(server.metrics_port) as client:
        assert client.request("GET", "/health").status == 200
        assert b"etcd_server_has_leader 1" in client.request("GET", "/metrics").body
        assert client.call(HEALTH + "Check").status == 404


def test_the_v2_proxy_serves_http_2(server: Server, kind: Kind, tmp_path: Path) -> None:
    shared = [] if kind is Kind.ETCD else ["--proxy-coalesce"]
    options = [*server.files.flags(), *shared]
    with SecureProxy(
        kind, tmp_path, [server.member], *options, tls=server.files.context()
    ) as proxy:
        proxy.start()
        with server.connect(proxy.client_port) as client:
            if kind is Kind.ETCDPY:  # etcd's proxy holds back the head of a watch
                check_v2_watches(client, "proxied")
            unsized = client.open("PUT", "/v2/keys/unsized", FORM, is_last=False)
            client.send(unsized, b"value=" + b"v" * 1_500_000)
            assert len(client.finish(unsized).json()["node"]["value"]) == 1_500_000
            assert client.request("HEAD", "/v2/keys/unsized").status == 200
            assert client.request("GET", "/v2/keys/missing").json()["errorCode"] == 100


@pytest.mark.etcd_since("3.5")
def test_the_grpc_proxy_serves_http_2(server: Server, kind: Kind, tmp_path: Path) -> None:
    files = server.files
    nameless = files.authority.issue("nameless")
    options = [*files.server.flags(), f"--cacert={files.authority.path}"]
    options += [f"--cert={nameless.cert}", f"--key={nameless.key}"]
    options += [f"--trusted-ca-file={files.authority.path}"]
    with GrpcProxy(kind, tmp_path, [server.member], *options) as proxy:
        proxy.launch()
        proxy.wait_for_log("started gRPC proxy", deadline_s=DEADLINE_S)
        with server.connect(proxy.client_port) as client:
            reply = client.call("/etcdserverpb.KV/Range", b"\x0a\x01k")
            assert reply.trailers["grpc-status"] == "0"
            # etcd's proxy hands every HTTP/2 connection to its gRPC server.
            assert client.request("GET", "/health").status == (415 if kind is Kind.ETCD else 200)


def test_certificates_and_passwords_identify_users(server: Server, client: Http2Client) -> None:

    root = {"authorization": "Basic " + encode("root:secret")}
    user = json.dumps({"user": "root", "password": "secret"}).encode()
    assert client.request("PUT", "/v2/auth/users/root", user).status == 201
    assert client.request("PUT", "/v2/auth/enable").status == 200
    context = client_context(server.files.authority, server.files.authority.issue("root", "root"))
    try:
        assert client.request("GET", "/v2/auth/users").status == 401
        assert client.request("GET", "/v2/auth/users", headers=root).status == 200
        assert client.request("GET", "/v2/auth/users").status == 401
        with Http2Client(server.member.client_port, context) as certified:
            assert certified.request("GET", "/v2/auth/users").status == 200
    finally:
        assert client.request("DELETE", "/v2/auth/enable", headers=root).status == 200
