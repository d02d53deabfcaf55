"""Real clients over real sockets: grpcio with and without TLS, Go, Node.js and curl."""

import json
import os
import shutil
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import grpc
import pytest

from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.health import health_methods
from etcdpy.http.grpc.methods import Method
from etcdpy.http.grpc.server import GrpcConfig
from etcdpy.http.tls.contexts import ServerTls
from etcdpy.http.tls.settings import TlsSettings
from tests.harness.certificates import Authority, Pair
from tests.harness.deadlines import DEADLINE_S
from tests.harness.originals import find_original
from tests.harness.process import wait_until
from tests.harness.raw_http import connect
from tests.http.grpc.services import CHAT, ECHO, LARGE, LATE, Services
from tests.http.server import ServerThread

MB = 1_000_000
WHO = "/test.Service/Who"
HEALTH = "/grpc.health.v1.Health/"


class WhoAmI(Method):
    """Responds with the caller's identity."""

    def on_message(self, call: Call, message: bytes) -> None:
        call.reply(",".join(call.certificate_names).encode())


@pytest.fixture
def pair(tmp_path: Path) -> Pair:
    return Authority(tmp_path).issue("server", "server", dns=("localhost",))


def serve(tls: ServerTls | None = None, services: Services | None = None) -> ServerThread:
    methods = {**(services or Services()).by_path(), **health_methods(), WHO.encode(): WhoAmI()}
    return ServerThread(tls=tls, accepts_cleartext=tls is None, grpc=GrpcConfig(methods))


@pytest.fixture
def server() -> Iterator[ServerThread]:
    with serve() as one:
        yield one
        assert one.errors == []


@pytest.fixture
def channel(server: ServerThread) -> Iterator[grpc.Channel]:
    options = [("grpc.max_receive_message_length", -1)]  # for a unary response of 20 MB
    with closing(grpc.insecure_channel(f"127.0.0.1:{server.port}", options)) as one:
        yield one


def call(
    channel: grpc.Channel,
    path: str,
    message: bytes,
    *,
    timeout_s: float = DEADLINE_S,
    compression: grpc.Compression | None = None,
) -> bytes:
    """Make a unary call, which raises `grpc.RpcError` if it fails."""
    method = channel.unary_unary(path, bytes, bytes)
    return method(message, timeout=timeout_s, compression=compression)


def test_unary_calls(channel: grpc.Channel) -> None:
    for size in (0, 1, 5000, 100_000, 2 * MB):
        assert call(channel, ECHO, b"x" * size) == b"x" * size
    assert len(call(channel, LARGE, b"20000000")) == 20 * MB
    packed = grpc.Compression.Gzip
    assert call(channel, ECHO, b"x" * 5000, compression=packed) == b"x" * 5000


def test_many_calls_at_once(channel: grpc.Channel) -> None:
    echo = channel.unary_unary(ECHO, bytes, bytes)
    futures = [echo.future(b"%d" % count, timeout=DEADLINE_S) for count in range(1000)]
    assert [future.result() for future in futures] == [b"%d" % count for count in range(1000)]


def test_errors_arrive_unchanged(channel: grpc.Channel) -> None:
    with pytest.raises(grpc.RpcError) as refused:
        call(channel, ECHO, b"refuse me")
    assert refused.value.code() is grpc.StatusCode.FAILED_PRECONDITION
    assert refused.value.details() == "no: 100 % ä"
    with pytest.raises(grpc.RpcError) as late:
        call(channel, LATE, b"", timeout_s=0.1)
    assert late.value.code() is grpc.StatusCode.DEADLINE_EXCEEDED
    with pytest.raises(grpc.RpcError) as unknown:
        call(channel, "/no.Such/Method", b"")
    assert unknown.value.code() is grpc.StatusCode.UNIMPLEMENTED


def test_streams(channel: grpc.Channel) -> None:
    messages = [b"x" * size for size in (0, 10, 100_000, 3)]
    chat = channel.stream_stream(CHAT, bytes, bytes)
    assert list(chat(iter(messages), timeout=DEADLINE_S)) == messages


def test_health(channel: grpc.Channel) -> None:
    assert call(channel, HEALTH + "Check", b"") == b"\x08\x01"
    with pytest.raises(grpc.RpcError) as unknown:
        call(channel, HEALTH + "Check", b"\x0a\x01x")
    assert unknown.value.code() is grpc.StatusCode.NOT_FOUND
    assert unknown.value.details() == "unknown service"
    watch = channel.unary_stream(HEALTH + "Watch", bytes, bytes)
    for name, status in ((b"", b"\x08\x01"), (b"\x0a\x01x", b"\x08\x03")):
        states = watch(name, timeout=DEADLINE_S)
        assert next(states) == status
        states.cancel()


def test_a_call_in_progress_completes_during_shutdown() -> None:
    services = Services()
    with (
        serve(services=services) as server,
        closing(grpc.insecure_channel(f"127.0.0.1:{server.port}")) as channel,
    ):
        future = channel.unary_unary(LATE, bytes, bytes).future(b"x", timeout=DEADLINE_S)
        wait_until(lambda: bool(services.late.calls), DEADLINE_S, "the call has arrived")
        late = services.late.calls[0]
        server.call(lambda: server._loop.call_later(0.05, late.reply, b"y"))
        server.stop(DEADLINE_S)
        assert future.result() == b"y"


