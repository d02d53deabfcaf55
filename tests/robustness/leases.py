"""A client that holds one lease after another: a key must exist while it is renewed in time.

Each key has its own lease, and is deleted only with it. An acknowledged TTL counts from the moment
at which the request was sent.
"""

import asyncio

from google.protobuf.message import Message

from etcdpy.pb import rpc_pb2 as rpc
from tests.robustness.clients import Connection, pause
from tests.robustness.history import History
from tests.robustness.statuses import LEASE_GONE

#: Below the workload's prefix, and after the keys that its other writes delete or compare.
FOLDER = b"l/"
#: With the default timers, the minimum TTL is 2 s.
TTL_S = 1
TIMEOUT_S = 3.0
RENEWALS_MAX = 4


class LeaseHolder:
    """Records in the history until when each of its keys must exist."""

    def __init__(self, history: History, connection: Connection) -> None:
        self._history = history
        self._connection = connection
        self._now = asyncio.get_running_loop().time

    async def run(self, until: asyncio.Event) -> None:
        """Hold leases, each through a random member, until the event is set."""
        while await pause(self._connection.random, 0.05, until):
            await self._connection.move()
            await self._hold(until)

    async def _hold(self, until: asyncio.Event) -> None:
        """Grant a lease with a key, renew it a few times, and revoke it or let it expire."""
        connection = self._connection
        held_until_s = self._history.held_until_s
        random = connection.random
        lease_id = random.getrandbits(62)
        requested_s = self._now()
        name = b"%x" % lease_id
        key = self._history.prefix + FOLDER + name
        granted = await self._call(rpc.LeaseGrantRequest(TTL=TTL_S, ID=lease_id))
        if granted is None:
            return
        held_until_s[key] = requested_s + granted.TTL
        put = rpc.PutRequest(key=key, value=name, lease=lease_id, prev_kv=True)
        if await connection.call(put, TIMEOUT_S) is None:
            if connection.status == LEASE_GONE:
                self._history.note_ended(key, self._now())
            return
        for _ in range(random.randrange(RENEWALS_MAX)):
            if not await pause(random, 0.45 * granted.TTL, until):
                return
            requested_s = self._now()
            renewed = await self._call(rpc.LeaseKeepAliveRequest(ID=lease_id))
            if renewed is None:
                return
            if renewed.TTL <= 0:
                self._history.note_ended(key, self._now())
                return
            held_until_s[key] = requested_s + renewed.TTL
        if random.random() < 0.3:
            held_until_s[key] = min(held_until_s[key], self._now())
            await self._call(rpc.LeaseRevokeRequest(ID=lease_id))

    async def _call(self, request: Message) -> Message | None:
        response = await self._connection.send("Lease", request, TIMEOUT_S)
        status = self._connection.status
        if response is None and status != LEASE_GONE and not self._history.is_excused(status):
            self._history.faults.append(f"a {type(request).__name__} failed with {status}")
        return response
