"""Clients of the Lock and Election services, and the rules for a lock or an election.

1. It has at most one holder. A client holds it from the response to its call until it begins to
   release it, but only while its lease is certain to exist (rule 2 of `holders`).
2. The holder's key stays the oldest one, until the holder releases it or its lease ends.
3. After the faults have ended, every client gets its turn.
4. No call fails with `session is expired` while its lease exists.

After an error or its own timeout, a client calls the next member with the same lease, often at
once. If it gives up, it revokes the lease. If it does not know whether its release was executed, it
either revokes the lease or acquires the lock again with it.
"""

import asyncio
import random
from dataclasses import dataclass
from itertools import combinations, cycle
from math import inf

from etcdpy.http.grpc.client import Client
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.pb.generated import election_pb2, lock_pb2
from tests.simulation.whole.holders import RETRY_S, Holder, Holders, call
from tests.simulation.whole.node import REQUEST_S, Node, wait_until
from tests.simulation.whole.system.kernel import KERNEL
from tests.simulation.whole.world import World

TTL_S = 10
#: How long a client waits for one call. Without a limit, nothing hides a missed wake-up.
TIMEOUTS_S = (None, None, 0.3, 3.0, 8.0)
RELEASE_TIMEOUTS_S = (0.3, 0.3, REQUEST_S)
HOLD_S = (0.5, 3.0, 8.0, 15.0)
GIVE_UP_SHARE = 0.1
#: The time for all turns after the faults. It lets a lease expire whose revocation has failed.
PROGRESS_S = 45.0


class Lock:
    name = b"/lock"
    acquire_path = "/v3lockpb.Lock/Lock"
    release_path = "/v3lockpb.Lock/Unlock"

    def request(self, lease: int):
        return lock_pb2.LockRequest(name=self.name, lease=lease)

    def parse(self, response: bytes):
        """Return the holder's key, and the request that releases it."""
        key = lock_pb2.LockResponse.FromString(response).key
        return key, lock_pb2.UnlockRequest(key=key)


class Election:
    name = b"/election"
    acquire_path = "/v3electionpb.Election/Campaign"
    release_path = "/v3electionpb.Election/Resign"

    def request(self, lease: int):
        return election_pb2.CampaignRequest(name=self.name, lease=lease, value=b"%d" % lease)

    def parse(self, response: bytes):
        leader = election_pb2.CampaignResponse.FromString(response).leader
        return leader.key, election_pb2.ResignRequest(leader=leader)


@dataclass
class Turn:
    name: bytes
    lease: Holder
    began_s: float
    ended_s: float = inf

    def end(self) -> None:
        self.ended_s = min(KERNEL.now, self.lease.renewed_s + self.lease.ttl_s)


