"""Sample keys and a light background load, so that the console has something to show."""

import asyncio
import json
import random
from contextlib import suppress
from itertools import count
from typing import Final

import aiohttp

from etcdpy.cli.play.playground import Playground
from etcdpy.cli.play.writes import to_base64
from etcdpy.client.client import Client

_COUNTER_KEY: Final = "/jobs/counter/finished"
_KEYS: Final = {
    "/config/shop/database": json.dumps({"host": "db1", "port": 5432, "pool": 20}, indent=2),
    "/config/shop/features": json.dumps({"dark_mode": True, "new_checkout": False}, indent=2),
    "/config/shop/greeting": "Hello from etcdpy",
    "/services/web/node1": "127.0.0.1:8081",
    "/services/web/node2": "127.0.0.1:8082",
    _COUNTER_KEY: "0",
}
_LEASED_KEY: Final = "/services/worker/node3"
_LEASE_TTL_S: Final = 3600
_STEP_S: Final = 0.2
#: One request in this many is a write, which is slow enough to follow each entry in the log.
_STEPS_PER_WRITE: Final = 10
_TIMEOUT_S: Final = 1.0


def put_samples(client: Client) -> None:
    """Write the sample keys, one of them with a lease. Raises: RequestError."""
    for key, value in _KEYS.items():
        client.put(key, value)
    client.put(_LEASED_KEY, "127.0.0.1:8083", lease=client.lease(_LEASE_TTL_S, keep_alive=False))


class Load:
    """Reads and writes the sample keys through a working member while `is_on`."""

    def __init__(self, playground: Playground, session: aiohttp.ClientSession) -> None:
        self.is_on = True
        self._playground = playground
        self._session = session

    async def run(self) -> None:
        """Send requests until this is cancelled."""
        for step in count(1):
            await asyncio.sleep(_STEP_S)
            if not self.is_on:
                continue
            number, rest = divmod(step, _STEPS_PER_WRITE)
            if rest:
                # A linearizable read would add its own heartbeats to those in the picture.
                key = to_base64(random.choice(list(_KEYS)))
                await self._send("range", key=key, serializable=True)
            else:
                await self._send("put", key=to_base64(_COUNTER_KEY), value=to_base64(str(number)))

    async def _send(self, method: str, **fields: object) -> None:
        member = self._playground.find_working()
        if not member.is_serving or member.view.has_auth:  # the load has no credentials
            return
        # Failures are expected: the user is breaking the cluster on purpose.
        with suppress(aiohttp.ClientError, TimeoutError):
            async with self._session.post(
                f"{member.server.client_url}/v3/kv/{method}",
                json=fields,
                headers={"Grpc-Metadata-Hasleader": "true"},
                timeout=aiohttp.ClientTimeout(total=_TIMEOUT_S),
            ) as response:
                await response.read()
