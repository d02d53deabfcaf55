"""Long responses wait at the member until the proxy has room for them."""

import asyncio

import pytest

from etcdpy import Client
from etcdpy.base.system import memory as system_memory
from etcdpy.client.core.aio import AsyncChannel
from etcdpy.client.core.options import ChannelOptions
from etcdpy.http.grpc.local import InProcessServer
from etcdpy.http.grpc.server import GrpcLimits
from etcdpy.http.overload import memory_pool
from etcdpy.pb import rpc_pb2
from etcdpy.server.proxy.grpc.cache import RangeCache
from etcdpy.server.proxy.grpc.kv import FIRST_WINDOW, kv_methods
from tests.harness.deadlines import scaled
from tests.harness.process import Kind, Member

pytestmark = pytest.mark.slow

MIB = 1024 * 1024
RANGE = "/etcdserverpb.KV/Range"


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("member")) as one:
        one.start()
        with Client(one.client_url) as client:
            for number in range(6):
                client.put(f"k{number}", bytes(MIB))
        yield one


@pytest.mark.parametrize("limit", [1, 6])
def test_unread_lists_stay_at_the_member_and_all_arrive_in_the_end(member, monkeypatch, limit):
    monkeypatch.setattr(system_memory, "find_usable_bytes", lambda: 192 * MIB)  # 32 MiB for reads
    # The lists stay unread until the last has begun, however long that takes.
    monkeypatch.setattr(memory_pool, "STALL_S", 1_000)
    request = rpc_pb2.RangeRequest(key=b"k", range_end=b"l", limit=limit).SerializeToString()

    async def main():
        channel = AsyncChannel([member.client_url], None, ChannelOptions(first_window=FIRST_WINDOW))
        methods = kv_methods(channel, RangeCache(), lambda _: None)
        memory = methods[RANGE.encode()]._memory
        port = InProcessServer(methods, GrpcLimits(), asyncio.get_running_loop())
        clients = [port.connect(window=FIRST_WINDOW) for _ in range(48 // limit)]
        streams = [client.open_raw(RANGE) for client in clients]
        for stream in streams:
            stream.send(request, is_last=True)
        while sum(len(pool._accounts) for pool in memory.pools) < len(streams):  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        while not memory.large.waiting_count:  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        assert memory.used_bytes <= 32 * MIB

        async def read(stream):
            data = b"".join([part async for part in receive(stream)])
            return len(rpc_pb2.RangeResponse.FromString(data[5:]).kvs)

        assert await asyncio.gather(*map(read, streams)) == [limit] * len(streams)
        assert memory.used_bytes == 0
        txn = rpc_pb2.TxnRequest(success=[{"request_range": {"key": b"k0"}}]).SerializeToString()
        assert len((await channel.call("/etcdserverpb.KV/Txn", txn)).message) > MIB
        for client in clients:
            client.close()
        await channel.close()

    asyncio.run(asyncio.wait_for(main(), scaled(120)))


async def receive(stream):
    while (part := await stream.receive()) is not None:
        yield part
