"""Clients that hold leases, and the rules for what becomes of those leases.

1. No lease expires while timely renewals reach a leader that has a quorum. A holder that renews at
   every member at once reaches any leader, so its lease must survive all faults.
2. No lease expires within one TTL of the sending of its last acknowledged renewal, and no renewal
   that is sent after the lease has ended succeeds.
3. An abandoned lease expires.

Each lease has a key. It has ended once any member has passed that key's revision and lacks the key.
"""

import asyncio
import random
from collections import deque
from contextlib import asynccontextmanager, suppress
from itertools import count, cycle
from math import inf

from etcdpy.http.grpc.client import Client, Stream
from etcdpy.pb import rpc_pb2 as rpc
from tests.simulation.whole.node import REQUEST_S, Node, wait_until
from tests.simulation.whole.system.kernel import KERNEL
from tests.simulation.whole.violation import fail
from tests.simulation.whole.world import World

TTL_S = 5
#: Go's client waits this long before it repeats a renewal or opens another stream.
RETRY_S = 0.5
LOOK_S = 0.5
#: Under a stable leader, a lease ends at most one election timeout and 2 s after its TTL.
LATE_S = 3.0
_PREFIX = b"/held/"
_KEEP_ALIVE = "/etcdserverpb.Lease/LeaseKeepAlive"


async def call(client: Client, method: str, request, timeout_s: float = REQUEST_S):
    """Return the response to a gRPC call, or None if it has failed."""
    with suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            result = await client.call(f"/etcdserverpb.{method}", request.SerializeToString())
            if result.status.is_ok:
                return getattr(rpc, f"{method.partition('/')[2]}Response").FromString(
                    result.message
                )
    return None


class Holder:
    """A lease, which `keep_alive` renews as Go's clientv3 does."""

    def __init__(self, lease_id: int, ttl_s: int):
        self.id, self.ttl_s, self.key = lease_id, ttl_s, b"%s%d" % (_PREFIX, lease_id)
        self.cluster_id = self.revision = 0  # of the key
        self.renewed_s = KERNEL.now  # when the last acknowledged renewal, or the grant, was sent
        self.answered_s = KERNEL.now
        self.silence_s = 0.0  # the longest time between two responses
        self.ended_s = inf  # when the lease was first seen to have ended
        self.tasks: list[asyncio.Task] = []

    def __repr__(self):
        return f"lease {self.id}"

    @property
    def has_ended(self) -> bool:
        return self.ended_s < inf

    @property
    def has_given_up(self) -> bool:
        """Whether Go's client would have given up. This one keeps trying."""
        return max(self.silence_s, KERNEL.now - self.answered_s) > self.ttl_s

    def abandon(self) -> None:
        for task in self.tasks:
            task.cancel()

    def note_end(self) -> None:
        self.ended_s = min(self.ended_s, KERNEL.now)
        if self.ended_s < self.renewed_s + self.ttl_s:
            fail(f"{self} has ended {self.ended_s - self.renewed_s:.2f} s after a renewal")

    async def keep_alive(self, nodes: list[Node]) -> None:
        """Renew on one stream, and move to the next of `nodes` when that stream ends."""
        for node in cycle(nodes):
            client = Client(node.client_url)
            try:
                with suppress(TimeoutError):
                    async with asyncio.timeout(self.ttl_s):
                        stream = await client.open(_KEEP_ALIVE, metadata=[(b"hasleader", b"true")])
                    await self._renew_on(stream, node)
            finally:
                await client.close()
            if self.ended_s < inf:
                return
            await asyncio.sleep(RETRY_S)

    async def renew_once(self, node: Node) -> None:
        client = Client(node.client_url)
        sent_s = KERNEL.now
        request = rpc.LeaseKeepAliveRequest(ID=self.id)
        response = await call(client, "Lease/LeaseKeepAlive", request, 10.0)
        await client.close()
        if response is None:
            fail(f"{node} does not respond to a renewal of {self}")
        self._note_response(response.TTL, sent_s)

    async def _renew_on(self, stream: Stream, node: Node) -> None:
        request = rpc.LeaseKeepAliveRequest(ID=self.id).SerializeToString()
        url = node.client_url
        sent: deque[float] = deque()
        due_s = KERNEL.now
        while stream.status is None and node.client_url == url and self.ended_s == inf:
            if KERNEL.now >= due_s:
                stream.send(request)
                sent.append(KERNEL.now)
                due_s = KERNEL.now + RETRY_S
            with suppress(TimeoutError):
                async with asyncio.timeout(due_s - KERNEL.now + 1e-6):
                    message = await stream.receive()
                if message is not None:
                    response = rpc.LeaseKeepAliveResponse.FromString(message)
                    if response.header.cluster_id != self.cluster_id:
                        return
                    self._note_response(response.TTL, sent.popleft())
                    due_s = KERNEL.now + self.ttl_s / 3

    def _note_response(self, ttl_s: int, sent_s: float) -> None:
        if ttl_s <= 0:
            self.note_end()
            return
        self.renewed_s = max(self.renewed_s, sent_s)
        self.silence_s = max(self.silence_s, KERNEL.now - self.answered_s)
        self.answered_s = KERNEL.now
        if self.ended_s < inf:
            self.note_end()


