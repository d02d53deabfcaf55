"""The proxy's cost per call and event; run `python -m tests.server.proxy.grpc.measure`.

It measures the CPU time of the proxy's process, which a busy machine affects less than wall time.
If etcd is installed, its proxy is measured too, in front of the same member.
"""

import asyncio
import tempfile
from pathlib import Path

import psutil
from google.protobuf.message import Message

from etcdpy.http.grpc.client import Client, Stream
from etcdpy.pb import rpc_pb2
from tests.harness.process import Kind, Member, kinds_present
from tests.harness.proxy import GrpcProxy

CALLS_COUNT = 10_000
CLIENTS_COUNT = 64
WATCHERS_COUNT = 1000
EVENTS_COUNT = 50
VALUE = b"x" * 100

PUT = rpc_pb2.PutRequest(key=b"a", value=VALUE)
CALLS: dict[str, tuple[str, Message]] = {
    "a put": ("KV/Put", PUT),
    "a linearizable read": ("KV/Range", rpc_pb2.RangeRequest(key=b"a")),
    "a read from memory": ("KV/Range", rpc_pb2.RangeRequest(key=b"a", serializable=True)),
}


def spent_s(proxy: GrpcProxy) -> float:
    """Return the CPU time that a proxy has used."""
    times = psutil.Process(proxy.pid).cpu_times()
    return times.user + times.system


async def call(client: Client, method: str, request: Message, count: int) -> None:
    """Make calls one after another."""
    message = request.SerializeToString()
    for _ in range(count):
        assert (await client.call(f"/etcdserverpb.{method}", message)).status.is_ok


async def receive_events(stream: Stream, count: int) -> None:
    """Receive `count` events."""
    while count > 0:
        message = await stream.receive()
        assert message is not None, stream.status
        count -= len(rpc_pb2.WatchResponse.FromString(message).events)


async def measure(proxy: GrpcProxy) -> None:
    """Print a proxy's costs in microseconds."""
    client = Client(proxy.address)
    for name, (method, request) in CALLS.items():
        before_s = spent_s(proxy)
        share = CALLS_COUNT // CLIENTS_COUNT
        await asyncio.gather(*(call(client, method, request, share) for _ in range(CLIENTS_COUNT)))
        print(f"  {name}: {(spent_s(proxy) - before_s) / share / CLIENTS_COUNT * 1e6:.0f}")
    create = rpc_pb2.WatchRequest(create_request=rpc_pb2.WatchCreateRequest(key=b"a"))
    streams = [await client.open("/etcdserverpb.Watch/Watch") for _ in range(WATCHERS_COUNT)]
    before_s = spent_s(proxy)
    for stream in streams:
        stream.send(create.SerializeToString())
    for stream in streams:
        await stream.receive()
    print(f"  a watch begun: {(spent_s(proxy) - before_s) / WATCHERS_COUNT * 1e6:.0f}")
    before_s = spent_s(proxy)
    receiving = [asyncio.create_task(receive_events(stream, EVENTS_COUNT)) for stream in streams]
    await call(client, "KV/Put", PUT, EVENTS_COUNT)
    await asyncio.gather(*receiving)
    event_count = WATCHERS_COUNT * EVENTS_COUNT
    print(f"  an event told to one watch: {(spent_s(proxy) - before_s) / event_count * 1e6:.1f}")
    await client.close()


def main() -> None:
    """Measure each available proxy."""
    with tempfile.TemporaryDirectory() as place:
        directory = Path(place)
        with Member(Kind.ETCDPY, directory / "member") as member:
            member.start()
            for kind in kinds_present():
                with GrpcProxy(kind, directory / kind, [member]) as proxy:
                    print(f"{kind}, microseconds:")
                    asyncio.run(measure(proxy.start()))


if __name__ == "__main__":
    main()
