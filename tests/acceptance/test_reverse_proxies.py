"""gRPC, JSON, v2 and /health through Caddy, HAProxy and nginx, with TLS on both sides.

The configurations are those of docs/reference/proxies.md, with other ports and paths.
"""

import json
import os
import re
import shutil
import socket
import ssl
import subprocess
from base64 import b64encode
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from queue import SimpleQueue

import grpc
import pytest

from etcdpy.pb import rpc_pb2 as rpc
from tests.harness import raw_http
from tests.harness.certificates import client_context
from tests.harness.client import Connection
from tests.harness.deadlines import DEADLINE_S
from tests.harness.http2 import FORM, GRPC, Http2Client
from tests.harness.nginx import NGINX
from tests.harness.ports import free_port
from tests.harness.process import Kind, tied_to_parent, wait_until
from tests.harness.secure import Files, SecureCluster, SecureMember
from tests.integration.failover.client import Client
from tests.integration.failover.members import (
    HELD,
    PENDING,
    RESENT,
    freeze,
    move_leader,
    read_metric,
)
from tests.style.files import ROOT

pytestmark = pytest.mark.acceptance

PAGE = ROOT / "docs/reference/proxies.md"
#: By program: the language of its block on the page, and its arguments before the file's name.
PROGRAMS = {
    "caddy": ("caddyfile", ["run", "--adapter", "caddyfile", "--config"]),
    "haproxy": ("haproxy", ["-db", "-f"]),
    "nginx": ("nginx", ["-e", "stderr", "-c"]),
}


@dataclass
class Proxied:
    """A running reverse proxy in front of a member."""

    name: str
    port: int
    files: Files

    def connect(self) -> Http2Client:
        return Http2Client(self.port, client_context(self.files.authority))


def write_configuration(proxy: Proxied, member: SecureMember, directory: Path) -> Path:
    files = proxy.files
    cert = files.server.cert.read_bytes()
    key = files.server.key.read_bytes()
    (directory / "proxy.pem").write_bytes(cert)
    (directory / "proxy.key").write_bytes(key)
    (directory / "proxy-with-key.pem").write_bytes(cert + key)
    shutil.copy(files.authority.path, directory / "ca.pem")
    (text,) = re.findall(rf"```{PROGRAMS[proxy.name][0]}\n(.*?)```", PAGE.read_text(), re.DOTALL)
    actual = {":8443": f":{proxy.port}", ":2379": f":{member.client_port}", "/etc/proxy": directory}
    text = re.sub("|".join(actual), lambda found: str(actual[found[0]]), text)
    path = directory / "configuration"
    path.write_text(
        NGINX.format(directory=directory, server=text) if proxy.name == "nginx" else text
    )
    return path


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> Files:
    return Files.make(tmp_path_factory.mktemp("files"))