def test_shutdown_ends_streams_at_once(server: ServerThread, channel: grpc.Channel) -> None:
    states = channel.unary_stream(HEALTH + "Watch", bytes, bytes)(b"")
    next(states)
    server.stop(DEADLINE_S)
    with pytest.raises(grpc.RpcError) as ended:
        next(states)
    assert ended.value.code() is grpc.StatusCode.UNAVAILABLE


def test_tls_with_a_client_certificate(tmp_path: Path, pair: Pair) -> None:
    authority = Authority(tmp_path, "clients")
    client = authority.issue("client", "alice")
    settings = TlsSettings(
        str(pair.cert), str(pair.key), str(authority.path), client_cert_auth=True
    )
    root = (tmp_path / "test-ca.pem").read_bytes()
    with serve(ServerTls(settings, has_http2=True)) as server:
        known = grpc.ssl_channel_credentials(
            root, client.key.read_bytes(), client.cert.read_bytes()
        )
        with closing(grpc.secure_channel(f"localhost:{server.port}", known)) as channel:
            assert call(channel, WHO, b"") == b"alice"
            assert call(channel, ECHO, b"x" * MB) == b"x" * MB
            assert len(call(channel, LARGE, b"3000000")) == 3 * MB
        http = server.server
        assert http is not None
        wait_until(lambda: not http.connection_count, DEADLINE_S, "the client has disconnected")


@pytest.mark.parametrize(
    ("offered", "agreed"),
    [
        (["h2", "http/1.1"], "h2"),
        (["http/1.1", "h2"], "h2"),
        (["h2"], "h2"),
        (["http/1.1"], "http/1.1"),
        ([], None),
    ],
)
def test_http_2_is_preferred_where_a_client_offers_both(
    pair: Pair, offered: list[str], agreed: str | None
) -> None:
    context = ssl.create_default_context()
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    if offered:
        context.set_alpn_protocols(offered)
    settings = TlsSettings(str(pair.cert), str(pair.key))
    with (
        serve(ServerTls(settings, has_http2=True)) as server,
        connect(server.port) as sock,
        context.wrap_socket(sock) as secured,
    ):
        assert secured.selected_alpn_protocol() == agreed


@pytest.mark.skipif(shutil.which("curl") is None, reason="curl is not on PATH")
def test_curl(server: ServerThread, tmp_path: Path) -> None:
    message = tmp_path / "message"
    url = f"http://127.0.0.1:{server.port}"
    message.write_bytes(b"\0\0\0\0\2hi")
    words = ["curl", "-s", "--http2-prior-knowledge", "--data-binary", f"@{message}"]
    words += ["-H", "content-type: application/grpc", "-H", "te: trailers", url + ECHO]
    assert subprocess.run(words, capture_output=True, check=True).stdout == b"\0\0\0\0\2hi"
    shown = subprocess.run(
        ["curl", "-s", "-i", "--http2-prior-knowledge", url + "/version"],
        capture_output=True,
        check=True,
    )
    assert shown.stdout.startswith(b"HTTP/2 415")
    plain = subprocess.run(["curl", "-s", url + "/version"], capture_output=True, check=True)
    assert b"etcdserver" in plain.stdout


class FixedRange(Method):
    """Responds to every Range request with one key."""

    def on_message(self, call: Call, message: bytes) -> None:
        call.reply(b"\x0a\x00\x12\x07\x0a\x01k\x2a\x02vv\x20\x01")


@pytest.mark.needs("etcdctl")
@pytest.mark.parametrize("has_tls", [False, True])
def test_the_go_client(tmp_path: Path, pair: Pair, has_tls: bool) -> None:
    tls = ServerTls(TlsSettings(str(pair.cert), str(pair.key)), has_http2=True)
    grpc = GrpcConfig({b"/etcdserverpb.KV/Range": FixedRange()})
    with ServerThread(
        tls=tls if has_tls else None, accepts_cleartext=not has_tls, grpc=grpc
    ) as server:
        words = [
            find_original("etcdctl"),
            "--endpoints",
            f"http{'s' * has_tls}://127.0.0.1:{server.port}",
        ]
        words += ["--cacert", str(tmp_path / "test-ca.pem")] * has_tls
        environment = os.environ | {"ETCDCTL_API": "3"}
        run = subprocess.run(
            [*words, "get", "k"],
            capture_output=True,
            env=environment,
            timeout=DEADLINE_S,
            check=False,
        )
        assert run.stdout == b"k\nvv\n", run.stderr
        http = server.server
        assert http is not None
        wait_until(lambda: not http.connection_count, DEADLINE_S, "the client has disconnected")


def find_modules() -> str:
    """Return the location of Node's @grpc/grpc-js, or an empty string if it is missing."""
    if shutil.which("npm") is None:
        return ""
    run = subprocess.run(["npm", "root", "--global"], capture_output=True, text=True, check=False)
    root = run.stdout.strip()
    return root if (Path(root) / "@grpc" / "grpc-js").is_dir() else ""


@pytest.mark.slow
def test_the_node_client(server: ServerThread) -> None:
    modules = os.environ.get("NODE_PATH") or find_modules()
    if not modules:
        pytest.skip("npm install --global @grpc/grpc-js")
    words = ["node", str(Path(__file__).parent / "grpc_js.cjs"), f"127.0.0.1:{server.port}"]
    environment = os.environ | {"NODE_PATH": modules}
    run = subprocess.run(
        words, capture_output=True, env=environment, timeout=DEADLINE_S, check=True
    )
    refused = [9, "no: 100 % ä"]
    assert json.loads(run.stdout) == [1_500_000, refused, 3_000_000, 300, ["a", "b"]]
