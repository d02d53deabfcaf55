"""At SIGTERM, a server responds to its pending requests, and ends its streams with a status."""

import http.client
import json
import signal
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, suppress
from itertools import count
from pathlib import Path
from queue import SimpleQueue

import grpc
import pytest
from websockets.sync.client import connect

from etcdpy.pb import rpc_pb2 as rpc
from tests.harness.client import FORM, NotSentError
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, wait_until
from tests.harness.proxy import Proxy

pytest_plugins = ("tests.harness.plugin",)

#: The request timeout is then 25 s, so a server that waits for a stream misses `stop`'s deadline.
LONG_DRAIN = ("--election-timeout=10000",)
CREATE = json.dumps({"create_request": {"key": "YQ=="}})
STOPPED = "etcdserver: server stopped"


@pytest.fixture
def lone(tmp_path: Path) -> Iterator[Member]:
    with Member(Kind.ETCDPY, tmp_path, *LONG_DRAIN) as member:
        yield member.start()


@pytest.fixture(params=["member", "proxy", "coalescing proxy"])
def server(request: pytest.FixtureRequest, lone: Member, tmp_path: Path) -> Iterator[Member]:
    if request.param == "member":
        yield lone
        return
    options = ["--proxy-coalesce"] if "coalescing" in request.param else []
    with Proxy(Kind.ETCDPY, tmp_path / "proxy", [lone], *LONG_DRAIN, *options) as proxy:
        wait_until(proxy.start().endpoints_are_known, DEADLINE_S, "the proxy's endpoints")
        yield proxy


def is_closed(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) != 0


@pytest.mark.slow
@pytest.mark.parametrize(
    ("start", "body", "status"),
    [(b"PUT /v2/keys/a", b"value=1", b"201"), (b"POST /v3/kv/put", b'{"key":"YQ=="}', b"200")],
    ids=["v2", "v3"],
)
def test_a_pending_write_gets_its_response(
    server: Member, start: bytes, body: bytes, status: bytes
) -> None:
    fields = b"Host: x\r\nExpect: 100-continue\r\nContent-Type: %b\r\n" % FORM.encode()
    with socket.create_connection(("127.0.0.1", server.client_port), DEADLINE_S) as client:
        client.sendall(b"%b HTTP/1.1\r\n%bContent-Length: %d\r\n\r\n" % (start, fields, len(body)))
        assert client.recv(1000).startswith(b"HTTP/1.1 100")
        server.send_signal(signal.SIGTERM)
        wait_until(lambda: is_closed(server.client_port), DEADLINE_S, "the listener to close")
        client.sendall(body)
        with client.makefile("rb") as reader:
            response = reader.read()
    assert response.split()[1] == status
    assert b"\r\nConnection: close\r\n" in response
    assert server.wait_exit() == -signal.SIGTERM


@pytest.mark.slow
def test_every_write_that_a_stopping_follower_applies_is_acknowledged(tmp_path: Path) -> None:
    """Otherwise python-etcd repeats the write, and its lock waits behind its own key."""
    acknowledged: list[str] = []

    def write(member: Member, client: int) -> None:
        with (
            member.connect(deadline_s=DEADLINE_S) as connection,
            suppress(NotSentError, OSError, http.client.HTTPException),
        ):
            for number in count():
                value = f"{client}-{number}"
                assert connection.request("POST", "/v2/keys/q", {"value": value}).status == 201
                acknowledged.append(value)

    with Cluster(Kind.ETCDPY, tmp_path, 3, steady=True) as cluster, ThreadPoolExecutor(16) as pool:
        follower = cluster.start().followers()[0]
        leader = cluster.leader()
        writers = [pool.submit(write, follower, client) for client in range(16)]
        wait_until(lambda: len(acknowledged) > 200, DEADLINE_S, "some writes")
        follower.stop()
        for writer in writers:
            writer.result()
        nodes = leader.request("GET", "/v2/keys/q?quorum=true").json()["node"]["nodes"]
    assert sorted(node["value"] for node in nodes) == sorted(acknowledged)


def test_watches_do_not_delay_the_stop(server: Member) -> None:
    watches = [
        ("GET", "/v2/keys/a?wait=true", None),
        ("GET", "/v2/keys/a?wait=1&stream=true", None),
        ("POST", "/v3/watch", CREATE),
    ]
    with ExitStack() as stack:
        responses = [stack.enter_context(server.connect()).open(*watch) for watch in watches]
        assert server.stop() == -signal.SIGTERM
        for response in responses[:2]:
            with pytest.raises(http.client.IncompleteRead):
                response.read()


def test_a_json_watch_ends_with_an_error_line(kind: Kind, tmp_path: Path) -> None:
    with Member(kind, tmp_path) as member, member.start().connect(deadline_s=DEADLINE_S) as client:
        response = client.open("POST", "/v3/watch", CREATE)
        member.send_signal(signal.SIGTERM)
        error = json.loads(response.read().splitlines()[-1])["error"]
    # etcd sends CANCELED if its gateway's own gRPC connection closes first.
    assert error.get("code", error.get("grpc_code")) in ((14,) if kind is Kind.ETCDPY else (1, 14))


