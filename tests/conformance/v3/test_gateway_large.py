"""Long responses of a member's JSON gateway: streamed, and equal to the gRPC response as JSON."""

import http.client
import json
import socket
from base64 import b64encode
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import psutil
import pytest
from websockets.sync.client import connect

from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.server.v3.gateway.json_codec import write_message
from etcdpy.server.v3.gateway.streaming import CHUNK_BYTES_MAX
from tests.harness.blocking_client import BlockingClient
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, wait_until

pytest_plugins = ("tests.harness.plugin",)

VALUE = bytes(range(250)) * 4000
LARGE = {"key": "bA==", "range_end": "bQ=="}  # from "l" to "m"
ALL = {"key": "AA==", "range_end": "AA=="}


def call(member: Member, method: str, request) -> bytes:
    with BlockingClient([member.client_url]) as client:
        path = f"/etcdserverpb.KV/{method}"
        response = client.call(path, request.SerializeToString(), timeout_s=DEADLINE_S)
    assert response.status.is_ok
    return response.message


@pytest.fixture(scope="module")
def member(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Member]:
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("gateway")) as member:
        member.start()
        for number in range(3):
            call(member, "Put", rpc.PutRequest(key=b"l%d" % number, value=VALUE))
        for group in range(5):
            puts = [{"request_put": {"key": b"s%d/%d" % (group, n)}} for n in range(100)]
            call(member, "Txn", rpc.TxnRequest(success=puts))
        yield member


def expected_range(member: Member) -> bytes:
    data = call(member, "Range", rpc.RangeRequest(key=b"\0", range_end=b"\0"))
    return write_message(rpc.RangeResponse.FromString(data))


def connection_to(member: Member) -> closing[http.client.HTTPConnection]:
    return closing(http.client.HTTPConnection("127.0.0.1", member.client_port, timeout=DEADLINE_S))


def test_a_long_range_is_the_grpc_response_and_keeps_its_connection(member: Member) -> None:
    with connection_to(member) as connection:
        for _ in range(2):
            connection.request("POST", "/v3/kv/range", json.dumps(ALL))
            response = connection.getresponse()
            assert (response.status, response.will_close) == (200, False)
            assert response.getheader("Content-Type") == "application/json"
            assert response.read() == expected_range(member)


def test_a_long_range_is_one_websocket_message(member: Member) -> None:
    url = member.client_url.replace("http", "ws", 1)
    with connect(f"{url}/v3/kv/range", open_timeout=DEADLINE_S, max_size=None) as client:
        client.send(json.dumps(ALL))
        fragments = list(client.recv_streaming())
    assert "".join(fragments).encode() == expected_range(member)
    assert max(map(len, fragments)) < len(VALUE)


def test_long_watch_responses_are_lines(member: Member) -> None:
    with connection_to(member) as connection:
        create = {"create_request": {**LARGE, "start_revision": 1}}
        connection.request("POST", "/v3/watch", json.dumps(create))
        response = connection.getresponse()
        values = []
        while len(values) < 3:
            events = json.loads(response.readline())["result"].get("events", [])
            values += [event["kv"]["value"] for event in events]
    assert values == [b64encode(VALUE).decode()] * 3


def open_watch(member: Member, create: dict) -> socket.socket:
    body = json.dumps({"create_request": create}).encode()
    client = socket.create_connection(("127.0.0.1", member.client_port), DEADLINE_S)
    client.sendall(b"POST /v3/watch HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n" % len(body))
    client.sendall(body)
    return client


