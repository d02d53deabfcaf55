"""Bursts on one connection at full size, with real clients, against etcdpy and etcd.

`pytest -s` prints the time and the server's peak memory of each case. The same thresholds are
crossed cheaply in `tests/http/grpc/test_bursts.py` and `tests/server/v3/watch/test_memory.py`.
"""

import json
import shutil
import subprocess
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import grpc
import pytest

from etcdpy.http.grpc.messages import pack
from etcdpy.pb import rpc_pb2 as rpc
from tests.harness import go
from tests.harness.deadlines import scaled
from tests.harness.link_proxy import UNIDENTIFIED, Rule
from tests.harness.links import Links
from tests.harness.process import Kind, Launcher, Member
from tests.harness.proxy import GrpcProxy

pytest_plugins = ("tests.harness.plugin",)
pytestmark = pytest.mark.soak

MB = 1_000_000
DEADLINE_S = scaled(120)
OVERLOADED = ("etcdserver: request timed out", "etcdserver: too many requests")
PUT = "/etcdserverpb.KV/Put"
RANGE = "/etcdserverpb.KV/Range"


@pytest.fixture(scope="module")
def program(tmp_path_factory: pytest.TempPathFactory) -> Path:
    if not go.has_client():
        pytest.skip(go.MISSING)
    return go.build(Path(__file__).with_name("bursts.go"), tmp_path_factory.mktemp("go") / "bursts")


def peak_bytes(server: Member) -> int:
    status = Path(f"/proc/{server.pid}/status").read_text()
    return int(status.partition("VmHWM:")[2].split()[0]) * 1024


@contextmanager
def measured(server: Member, growth_bytes_max: int) -> Iterator[None]:
    """Report the time and peak memory of a case, and check the memory of etcdpy."""
    began_s = time.monotonic()
    before_bytes = peak_bytes(server)
    try:
        yield
    finally:
        growth_bytes = peak_bytes(server) - before_bytes
        print(f" {server.kind}: {time.monotonic() - began_s:.1f} s, +{growth_bytes // MB} MB")
    assert server.kind is Kind.ETCD or growth_bytes < growth_bytes_max


@contextmanager
def slow_link(server: Member) -> Iterator[int]:
    """Yield a port that leads to the server at 100 MB/s."""
    with Links() as links:
        port = links.listen("server", server.client_port)
        links.set_rules({(UNIDENTIFIED, "server"): Rule(bytes_s=100 * MB)})
        yield port


def run_go(program: Path, port: int, case: str, count: int, size: int = 1) -> dict[str, int]:
    """Return how many calls ended with each result."""
    arguments = [str(program), f"127.0.0.1:{port}", case, str(count), str(size)]
    output = subprocess.run(arguments, check=True, capture_output=True).stdout
    return dict(json.loads(output))


def run_grpcio(port: int, path: str, message: bytes, count: int) -> None:
    with grpc.insecure_channel(f"127.0.0.1:{port}") as channel:
        call = channel.unary_unary(path)
        futures = [call.future(message, timeout=DEADLINE_S) for _ in range(count)]
        assert Counter(future.code().name for future in futures) == {"OK": count}


def put_request(size: int) -> bytes:
    return rpc.PutRequest(key=b"key", value=b"v" * size).SerializeToString()


@pytest.mark.parametrize(("count", "size"), [(100, MB), (6_000, 30_000), (30_000, 10)])
def test_puts_of_go(launch: Launcher, program: Path, count: int, size: int) -> None:
    server = launch().start()
    with slow_link(server) as port, measured(server, count * size + 250 * MB):
        results = run_go(program, port, "puts", count, size)
    if server.kind is Kind.ETCD:  # it proposes all at once, and sheds load on a slow machine
        results["ok"] = results.get("ok", 0) + sum(results.pop(text, 0) for text in OVERLOADED)
    assert results == {"ok": count}


def test_puts_of_grpcio(launch: Launcher) -> None:
    server = launch().start()
    with slow_link(server) as port, measured(server, 350 * MB):
        run_grpcio(port, PUT, put_request(MB), 100)


