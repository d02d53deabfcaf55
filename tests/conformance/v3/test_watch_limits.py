"""Clients with their library's default limits receive every event, also on a busy connection."""

import http.client
import json
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Any

import grpc
import pytest
from google.protobuf.json_format import MessageToJson, ParseDict
from websockets.sync.client import connect

from etcdpy.pb import rpc_pb2 as rpc
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member
from tests.harness.proxy import GrpcProxy
from tests.server.v3.watch.streams import check_split

pytestmark = pytest.mark.slow

COUNT = 100
Responses = Iterator[rpc.WatchResponse]


@pytest.fixture(scope="module")
def member(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Member]:
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("member")) as member:
        yield member.start()


def put_at_once(channel: grpc.Channel, key: bytes, size: int) -> list[int]:
    """Write a key many times concurrently, and return the revisions."""
    put = channel.unary_unary("/etcdserverpb.KV/Put", bytes, rpc.PutResponse.FromString)
    request = rpc.PutRequest(key=key, value=bytes(size)).SerializeToString()
    futures = [put.future(request, timeout=DEADLINE_S) for _ in range(COUNT)]
    return sorted(future.result().header.revision for future in futures)


@contextmanager
def over_grpc(port: int, request: rpc.WatchRequest, *options: Any) -> Iterator[Responses]:
    own_connection = ("grpc.use_local_subchannel_pool", 1)
    with grpc.insecure_channel(f"127.0.0.1:{port}", [own_connection, *options]) as channel:
        watch = channel.stream_stream(
            "/etcdserverpb.Watch/Watch", bytes, rpc.WatchResponse.FromString
        )
        yield watch(iter([request.SerializeToString()]), timeout=DEADLINE_S)


def from_json(line: str | bytes) -> rpc.WatchResponse:
    return ParseDict(json.loads(line)["result"], rpc.WatchResponse())


@contextmanager
def over_http(port: int, request: rpc.WatchRequest) -> Iterator[Responses]:
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=DEADLINE_S)) as connection:
        connection.request("POST", "/v3/watch", MessageToJson(request))
        yield map(from_json, connection.getresponse())


@contextmanager
def over_websocket(port: int, request: rpc.WatchRequest) -> Iterator[Responses]:
    # In base64, a full response from the history exceeds this library's default of 1 MiB.
    options: Any = {"max_size": 2 << 20} if request.create_request.start_revision else {}
    with connect(f"ws://127.0.0.1:{port}/v3/watch", proxy=None, **options) as socket:
        socket.send(MessageToJson(request, indent=None))
        yield (from_json(socket.recv(DEADLINE_S)) for _ in range(COUNT + 1))


def read_until(responses: Responses, revision: int) -> list[rpc.WatchResponse]:
    received = [next(responses)]
    while received[-1].events and received[-1].events[-1].kv.mod_revision < revision:
        received.append(next(responses))
    return received


@pytest.mark.parametrize("path", ["grpc", "proxy", "http", "websocket"])
def test_a_burst_of_large_values_arrives_live_and_from_the_history(
    path: str, member: Member, tmp_path: Path
) -> None:
    watch = {"http": over_http, "websocket": over_websocket}.get(path, over_grpc)
    key = path.encode()
    port = member.client_port
    with ExitStack() as stack:
        channel = stack.enter_context(grpc.insecure_channel(f"127.0.0.1:{port}"))
        if path == "proxy":
            port = (
                stack.enter_context(GrpcProxy(Kind.ETCDPY, tmp_path, [member])).start().client_port
            )
        with watch(port, rpc.WatchRequest(create_request={"key": key})) as responses:
            assert next(responses).created
            revisions = put_at_once(channel, key, 100_000)
            check_split(read_until(responses, revisions[-1]), revisions)
        create = {"key": key, "start_revision": revisions[0]}
        with watch(port, rpc.WatchRequest(create_request=create)) as responses:
            assert next(responses).created
            check_split(read_until(responses, revisions[-1]), revisions)


def test_a_busy_watcher_is_not_affected_by_a_compaction(member: Member) -> None:
    request = rpc.WatchRequest(create_request={"key": b"busy"})
    with (
        grpc.insecure_channel(f"127.0.0.1:{member.client_port}") as channel,
        over_grpc(member.client_port, request, ("grpc.http2.bdp_probe", 0)) as responses,
    ):
        assert next(responses).created
        put = channel.unary_unary("/etcdserverpb.KV/Put", bytes, rpc.PutResponse.FromString)
        message = rpc.PutRequest(key=b"busy", value=bytes(4_000)).SerializeToString()
        revisions = [put(message, timeout=DEADLINE_S).header.revision for _ in range(COUNT)]
        compaction = rpc.CompactionRequest(revision=revisions[-1], physical=True)
        compact = channel.unary_unary("/etcdserverpb.KV/Compact")
        compact(compaction.SerializeToString(), timeout=DEADLINE_S)
        check_split(read_until(responses, revisions[-1]), revisions)