class Holders:
    """Grants leases, and looks at the members in turn to see them end."""

    def __init__(self, world: World):
        self.all: list[Holder] = []
        self._world = world
        self._ids = count(1)
        self._looking = world.spawn(self._keep_looking())

    async def grant(self, ttl_s: int = TTL_S) -> Holder:
        """Return a lease with a key, which nobody renews yet."""
        nodes = cycle(self._world.nodes)

        async def attempt() -> Holder | None:
            holder = Holder(next(self._ids), ttl_s)
            client = Client(next(nodes).client_url)
            await call(client, "Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=holder.id, TTL=ttl_s))
            put = await call(client, "KV/Put", rpc.PutRequest(key=holder.key, lease=holder.id))
            await client.close()
            if put is None:
                return None
            holder.cluster_id, holder.revision = put.header.cluster_id, put.header.revision
            return holder

        self.all.append(holder := await self._world.retry(attempt, "grant a lease"))
        return holder

    async def hold(self, *endpoints: list[Node], ttl_s: int = TTL_S) -> Holder:
        """Return a lease that is renewed on one stream for each list of endpoints."""
        holder = await self.grant(ttl_s)
        holder.tasks = [self._world.spawn(holder.keep_alive(nodes)) for nodes in endpoints]
        return holder

    async def expect_end(self, holder: Holder, by_s: float) -> None:
        await wait_until(lambda: holder.ended_s < inf, by_s + LOOK_S - KERNEL.now)
        if holder.ended_s == inf:
            fail(f"the abandoned {holder} has not expired")

    def expect_alive(self, holders: list[Holder]) -> None:
        if ended := [one for one in holders if one.ended_s < inf]:
            fail(f"{ended} expired in spite of timely renewals")

    def close(self) -> None:
        self._looking.cancel()
        for holder in self.all:
            holder.abandon()

    async def _keep_looking(self) -> None:
        end = _PREFIX[:-1] + b"0"
        request = rpc.RangeRequest(key=_PREFIX, range_end=end, serializable=True, keys_only=True)
        clients: dict[str, Client] = {}
        try:
            for node in cycle(self._world.nodes):
                await asyncio.sleep(LOOK_S)
                client = clients.get(node.client_url) or Client(node.client_url)
                if response := await call(client, "KV/Range", request, LOOK_S):
                    clients[node.client_url] = client
                    self._note_keys(response)
                else:
                    clients.pop(node.client_url, None)
                    await client.close()
        finally:
            for client in clients.values():
                await client.close()

    def _note_keys(self, response: rpc.RangeResponse) -> None:
        keys = {one.key for one in response.kvs}
        header = response.header
        for holder in self.all:
            is_known = header.cluster_id == holder.cluster_id and header.revision >= holder.revision
            if is_known and holder.key not in keys:
                holder.note_end()


@asynccontextmanager
async def holding_leases(world: World, seed: int):
    """Check the three rules. There must be one history meanwhile, and no fault at the end."""
    world.note("lease holders")
    chance = random.Random(f"holders {seed}")
    holders = Holders(world)
    everywhere = await holders.hold(*([node] for node in world.nodes))
    await holders.hold(chance.sample(world.nodes, len(world.nodes)))
    dying = await holders.hold(chance.sample(world.nodes, len(world.nodes)))
    asyncio.get_running_loop().call_later(chance.uniform(0, 15), dying.abandon)
    yield holders
    dying.abandon()
    # Twice the time, because the leader may change once more after the last fault.
    await holders.expect_end(dying, KERNEL.now + 2 * (TTL_S + LATE_S))
    holders.expect_alive([everywhere])
    holders.close()
