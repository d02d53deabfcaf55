"""Clients that follow a key or a directory under `/v2/raw` with `after`, and their rules.

1. Each response is the state at its `X-Etcd-Index`, and is never error 401.
2. That index is not older than any event that a member had applied when the request began.
3. A client that loops on `after` reaches the last state, and does not need the time limit for it.
"""

import asyncio
import json
import random
from contextlib import suppress
from typing import NamedTuple

from tests.simulation.whole.node import Node, request_head, wait_until
from tests.simulation.whole.v2_record import Record
from tests.simulation.whole.violation import fail
from tests.simulation.whole.world import World

WAIT_S = 45.0  # the product's limit
PAUSE_S = 0.5


class Response(NamedTuple):
    status: int
    headers: dict[str, str]
    body: str

    @property
    def index(self) -> int:
        return int(self.headers["X-Etcd-Index"])

    @property
    def error_code(self) -> int:
        return 0 if self.status < 300 else json.loads(self.body)["errorCode"]


async def raw(
    node: Node, method: str, target: str, value: str = "", timeout_s: float = 1.0
) -> Response | None:
    """Return the response to a request under `/v2/raw`, or None if there is no whole one."""
    return await fetch(node, method, f"/v2/raw{target}", value, timeout_s)


async def fetch(
    node: Node, method: str, target: str, value: str = "", timeout_s: float = 1.0
) -> Response | None:
    """Return the response to a request, or None if there is no whole one."""
    request = request_head(method, target, len(value), node.v2_login) + value
    with suppress(OSError):
        async with asyncio.timeout(timeout_s):
            reader, writer = await asyncio.open_connection(node.machine.ip, node.client_port)
            try:
                writer.write(request.encode())
                head, is_whole, body = (await reader.read()).decode().partition("\r\n\r\n")
            finally:
                writer.close()
        headers = dict(line.split(": ", 1) for line in head.split("\r\n")[1:] if is_whole)
        if headers.get("Content-Length") == str(len(body)) or (is_whole and method == "HEAD"):
            return Response(int(head[9:12]), headers, body)
    return None


class Follower:
    """Takes each request to another member. A path that ends with "/" is a directory."""

    def __init__(self, world: World, record: Record, chance: random.Random, path: str):
        self._world = world
        self._record = record
        self._chance = chance
        self._path = path
        self._after = 0
        self._seen: str | None = None

    def __repr__(self):
        return f"the follower of {self._path} after {self._after}"

    def is_current(self) -> bool:
        return self._seen == self._find_body(self._record.last_index)

    async def run(self) -> None:
        chance = self._chance
        while True:
            node = chance.choice(self._world.nodes)
            floor = self._record.last_index
            timeout_s = chance.choice((2.0, 8.0, WAIT_S + 5))
            response = await raw(node, "GET", f"{self._path}?after={self._after}", "", timeout_s)
            if response is not None and response.error_code == 300:
                self._world.counts["v2 waits without a quorum"] += 1
            elif response is not None:
                self._check(response, node, floor)
            await asyncio.sleep(chance.uniform(0, 10 if chance.random() < 0.05 else PAUSE_S))

    def _check(self, response: Response, node: Node, floor: int) -> None:
        if response.error_code not in (0, 100):
            fail(f"{self} got {response} from {node}")
        if response.index < floor:
            fail(f"{self} got the stale index {response.index} from {node}, and not {floor}")
        seen = None if response.error_code else response.body
        if seen != (wanted := self._find_body(response.index)):
            fail(f"{self} got {response} from {node}, but the state was {wanted!r}")
        self._world.counts["v2 reads with after"] += 1
        self._after = response.index
        self._seen = seen

    def _find_body(self, index: int) -> str | None:
        path = self._path
        values = self._record.find_values(index)
        if not path.endswith("/"):
            return values.get(path)
        changes = self._record.changes.values()
        # The first write below a directory creates it, and no client removes one that is followed.
        if not any(change.index <= index and change.key.startswith(path) for change in changes):
            return None
        listed = sorted(key for key in values if key.startswith(path))
        return "".join(f"{key.removeprefix(path)}={values[key]}\n" for key in listed)


async def expect_current(followers: list[Follower], timeout_s: float) -> None:
    await wait_until(lambda: all(one.is_current() for one in followers), timeout_s)
    if behind := [one for one in followers if not one.is_current()]:
        fail(f"{behind} do not reach the last state within {timeout_s} s")