class Contenders:
    """Several clients for one lock, and as many for one election."""

    def __init__(self, world: World, holders: Holders, seed: int):
        self._world = world
        self._holders = holders
        self._chance = random.Random(f"contenders {seed}")
        self._clients = {node: Client(node.client_url) for node in world.nodes}
        self._turns: list[Turn] = []
        self._violations: list[str] = []
        self._is_ending = False
        recipes = [Lock(), Election()] * self._chance.randint(3, 4)
        self._tasks = {world.spawn(self._contend(recipe)): recipe for recipe in recipes}

    async def finish(self) -> list[str]:
        """Let each client have a last turn, and return the violations. No fault may be left."""
        self._is_ending = True
        await asyncio.wait(self._tasks, timeout=PROGRESS_S)
        stuck = {recipe.name.decode() for task, recipe in self._tasks.items() if not task.done()}
        for turn in self._turns:
            if turn.ended_s == inf:
                turn.end()
        self._world.counts["turns of lock holders and leaders"] += len(self._turns)
        return [
            *(
                f"{one.name.decode()} has two holders: {one.lease} and {later.lease}"
                for one, later in combinations(self._turns, 2)
                if one.name == later.name and later.began_s < min(one.ended_s, later.ended_s)
            ),
            *self._violations,
            *(f"a client does not get {name} after the faults" for name in sorted(stuck)),
        ]

    async def _contend(self, recipe: Lock | Election) -> None:
        chance = self._chance
        lease = None
        is_done = False
        while not is_done:
            nodes = chance.sample(self._world.nodes, len(self._world.nodes))
            lease = lease or await self._holders.hold(nodes, ttl_s=TTL_S)
            keeping_share = 0.0
            if acquired := await self._acquire(recipe, lease, nodes):
                is_done = self._is_ending
                keeping_share = 0.5 if await self._hold(recipe, lease, *acquired) else 0.8
            if is_done or chance.random() >= keeping_share:
                await self._revoke(lease, nodes)
                lease = None

    async def _acquire(
        self, recipe: Lock | Election, lease: Holder, nodes: list[Node]
    ) -> tuple[Node, bytes] | None:
        """Return the member that has reported success and its response, or None to give up."""
        request = recipe.request(lease.id).SerializeToString()
        timeout_s = self._chance.choice(TIMEOUTS_S)
        for node in cycle(nodes):
            self._world.log(lease, "waits for", recipe.name.decode(), "at", node)
            client = self._clients[node]
            result = await client.call(recipe.acquire_path, request, timeout_s=timeout_s)
            if result.status.is_ok:
                return node, result.message
            self._world.log(lease, "gets", result.status, "from", node)
            if "session is expired" in result.status.text:
                await self._check_expiry(recipe, lease, node)
            if lease.has_ended or self._chance.random() < GIVE_UP_SHARE:
                break
            await asyncio.sleep(self._chance.choice((0.0, 0.0, 0.01, RETRY_S)))
        return None

    async def _hold(
        self, recipe: Lock | Election, lease: Holder, node: Node, response: bytes
    ) -> bool:
        """Hold the lock for a while, and return whether its release was acknowledged."""
        key, release = recipe.parse(response)
        self._turns.append(turn := Turn(recipe.name, lease, KERNEL.now))
        self._world.log(lease, "holds", key.decode())
        await wait_until(lambda: self._is_ending, self._chance.choice(HOLD_S))
        await asyncio.sleep(0.2)
        await self._check_key(turn, key, node)
        turn.end()
        node = self._chance.choice((node, *self._world.nodes))
        self._world.log(lease, "releases", key.decode(), "at", node)
        result = await self._clients[node].call(
            recipe.release_path,
            release.SerializeToString(),
            timeout_s=self._chance.choice(RELEASE_TIMEOUTS_S),
        )
        if not result.status.is_ok:
            self._world.note("a client gives up on a release", lease)
        return result.status.is_ok

    async def _check_expiry(self, recipe: Lock | Election, lease: Holder, node: Node) -> None:
        response = await call(self._clients[node], "KV/Range", rpc.RangeRequest(key=lease.key))
        if response and response.kvs:
            self._violations.append(f"{recipe.name.decode()} reports that the live {lease} expired")

    async def _check_key(self, turn: Turn, key: bytes, node: Node) -> None:
        """Read the candidates at one revision with the key that shows that the lease exists."""
        ranges = [{"key": turn.lease.key}, {"key": turn.name + b"/", "range_end": turn.name + b"0"}]
        request = rpc.TxnRequest(success=[{"request_range": one} for one in ranges])
        if response := await call(self._clients[node], "KV/Txn", request):
            has_lease, candidates = (one.response_range.kvs for one in response.responses)
            keys = [one.key for one in sorted(candidates, key=lambda one: one.create_revision)]
            if has_lease and keys[:1] != [key]:
                self._violations.append(f"the holder's key {key} is not the oldest of {keys}")

    async def _revoke(self, lease: Holder, nodes: list[Node]) -> None:
        """Try each member once. If all fail, the lease expires."""
        self._world.log(lease, "is revoked")
        lease.abandon()
        lease.renewed_s = -inf  # it may now end at any time
        for node in nodes:
            request = rpc.LeaseRevokeRequest(ID=lease.id)
            if await call(self._clients[node], "Lease/LeaseRevoke", request):
                return