def test_a_json_watch_of_etcd3_py_is_aborted_without_an_error_line(lone: Member) -> None:
    """etcd3-py's Watcher resumes after a broken connection, but dies of an error line."""
    with lone.connect(deadline_s=DEADLINE_S) as client:
        response = client.open("POST", "/v3/watch", CREATE, {"user_agent": "etcd3-py/0.1.6"})
        lone.send_signal(signal.SIGTERM)
        with pytest.raises(http.client.IncompleteRead) as cut:
            response.read()
    assert [[*json.loads(line)] for line in cut.value.partial.splitlines()] == [["result"]]


def test_a_websocket_ends_with_an_error_message(lone: Member) -> None:
    with connect(lone.client_url.replace("http", "ws", 1) + "/v3/watch") as client:
        client.send(CREATE)
        client.recv(DEADLINE_S)
        lone.stop()
        assert json.loads(client.recv(DEADLINE_S))["error"]["message"] == STOPPED


def test_a_json_watch_that_is_not_read_does_not_delay_the_stop(lone: Member) -> None:
    put = json.dumps({"key": "YQ==", "value": "A" * 1_000_000})
    with (
        lone.connect() as stalled,
        lone.connect(deadline_s=DEADLINE_S) as writer,
        stalled.open("POST", "/v3/watch", CREATE),
    ):
        for _ in range(20):
            assert writer.request("POST", "/v3/kv/put", put).status == 200
        assert lone.stop() == -signal.SIGTERM


def test_a_lock_waiter_gets_an_error_and_leaves_the_queue(lone: Member) -> None:
    def post(path: str, body: dict):
        with lone.connect(deadline_s=DEADLINE_S) as connection:
            return connection.request("POST", path, json.dumps(body))

    def count_keys() -> str:
        return post("/v3/kv/range", {"key": "AA==", "range_end": "AA=="}).json()["count"]

    assert post("/v3/lock/lock", {"name": "YQ=="}).status == 200
    with ThreadPoolExecutor(1) as pool:
        waiter = pool.submit(post, "/v3/lock/lock", {"name": "YQ=="})
        wait_until(lambda: count_keys() == "2", DEADLINE_S, "the waiter's key")
        lone.stop()
        assert (waiter.result().status, waiter.result().json()["message"]) == (503, STOPPED)
    lone.start()
    assert count_keys() == "1"


@pytest.mark.slow
def test_a_lock_waiter_gets_its_error_only_after_its_key_is_deleted(tmp_path: Path) -> None:
    """Otherwise the key can outlive the member, or be deleted under the client's retry."""

    def post(member: Member, path: str, body: dict):
        with member.connect(deadline_s=DEADLINE_S) as connection:
            return connection.request("POST", path, json.dumps(body))

    def count_keys() -> str:
        return post(leader, "/v3/kv/range", {"key": "AA==", "range_end": "AA=="}).json()["count"]

    with Cluster(Kind.ETCDPY, tmp_path, 3, steady=True) as cluster, ThreadPoolExecutor(1) as pool:
        leader = cluster.start().leader()
        follower = next(member for member in cluster.members if member is not leader)
        assert post(leader, "/v3/lock/lock", {"name": "YQ=="}).status == 200
        waiter = pool.submit(post, follower, "/v3/lock/lock", {"name": "YQ=="})
        wait_until(lambda: count_keys() == "2", DEADLINE_S, "the waiter's key")
        post(follower, "/v3/kv/range", {"key": "AA=="})  # the follower has applied the key too
        leader.send_signal(signal.SIGSTOP)
        follower.send_signal(signal.SIGTERM)
        is_early = bool(wait([waiter], timeout=2.0).done)
        leader.send_signal(signal.SIGCONT)
        assert not is_early
        assert (waiter.result().status, waiter.result().json()["message"]) == (503, STOPPED)
        assert count_keys() == "1"
        assert follower.wait_exit() == -signal.SIGTERM


@pytest.mark.parametrize(
    ("path", "message"),
    [
        ("/etcdserverpb.Watch/Watch", rpc.WatchRequest(create_request={"key": b"a"})),
        ("/etcdserverpb.Lease/LeaseKeepAlive", rpc.LeaseKeepAliveRequest(ID=1)),
    ],
    ids=["watch", "keep-alive"],
)
def test_a_grpc_stream_ends_with_a_status(lone: Member, path: str, message) -> None:
    """Without one, Node's client reports INTERNAL."""
    requests: SimpleQueue[bytes | None] = SimpleQueue()
    requests.put(message.SerializeToString())
    with grpc.insecure_channel(f"127.0.0.1:{lone.client_port}") as channel:
        call = channel.stream_stream(path)(iter(requests.get, None))
        try:
            next(call)
            lone.stop()
            assert (call.code(), call.details()) == (grpc.StatusCode.UNAVAILABLE, STOPPED)
        finally:
            requests.put(None)
