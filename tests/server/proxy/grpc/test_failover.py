"""Clients of a proxy in front of three members do not notice when one member dies."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from etcdpy.http.grpc.client import Client, Stream
from etcdpy.pb import rpc_pb2
from tests.conformance.v3.player import start
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind
from tests.harness.proxy import GrpcProxy

pytestmark = pytest.mark.slow

WRITES_COUNT = 60


@asynccontextmanager
async def client_of(proxy: GrpcProxy) -> AsyncIterator[Client]:
    client = Client(proxy.address)
    try:
        yield client
    finally:
        await client.close()


async def write(client: Client, value: int, timeout_s: float) -> bool:
    """Return whether a put was acknowledged quickly. A lost write would fail only much later."""
    request = rpc_pb2.PutRequest(key=b"a", value=b"%d" % value)
    path = "/etcdserverpb.KV/Put"
    return (await client.call(path, request.SerializeToString(), timeout_s=timeout_s)).status.is_ok


async def listen(stream: Stream, last: bytes) -> list[tuple[int, bytes]]:
    """Return the revision and value of each event, up to the last one."""
    received: list[tuple[int, bytes]] = []
    while not received or received[-1][1] != last:
        message = await stream.receive()
        assert message is not None, stream.status
        for event in rpc_pb2.WatchResponse.FromString(message).events:
            received.append((event.kv.mod_revision, event.kv.value))
    return received


def test_watches_continue_without_a_gap_when_their_member_is_killed(tmp_path: Path) -> None:
    with Cluster(Kind.ETCDPY, tmp_path / "three", 3) as cluster:
        members = start(cluster).members
        proxy = GrpcProxy(Kind.ETCDPY, tmp_path / "proxy", members)

        async def run() -> None:
            async with asyncio.timeout(DEADLINE_S), client_of(proxy) as client:
                create = rpc_pb2.WatchCreateRequest(key=b"a")
                message = rpc_pb2.WatchRequest(create_request=create).SerializeToString()
                streams = [await client.open("/etcdserverpb.Watch/Watch") for _ in range(5)]
                for stream in streams:
                    stream.send(message)
                    assert await stream.receive()  # the `created` response
                last = b"%d" % (WRITES_COUNT - 1)
                listening = [asyncio.create_task(listen(stream, last)) for stream in streams]
                acknowledged = []
                for value in range(WRITES_COUNT):
                    if value == WRITES_COUNT // 2:
                        members[0].kill()  # the member that the proxy uses
                    timeout_s = 2.0 if value >= WRITES_COUNT // 2 else DEADLINE_S
                    while not await write(client, value, timeout_s):
                        assert value >= WRITES_COUNT // 2
                    acknowledged.append(b"%d" % value)
                first, *others = await asyncio.gather(*listening)
                assert all(received == first for received in others)
                revisions = [revision for revision, _ in first]
                assert revisions == list(range(revisions[0], revisions[0] + len(revisions)))
                assert list(dict.fromkeys(value for _, value in first)) == acknowledged

        with proxy:
            proxy.start()
            asyncio.run(run())