def test_gets_of_go(launch: Launcher, program: Path) -> None:
    server = launch().start()
    with measured(server, 100 * MB):
        assert run_go(program, server.client_port, "gets", 6_000, 30_000) == {"ok": 6_000}


def test_gets_of_grpcio(launch: Launcher) -> None:
    server = launch().start()
    run_grpcio(server.client_port, PUT, put_request(30_000), 1)
    with measured(server, 100 * MB):
        run_grpcio(
            server.client_port, RANGE, rpc.RangeRequest(key=b"key").SerializeToString(), 6000
        )


@pytest.mark.skipif(not shutil.which("h2load"), reason="needs h2load")
@pytest.mark.parametrize(("path", "count"), [(PUT, 100), (RANGE, 6_000)])
def test_h2load(launch: Launcher, tmp_path: Path, path: str, count: int) -> None:
    server = launch().start()
    run_grpcio(server.client_port, PUT, put_request(30_000), 1)
    request = put_request(MB) if path == PUT else rpc.RangeRequest(key=b"key").SerializeToString()
    (tmp_path / "body").write_bytes(pack(request))
    with slow_link(server) as port, measured(server, 350 * MB):
        arguments = ["h2load", f"-n{count}", f"-m{count}", "-d", str(tmp_path / "body")]
        arguments += ["-H", "content-type: application/grpc", f"http://127.0.0.1:{port}{path}"]
        output = subprocess.run(arguments, check=True, capture_output=True, text=True).stdout
        assert f" {count} succeeded" in output
    # h2load does not look at the gRPC status.
    metrics = server.request("GET", "/metrics").body.decode().splitlines()
    wanted = ("grpc_server_handled_total{", 'grpc_code="OK"', f'"{path.rpartition("/")[2]}"')
    (line,) = [line for line in metrics if all(part in line for part in wanted)]
    assert float(line.split()[-1]) == count + (path == PUT)


def test_streams_that_go_cancels(launch: Launcher, program: Path) -> None:
    server = launch().start()
    with measured(server, 250 * MB):
        assert run_go(program, server.client_port, "cancels", 30_000) == {"ok": 30_000}


@pytest.mark.parametrize(
    "case", [("puts", 100, MB), ("gets", 6_000, 30_000), ("cancels", 30_000, 1)]
)
def test_through_the_grpc_proxy(
    launch_etcdpy: Launcher, program: Path, tmp_path: Path, case: tuple[str, int, int]
) -> None:
    with GrpcProxy(Kind.ETCDPY, tmp_path / "proxy", [launch_etcdpy().start()]) as proxy:
        proxy.start()
        with measured(proxy, 500 * MB):
            assert run_go(program, proxy.client_port, *case) == {"ok": case[1]}


def test_watchers_that_do_not_read(launch: Launcher) -> None:
    """Sixty streams on six connections each stall in a different batch of history."""
    server = launch().start()
    run_grpcio(server.client_port, PUT, put_request(100_000), 300)
    create = {"key": b"key", "start_revision": 2}
    request = rpc.WatchRequest(create_request=create).SerializeToString()
    options = [("grpc.use_local_subchannel_pool", 1), ("grpc.http2.bdp_probe", 0)]
    if server.kind is Kind.ETCD:  # it sends the whole history in one response
        options.append(("grpc.max_receive_message_length", -1))
    address = f"127.0.0.1:{server.client_port}"
    streams = []
    with ExitStack() as stack, measured(server, 300 * MB):
        for _ in range(6):
            channel = stack.enter_context(grpc.insecure_channel(address, options))
            for _ in range(10):
                streams.append(channel.stream_stream("/etcdserverpb.Watch/Watch")(iter([request])))
                next(streams[-1])  # created
                time.sleep(0.2)  # so that they do not share a pass over the history
        for stream in streams:
            revisions: list[int] = []
            while len(revisions) < 300:
                events = rpc.WatchResponse.FromString(next(stream)).events
                revisions += [event.kv.mod_revision for event in events]
            assert revisions == list(range(2, 302))
            stream.cancel()