@pytest.fixture(scope="module", params=list(Kind), ids=str)
def member(
    request: pytest.FixtureRequest, files: Files, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[SecureMember]:
    if not request.param.is_present():
        pytest.skip("the real etcd is not on PATH")
    directory = tmp_path_factory.mktemp("member")
    with SecureMember(request.param, directory, *files.server.flags(), tls=files.context()) as one:
        yield one.start()


def find_program(name: str) -> str:
    program = shutil.which(name) or shutil.which(name, path="/usr/sbin")
    if program is None:
        pytest.skip(f"needs {name}: apt-get install {name}")
    return program


@contextmanager
def run_proxy(name: str, member: SecureMember, files: Files, directory: Path) -> Iterator[Proxied]:
    program = find_program(name)
    proxied = Proxied(name, free_port(), files)
    command = [program, *PROGRAMS[name][1], str(write_configuration(proxied, member, directory))]
    environment = {"PATH": os.environ["PATH"], "HOME": str(directory)}
    log = directory / "log"

    def is_listening() -> bool:
        assert process.poll() is None, log.read_text()
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", proxied.port)) == 0

    with (
        log.open("wb") as output,
        subprocess.Popen(
            tied_to_parent(command), stdout=output, stderr=output, env=environment
        ) as process,
    ):
        try:
            wait_until(is_listening, DEADLINE_S, f"{name} listens")
            yield proxied
        finally:
            process.kill()


@pytest.fixture(scope="module", params=PROGRAMS)
def proxy(
    request: pytest.FixtureRequest,
    member: SecureMember,
    files: Files,
    tmp_path_factory: pytest.TempPathFactory,
) -> Iterator[Proxied]:
    directory = tmp_path_factory.mktemp(request.param)
    with run_proxy(request.param, member, files, directory) as proxied:
        yield proxied


def encode(text: str) -> str:
    return b64encode(text.encode()).decode()


def test_grpc(proxy: Proxied) -> None:
    key = f"grpc/{proxy.name}".encode()
    value = b"v" * 1_200_000
    credentials = grpc.ssl_channel_credentials(proxy.files.authority.path.read_bytes())
    options = [("grpc.enable_http_proxy", 0)]
    requests: SimpleQueue[bytes | None] = SimpleQueue()
    with grpc.secure_channel(f"127.0.0.1:{proxy.port}", credentials, options) as channel:
        put = channel.unary_unary("/etcdserverpb.KV/Put")
        watch = channel.stream_stream("/etcdserverpb.Watch/Watch")
        responses = map(rpc.WatchResponse.FromString, watch(iter(requests.get, None), DEADLINE_S))
        try:
            requests.put(rpc.WatchRequest(create_request={"key": key}).SerializeToString())
            assert next(responses).created
            put(rpc.PutRequest(key=key, value=value).SerializeToString(), DEADLINE_S)
            assert next(responses).events[0].kv.value == value
            requests.put(rpc.WatchRequest(cancel_request={"watch_id": 0}).SerializeToString())
            assert next(responses).canceled
        finally:
            requests.put(None)
        with pytest.raises(grpc.RpcError) as failure:
            put(b"", DEADLINE_S)
        assert failure.value.details() == "etcdserver: key is not provided"
        check = channel.unary_unary("/grpc.health.v1.Health/Check")
        assert check(b"", DEADLINE_S) == b"\x08\x01"


def test_json_gateway(proxy: Proxied) -> None:
    key = encode(f"json/{proxy.name}")
    value = encode("v" * 1_200_000)
    with proxy.connect() as client:
        watch = client.open("POST", "/v3/watch", is_last=False)
        client.send(watch, json.dumps({"create_request": {"key": key}}).encode())
        client.wait(watch.lines)
        put = client.request(
            "POST", "/v3/kv/put", json.dumps({"key": key, "value": value}).encode()
        )
        assert put.status == 200
        client.wait(lambda: watch.body.count(b"\n") == 2)
        assert watch.lines()[1]["result"]["events"][0]["kv"]["value"] == value
        found = client.request("POST", "/v3/kv/range", json.dumps({"key": key}).encode())
        assert found.json()["kvs"][0]["value"] == value


def wait_for_watchers(client: Http2Client, count: int) -> None:
    def is_reached() -> bool:
        return bool(client.request("GET", "/v2/stats/store").json()["watchers"] == count)

    wait_until(is_reached, DEADLINE_S, f"the member has {count} v2 watchers")


def test_v2(proxy: Proxied) -> None:
    path = f"/v2/keys/{proxy.name}"
    with proxy.connect() as client:
        created = client.request("PUT", path, b"value=1", FORM)
        assert created.status == 201
        index = int(created.headers["x-etcd-index"])
        poll = client.open("GET", f"{path}?wait=true&waitIndex={index + 1}")
        streamed = client.open("GET", f"{path}?wait=true&stream=true")
        wait_for_watchers(client, 2)  # nginx holds back the head until the first event
        for value in (b"2", b"3"):
            assert client.request("PUT", path, b"value=" + value, FORM).status == 200
        assert client.finish(poll).json()["node"]["value"] == "2"
        client.wait(lambda: len(streamed.lines()) == 2)
        assert [event["node"]["value"] for event in streamed.lines()] == ["2", "3"]
        client.cancel(streamed)
        wait_for_watchers(client, 0)
        assert client.request("GET", f"{path}-missing").json()["errorCode"] == 100


def test_health(proxy: Proxied) -> None:
    with proxy.connect() as client:
        assert client.request("GET", "/health").json()["health"] == "true"


def test_clients_that_speak_http_1(proxy: Proxied) -> None:
    context = client_context(proxy.files.authority)
    with Connection(f"https://127.0.0.1:{proxy.port}", DEADLINE_S, context) as connection:
        assert connection.request("GET", "/health").json()["health"] == "true"
        assert connection.request("PUT", f"/v2/keys/{proxy.name}-1", {"value": "1"}).status == 201
        assert connection.request("POST", "/v3/maintenance/status").json()["leader"]


# Clients that give up during a failover

#: With these timeouts, no write expires, and only the leader's death starts an election.
FAILOVER_OPTIONS = (
    "--heartbeat-interval=200",
    "--election-timeout=20000",
    "--raft-read-timeout=60s",
)


@contextmanager
def forwarding(follower: SecureMember) -> Iterator[None]:
    """Wait at the end of the block until the follower has sent one more write to its leader."""
    pending_count = read_metric(follower, PENDING)
    yield

    def is_forwarded() -> bool:
        return read_metric(follower, PENDING) > pending_count and read_metric(follower, HELD) == 0

    wait_until(is_forwarded, DEADLINE_S, "the write is forwarded")


def make_write(api: str, key: str) -> tuple[str, str, bytes]:
    """Return the method, the path and the body of a request that creates `key`."""
    if api == "v2":
        return "PUT", f"/v2/keys/{key}", b"value=1"
    if api == "json":
        return "POST", "/v3/kv/put", json.dumps({"key": encode(key)}).encode()
    message = rpc.PutRequest(key=key.encode()).SerializeToString()
    return "POST", "/etcdserverpb.KV/Put", len(message).to_bytes(5, "big") + message


def give_up_over_http_1(proxy: Proxied, follower: SecureMember, api: str, ending: str) -> None:
    method, path, body = make_write(api, f"http1-{api}-{ending}")
    request = raw_http.request(
        method.encode(), path.encode(), raw_http.FORM_HEAD, body, is_last=False
    )
    context = client_context(proxy.files.authority)
    with context.wrap_socket(raw_http.connect(proxy.port), server_hostname="127.0.0.1") as sock:
        with forwarding(follower):
            sock.sendall(request)
        sock.setblocking(False)
        # With unread session tickets, the close would be a reset, which every proxy notices.
        with suppress(ssl.SSLWantReadError):
            sock.recv(1)
        if ending == "close_notify":
            with suppress(ssl.SSLError):
                sock.unwrap()


def give_up_over_http_2(proxy: Proxied, follower: SecureMember, api: str, ending: str) -> None:
    method, path, body = make_write(api, f"http2-{api}-{ending}")
    with proxy.connect() as client:
        with forwarding(follower):
            reply = client.open(method, path, GRPC if api == "grpc" else FORM, is_last=False)
            client.send(reply, body)
        client.sync()
        if ending == "cancel":
            client.cancel(reply)
            client.sync()


@pytest.mark.parametrize("name", PROGRAMS)
def test_a_write_whose_client_gave_up_is_not_sent_to_the_next_leader(
    name: str, files: Files, tmp_path: Path
) -> None:
    find_program(name)
    options = (*FAILOVER_OPTIONS, *files.server.flags(), *files.flags("peer-"))
    cluster = SecureCluster(Kind.ETCDPY, tmp_path, 3, *options, tls=files.context(), steady=True)
    with cluster, ExitStack() as stack:
        leader, follower, _ = cluster.start().members
        clients = {
            member: stack.enter_context(Client(member, files=files)) for member in cluster.members
        }
        move_leader(clients, leader)
        proxy = stack.enter_context(run_proxy(name, follower, files, tmp_path))
        staying = stack.enter_context(proxy.connect())
        assert staying.request("PUT", "/v2/keys/ready", b"value=1", FORM).status == 201

        freeze(leader)
        for api in ("v2", "json"):
            for ending in ("close", "close_notify"):
                give_up_over_http_1(proxy, follower, api, ending)
        for api in ("v2", "json", "grpc"):
            for ending in ("close", "cancel"):
                give_up_over_http_2(proxy, follower, api, ending)
        # This write's client waits. It is the last that the follower can send again.
        with forwarding(follower):
            last = staying.open("PUT", "/v2/keys/last?value=1")
        leader.kill()

        assert staying.finish(last).status == 201
        nodes = staying.request("GET", "/v2/keys/?quorum=true").json()["node"]["nodes"]
        everything = clients[follower].call(
            "KV/Range", rpc.RangeRequest(key=b"\0", range_end=b"\0")
        )
        keys = {node["key"] for node in nodes} | {kv.key.decode() for kv in everything.kvs}
        assert keys == {"/ready", "/last"}
        assert read_metric(follower, RESENT) == 1
