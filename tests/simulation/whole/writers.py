"""Clients that retry as Go's clientv3 does, and the rule for their writes.

A write to keys is executed at most once, and exactly once if it was acknowledged. Each write has
its own key, so the key's version counts the executions.

Source: etcd's client/v3/retry_interceptor.go and retry.go.
"""

import asyncio
import math
import random
from contextlib import suppress
from itertools import cycle, islice

from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.client import Client
from etcdpy.pb import rpc_pb2 as rpc
from tests.simulation.whole.holders import call
from tests.simulation.whole.node import Node
from tests.simulation.whole.system.kernel import KERNEL
from tests.simulation.whole.world import World

ATTEMPTS_MAX = 100
BACKOFF_S = 0.025
#: Shorter than, close to and longer than the 7 s after which a member fails a request.
DEADLINES_S = (0.05, 1.0, 4.0, 7.0, 10.0, 60.0, 60.0, 60.0)
_FOR_LEARNER = "etcdserver: rpc not supported for learner"
_PREFIX = b"/once/"


async def write_as_go(clients: list[Client], path: str, request, timeout_s: float) -> bool:
    """Send a write to these endpoints in turn, and return whether it was acknowledged."""
    deadline_s = KERNEL.now + timeout_s
    with suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            for client in islice(cycle(clients), ATTEMPTS_MAX):
                left_s = math.ceil(1000 * (deadline_s - KERNEL.now)) / 1000  # Go rounds up
                stream = await client.open(path, timeout_s=left_s)
                stream.send(request.SerializeToString(), is_last=True)
                status = (await stream.read_response()).status
                if not (
                    status.code in (Code.DEADLINE_EXCEEDED, Code.CANCELED)
                    or (status.text == _FOR_LEARNER and len(clients) > 1)
                    or stream.is_unprocessed  # there was no connection, or it refused the stream
                ):
                    return status.is_ok
                await asyncio.sleep(BACKOFF_S)
    return False


class Writers:
    """Starts writes at random times, without waiting for the earlier ones."""

    def __init__(self, world: World, seed: int):
        self._world = world
        self._chance = random.Random(f"writers {seed}")
        self._clients = {node: Client(node.client_url) for node in world.nodes}
        self._writes: dict[bytes, asyncio.Task] = {}
        self._starting = world.spawn(self._keep_starting())

    async def finish(self) -> list[str]:
        """Wait for the writes in progress, and return the violations."""
        self._starting.cancel()
        await asyncio.gather(*self._writes.values())
        await self._world.write(1)
        request = rpc.RangeRequest(key=_PREFIX, range_end=_PREFIX[:-1] + b"0")
        client = self._clients[self._world.nodes[0]]
        found = await self._world.retry(lambda: call(client, "KV/Range", request), "read")
        versions = {one.key: one.version for one in found.kvs}
        acknowledged = [key for key, write in self._writes.items() if write.result()]
        self._world.counts["acknowledged writes"] += len(acknowledged)
        violations = []
        if repeated := {key.decode(): count for key, count in versions.items() if count > 1}:
            violations.append(f"writes were executed more than once: {repeated}")
        if lost := [key.decode() for key in acknowledged if key not in versions]:
            violations.append(f"acknowledged writes were not executed: {lost}")
        return violations

    async def _keep_starting(self) -> None:
        chance = self._chance
        nodes = self._world.nodes
        while True:
            await asyncio.sleep(chance.uniform(0, 2))
            key = b"%s%d" % (_PREFIX, len(self._writes))
            endpoints = chance.sample(nodes, chance.choice((1, len(nodes))))
            write = self._write(key, endpoints, chance.choice(DEADLINES_S))
            self._writes[key] = self._world.spawn(write)

    async def _write(self, key: bytes, nodes: list[Node], timeout_s: float) -> bool:
        put = rpc.PutRequest(key=key)
        txn = rpc.TxnRequest(success=[rpc.RequestOp(request_put=put)])
        method, request = self._chance.choice((("Put", put), ("Put", put), ("Txn", txn)))
        self._world.log(method, key.decode(), "at", nodes, f"within {timeout_s} s")
        clients = [self._clients[node] for node in nodes]
        return await write_as_go(clients, f"/etcdserverpb.KV/{method}", request, timeout_s)