def read_chunks(client: socket.socket) -> Iterator[bytes]:
    with client.makefile("rb") as reader:
        while reader.readline() != b"\r\n":
            pass
        while size := int(reader.readline(), 16):
            yield reader.read(size + 2)[:-2]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("count", "size"), [(300, 10), (9, 1000), (5, len(VALUE)), (CHUNK_BYTES_MAX // 10**6, 10**6)]
)
def test_a_watch_response_is_one_chunk(kind: Kind, tmp_path: Path, count: int, size: int) -> None:
    """Libraries such as etcd3gw parse each chunk as a message."""
    with Member(kind, tmp_path) as member:
        member.start()
        for number in range(count):
            call(member, "Put", rpc.PutRequest(key=b"l%d" % number, value=VALUE[:size]))
        with (
            open_watch(member, {**LARGE, "prev_kv": True}) as client,
            closing(read_chunks(client)) as chunks,
        ):
            assert json.loads(next(chunks))["result"]["created"]
            call(member, "DeleteRange", rpc.DeleteRangeRequest(key=b"l", range_end=b"m"))
            assert len(json.loads(next(chunks))["result"]["events"]) == count


@pytest.mark.slow
def test_a_watch_response_beyond_the_limit_is_a_line_in_several_chunks(tmp_path: Path) -> None:
    count = CHUNK_BYTES_MAX // len(VALUE) + 1
    with Member(Kind.ETCDPY, tmp_path) as member:
        member.start()
        for number in range(count):
            call(member, "Put", rpc.PutRequest(key=b"l%d" % number, value=VALUE))
        with (
            open_watch(member, {**LARGE, "prev_kv": True}) as client,
            closing(read_chunks(client)) as chunks,
        ):
            next(chunks)
            call(member, "DeleteRange", rpc.DeleteRangeRequest(key=b"l", range_end=b"m"))
            parts = [next(chunks)]
            while not parts[-1].endswith(b"\n"):
                parts.append(next(chunks))
    assert max(map(len, parts)) < len(VALUE)
    assert len(json.loads(b"".join(parts))["result"]["events"]) == count


@pytest.mark.slow
def test_chunks_that_are_not_read_count_as_memory_for_responses(tmp_path: Path) -> None:
    """Forty such chunks would take 530 MB. The stalled clients make room for one that reads."""
    with Member(Kind.ETCDPY, tmp_path) as member, ExitStack() as stack:
        member.start()
        for number in range(10):
            call(member, "Put", rpc.PutRequest(key=b"l%d" % number, value=VALUE))
        call(member, "DeleteRange", rpc.DeleteRangeRequest(key=b"l", range_end=b"m"))
        create = {**LARGE, "prev_kv": True, "start_revision": 12}
        process = psutil.Process(member.pid)
        before = process.memory_info().rss
        for _ in range(40):
            stack.enter_context(open_watch(member, create))
        member.wait_for_log("resetting a stalled response", deadline_s=DEADLINE_S)
        assert process.memory_info().rss - before < 400_000_000
        wait_until(lambda: len(process.net_connections()) < 40, DEADLINE_S, "the disconnects")
        stack.close()
        with open_watch(member, create) as client, closing(read_chunks(client)) as chunks:
            next(chunks)
            assert len(json.loads(next(chunks))["result"]["events"]) == 10


def request_huge_response(member: Member) -> socket.socket:
    """Request 500 MB of JSON, and read only its beginning."""
    body = json.dumps({"success": [{"request_range": LARGE}] * 128}).encode()
    client = socket.create_connection(("127.0.0.1", member.client_port), DEADLINE_S)
    head = b"POST /v3/kv/txn HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n" % len(body)
    client.sendall(head + body)
    assert client.recv(100).startswith(b"HTTP/1.1 200")
    return client


def test_a_response_that_is_not_read_is_not_kept_in_memory(member: Member) -> None:
    process = psutil.Process(member.pid)
    before = process.memory_info().rss
    with request_huge_response(member):
        expected_range(member)
        assert process.memory_info().rss - before < 100_000_000


def test_a_response_that_is_cancelled_midway_has_no_last_chunk(member: Member) -> None:
    with request_huge_response(member) as client:
        client.shutdown(socket.SHUT_WR)  # as with etcd, this cancels the call
        tail = b""
        try:
            while data := client.recv(1 << 20):
                tail = (tail + data)[-5:]
        except ConnectionResetError:
            pass
    assert tail != b"0\r\n\r\n"
    assert "Traceback" not in member.log_text()
