"""The clients of `failovers`. They never retry, and they record what became of each write."""

import asyncio
import json
import random
from base64 import b64encode
from contextlib import AsyncExitStack
from dataclasses import dataclass
from itertools import count
from urllib.parse import urlencode

from etcdpy.http.grpc.client import Client, Stream
from etcdpy.pb import rpc_pb2 as rpc
from tests.simulation.whole.node import Node, request_head
from tests.simulation.whole.world import World

#: Longer than the 7 s after which a member fails a request.
TIMEOUT_S = 10.0
#: A client that gives up does so within this time.
GIVE_UP_S = 0.1
#: The number of writes that a pipeline sends around the fault, and again during the election.
BURST_WRITES = 4
PREFIX = "/failover/"
_PUT = "/etcdserverpb.KV/Put"


@dataclass(slots=True)
class Write:
    name: str  # unique: the key of a v3 write, or the value of a v2 write
    node: Node
    error: str | None = "no response"  # None once it is acknowledged
    is_abandoned: bool = False


def name_deletion(value: str) -> str:
    """Return the name of the v2 write that deletes this value."""
    return f"the deletion of {value}"


class Clients:
    """The clients of one failover. Their connections stay open until `stack` is closed."""

    def __init__(self, world: World, label: str, stack: AsyncExitStack, gap_s: float):
        """`gap_s` is the mean pause between two writes of a client."""
        self.writes: list[Write] = []
        self.pipelines: list[list[Write]] = []  # each in the order of its connection
        self._world = world
        self._chance = random.Random(world.random.random())
        self._stack = stack
        self._gap_s = gap_s
        self._names = (f"{PREFIX}{label}-{number}" for number in count(1))

    def _record(self, node: Node, name: str = "") -> Write:
        write = Write(name or next(self._names), node)
        self.writes.append(write)
        self._world.log("write", write.name, "at", node)
        return write

    async def _pause(self) -> None:
        await asyncio.sleep(self._chance.uniform(0, 2 * self._gap_s))

    def _connect(self, node: Node) -> Client:
        client = Client(node.client_url)
        self._stack.callback(client.end_calls)
        return client

    # ---- Clients that wait for their responses

    async def write_v2(self, node: Node) -> None:
        """Make a PUT, a conditional PUT and a DELETE of one key, or stop at the first failure."""
        put = self._record(node)
        key = put.name
        if not await self._send_v2(put, "PUT", key, value=put.name):
            return
        swap = self._record(node)
        if not await self._send_v2(swap, "PUT", key, value=swap.name, prevValue=put.name):
            return
        deletion = self._record(node, name_deletion(swap.name))
        await self._send_v2(deletion, "DELETE", key)

    async def post_v2(self, node: Node) -> None:
        for _ in range(2):
            await self._pause()
            post = self._record(node)
            if not await self._send_v2(post, "POST", f"{PREFIX}queue", value=post.name):
                return

    async def _send_v2(self, write: Write, method: str, key: str, **params: str) -> bool:
        target = f"/v2/keys{key}?{urlencode(params)}"
        return await self._send(write, method, target, None)

    async def write_at_gateway(self, node: Node) -> None:
        await self._pause()
        write = self._record(node)
        await self._send(write, "POST", "/v3/kv/put", _make_gateway_put(write))

    async def _send(self, write: Write, method: str, target: str, body: dict | None) -> bool:
        status, text = await write.node.request(target, body, TIMEOUT_S, method)
        write.error = None if status in (200, 201) else f"{status} {text.strip()}"
        return write.error is None

    async def pipeline_v3(self, node: Node, is_voting: asyncio.Event) -> None:
        """Send writes on one HTTP/2 connection, without waiting for the earlier ones."""
        client = self._connect(node)
        pipeline: list[Write] = []
        self.pipelines.append(pipeline)
        streams: list[Stream] = []
        for number in range(2 * BURST_WRITES):
            if number == BURST_WRITES:
                await is_voting.wait()
            write = self._record(node)
            pipeline.append(write)
            streams.append(await _begin_put(client, write, TIMEOUT_S))
            await self._pause()
        for write, stream in zip(pipeline, streams, strict=True):
            status = (await stream.read_response()).status
            write.error = None if status.is_ok else status.text

    # ---- Clients that give up

    async def abandon_writes(self, nodes: list[Node]) -> None:
        """Give up on one write in each way, at any of these members."""
        ways = (
            *(self._close_v2, self._half_close_v2, self._close_gateway, self._half_close_gateway),
            *(self._cancel_call, self._close_channel, self._miss_deadline),
        )
        departures = []
        for give_up in ways:
            write = self._record(
                self._chance.choice(nodes), f"{next(self._names)}{give_up.__name__}"
            )
            write.is_abandoned = True
            departures.append(give_up(write, self._chance.uniform(GIVE_UP_S / 5, GIVE_UP_S)))
        await asyncio.gather(*departures)

    async def _close_v2(self, write: Write, wait_s: float) -> None:
        writer = await self._send_and_wait(write.node, _encode_v2_put(write), wait_s)
        writer.close()

    async def _half_close_v2(self, write: Write, wait_s: float) -> None:
        writer = await self._send_and_wait(write.node, _encode_v2_put(write), wait_s)
        writer.write_eof()

    async def _close_gateway(self, write: Write, wait_s: float) -> None:
        writer = await self._send_and_wait(write.node, _encode_gateway_put(write), wait_s)
        writer.close()

    async def _half_close_gateway(self, write: Write, wait_s: float) -> None:
        writer = await self._send_and_wait(write.node, _encode_gateway_put(write), wait_s)
        writer.write_eof()

    async def _send_and_wait(self, node: Node, request: str, wait_s: float) -> asyncio.StreamWriter:
        _, writer = await asyncio.open_connection(node.machine.ip, node.client_port)
        self._stack.callback(writer.close)
        writer.write(request.encode())
        await asyncio.sleep(wait_s)
        return writer

    async def _cancel_call(self, write: Write, wait_s: float) -> None:
        stream = await _begin_put(self._connect(write.node), write, None)
        await asyncio.sleep(wait_s)
        stream.cancel()

    async def _close_channel(self, write: Write, wait_s: float) -> None:
        client = self._connect(write.node)
        await _begin_put(client, write, None)
        await asyncio.sleep(wait_s)
        client.end_calls()

    async def _miss_deadline(self, write: Write, wait_s: float) -> None:
        """The client does not cancel the call, so only the member's clock can tell."""
        await _begin_put(self._connect(write.node), write, wait_s)
        await asyncio.sleep(wait_s)


async def _begin_put(client: Client, write: Write, timeout_s: float | None) -> Stream:
    stream = await client.open(_PUT, timeout_s=timeout_s)
    stream.send(rpc.PutRequest(key=write.name.encode()).SerializeToString(), is_last=True)
    return stream


def _make_gateway_put(write: Write) -> dict:
    return {"key": b64encode(write.name.encode()).decode()}


def _encode_gateway_put(write: Write) -> str:
    body = json.dumps(_make_gateway_put(write))
    return request_head("POST", "/v3/kv/put", len(body), "") + body


def _encode_v2_put(write: Write) -> str:
    return request_head("PUT", f"/v2/keys{write.name}?value={write.name}", 0, "")
