"""Random reads, waits and writes on one server in virtual time, compared with `after_model`.

A response is the state at its index. A wait ends in the step in which it must, and in no step in
which it may not. The limits on listings are small, so that a few keys take every path.
"""

import asyncio
import json
import random
from collections import Counter
from http.client import HTTPResponse, IncompleteRead
from io import BytesIO
from types import SimpleNamespace
from urllib.parse import quote

import pytest

from etcdpy.http.sockets.acceptor import ConnectionInfo
from etcdpy.server.member.route_tables import CLIENT_ROUTES
from etcdpy.server.router import Router
from etcdpy.server.v2 import listing_body
from etcdpy.tree import old_values
from etcdpy.tree.command import Command, CommandKind
from tests.harness.virtual_time import run_virtual
from tests.http.backend import TreeBackend
from tests.server.v2.after_model import HISTORY_COUNT, Model, Path

STEPS_COUNT = 2000
WAIT_S = 45.0
SHARED_S = 1.0
STEP_S = 2**-10  # the clock adds these without rounding
EPOCH_S = 1_700_000_000
NAMES = ("a", "ab", "a=", "c", "_h")
VALUES = (b"", b"a=1&b=2", b"\\n\n\r\x000", b"\xff", b"long" * 40)


class Client(asyncio.Transport):
    """One request, and the transport of its connection. A slow one is full after each write."""

    def __init__(self, server: Router, line: str, body: bytes = b"", *, is_slow=False):
        super().__init__()
        self.line = line
        self.data = b""
        self.is_slow = is_slow
        self.is_closed = False
        self._is_paused = False
        self._protocol = server._make_connection(ConnectionInfo())
        self._protocol.connection_made(self)
        # With a form, `dir=true` in the query replaces a key, as `etcdctl setdir` does.
        kind = "application/x-www-form-urlencoded" if "dir=true" in line else "a/b"
        fields = "Host: a\r\nConnection: close\r\n"
        fields += f"Content-Type: {kind}\r\nContent-Length: {len(body)}"
        self._protocol.data_received(f"{line} HTTP/1.1\r\n{fields}\r\n\r\n".encode() + body)

    def write(self, data):
        self.data += bytes(data)
        if self.is_slow and not self._is_paused:
            self._is_paused = True
            self._protocol.pause_writing()

    def read_on(self):
        if self._is_paused and not self.is_closed:
            self._is_paused = False
            self._protocol.resume_writing()

    def parse(self) -> HTTPResponse:
        response = HTTPResponse(SimpleNamespace(makefile=lambda _: BytesIO(self.data)))
        response.begin()
        return response

    def close(self):
        if not self.is_closed:
            self.is_closed = True
            asyncio.get_running_loop().call_soon(self._protocol.connection_lost, None)

    abort = close

    def is_closing(self):
        return self.is_closed

    def get_write_buffer_size(self):
        return 0

    def can_write_eof(self):
        return False


class Read:
    """A read, and from the step in which its response begins, what that must be."""

    def __init__(self, run: Run, path: Path, kind: str, after: int | None):
        self.path = path
        self.kind = kind
        self.after = after
        self.began_s = run.now_s()
        self.began_index = run.model.index
        self.checked_count = 0  # of the model's changes
        self.index = 0
        self.wanted = None
        key = quote("/".join(("", *path)))
        query = "" if after is None else f"after={after}"
        target = {
            "value": f"raw{key}?{query}",
            "lines": f"raw{key}/?{query}",
            "json": f"keys{key}?sorted=true&{query}",
            "tree": f"keys{key}?sorted=true&recursive=true&{query}",
        }[kind]
        self.client = Client(run.server, f"GET /v2/{target}", is_slow=run.chance.random() < 0.3)

    def __repr__(self):
        return f"{self.client.line} at index {self.began_index}"


class Run:
    def __init__(self, seed: int, *, may_abort: bool):
        self.chance = random.Random(seed)
        self.counts = Counter()
        self.may_abort = may_abort
        self.now_s = asyncio.get_running_loop().time
        self.backend = TreeBackend()
        self.backend.now_ns = lambda: EPOCH_S * 10**9 + int(self.now_s() * 1e9)
        self.server = Router(self.backend, CLIENT_ROUTES)
        self.model = Model(self.backend.tree.index)
        self.reads: list[Read] = []
        self.recent = [((), "lines")]  # clients often read the same, and then share a listing

    async def run(self) -> None:
        await self.server.start([])
        self.server.set_ready()
        weights = {self.read: 40, self.put: 25, self.refresh: 10, self.remove: 3, self.expire: 3}
        weights |= {self.read_on: 12, self.leave: 1, self.pause: 1, self.flood: 0.2}
        for step in self.chance.choices([*weights], [*weights.values()], k=STEPS_COUNT):
            await step()
            await self.check()
        await self.pause(WAIT_S)
        await self.pause(SHARED_S)
        await self.check()
        tree = self.backend.tree
        assert (self.reads, tree.hub.count, tree.old_values.is_wanted) == ([], 0, False)
        assert self.backend.response_memory.used_bytes == 0
        await self.server.stop(0)

    def draw_path(self, *depths: int) -> Path:
        return tuple(self.chance.choices(NAMES, k=self.chance.choice(depths)))

    def draw_node(self) -> Path:
        return self.chance.choice([*self.model.nodes][1:] or [("a",)])

    async def write(
        self, is_valid: bool, method: str, path: Path, query="", *, body=b"", api="raw"
    ):
        client = Client(self.server, f"{method} /v2/{api}/{quote('/'.join(path))}?{query}", body)
        await asyncio.sleep(STEP_S)
        assert (client.parse().status < 300) == is_valid, (client.line, client.data)

    # The steps

    async def read(self) -> None:
        chance = self.chance
        index = self.model.index
        if chance.random() < 0.4:
            kind = chance.choice(("value", "lines", "lines", "json", "tree"))
            path = self.draw_node() if kind == "value" else self.draw_path(0, 1, 1, 1, 2, 2, 3)
            self.recent = [*self.recent[-3:], (path, kind)]
        past = [max(0, index - chance.randrange(count)) for count in (10, 3 * HISTORY_COUNT)]
        edge = max(0, index - HISTORY_COUNT + chance.randint(-1, 1))
        after = chance.choice((None, 0, index, index, index, *past, edge, index + 1))
        self.reads.append(Read(self, *chance.choice(self.recent), after))

    async def put(self) -> None:
        chance = self.chance
        ttl = chance.choice((0, 0, 0, 0, 2, 50, 500))
        query, expires_s = (f"ttl={ttl}", self.now_s() + ttl) if ttl else ("", None)
        if chance.random() < 0.1:
            path = self.draw_path(1, 2)
            is_valid = self.model.put(path, None, expires_s)
            await self.write(is_valid, "PUT", path, f"dir=true&{query}", api="keys")
        else:
            path = self.draw_path(2, 3, 3, 3, 3, 4)
            value = chance.choice(VALUES)
            await self.write(self.model.put(path, value, expires_s), "PUT", path, query, body=value)

    async def refresh(self) -> None:
        path = self.draw_node()
        now_s = self.now_s()
        is_valid = self.model.refresh(path, now_s + 500, now_s)
        await self.write(is_valid, "PUT", path, "refresh=true&ttl=500")

    async def remove(self) -> None:
        path = self.chance.choice((self.draw_node(), self.draw_path(1, 2)))
        await self.write(self.model.remove(path), "DELETE", path, "recursive=true")

    async def expire(self) -> None:
        self.counts["expiries"] += self.model.expire(self.now_s())
        self.backend._expire()

    async def flood(self) -> None:
        """Fill the history with the events of one key, which may be hidden."""
        path = self.draw_path(3)
        for _ in range(HISTORY_COUNT + self.chance.randint(-5, 100)):
            if not self.model.put(path, b"flood"):
                return
            key = "/".join(("/1", *path)).encode()
            command = Command(CommandKind.SET, self.backend.now_ns(), path=key, value=b"flood")
            self.backend.propose(command).result()
            await self.check(is_settled=False)

    async def read_on(self) -> None:
        for read in self.reads:
            if self.chance.random() < 0.5:
                read.client.read_on()

    async def leave(self) -> None:
        if self.reads:
            self.reads.pop(self.chance.randrange(len(self.reads))).client.close()

    async def pause(self, pause_s: float = 0.0) -> None:
        for read in self.reads:  # otherwise the server would give up on them
            read.client.is_slow = False
            read.client.read_on()
        await asyncio.sleep(pause_s or self.chance.choice((0.5, 1, 3, WAIT_S - 1, WAIT_S)))

    # The checks

    async def check(self, *, is_settled: bool = True) -> None:
        assert self.backend.tree.index == self.model.index
        if not is_settled and not any(
            self.model.changes[-1].must_end(read.path) for read in self.reads if not read.index
        ):
            return
        await asyncio.sleep(STEP_S)
        for read in self.reads:
            if not read.index:
                self.check_wait(read)
            if read.client.is_closed:
                self.check_body(read)
        self.reads = [read for read in self.reads if not read.client.is_closed]

    def check_wait(self, read: Read) -> None:
        model = self.model
        after = read.after or 0
        has_ended = bool(read.client.data)
        is_new = not read.checked_count
        waited_s = self.now_s() - read.began_s
        changes = [
            one for one in model.changes[max(0, read.checked_count - 1) :] if one.index > after
        ]
        read.checked_count = len(model.changes) + 1
        if not after or after > read.began_index:
            reason = "no wait"
        elif any(change.must_end(read.path) for change in changes):
            reason = "past change" if is_new else "change"
        elif waited_s > WAIT_S:
            reason = "time limit"
        elif not has_ended:
            self.counts["waits beyond the history"] += (
                is_new and after < model.index - HISTORY_COUNT
            )
            return
        elif is_new and any(change.may_end(read.path, model.index) for change in changes):
            reason = "possible change"
        else:
            assert waited_s == WAIT_S, f"{read} has ended without a reason"
            reason = "time limit"
        assert has_ended, f"{read} goes on despite: {reason}"
        self.counts[reason] += 1
        read.index = int(read.client.parse().headers["X-Etcd-Index"])
        assert read.index == model.index, read
        if read.kind in ("value", "lines"):
            read.wanted = model.read_raw(read.path, is_listing=read.kind == "lines")
        else:  # a shared listing may lack the latest refreshes
            began_s = min(self.now_s(), read.began_s + WAIT_S) - 2 * STEP_S
            lenient_s = self.now_s() if read.after is None else began_s - SHARED_S
            is_recursive = read.kind == "tree"
            read.wanted = model.read_json(read.path, is_recursive=is_recursive, lenient_s=lenient_s)

    def check_body(self, read: Read) -> None:
        response = read.client.parse()
        is_overtaken = read.index < self.model.index
        try:
            body = response.read()
        except IncompleteRead:
            assert self.may_abort, f"{read} was aborted"
            assert is_overtaken, f"{read} was aborted although nothing has changed since"
            return
        self.counts["long listings" if response.chunked else "short responses"] += 1
        self.counts["listings that a write overtook"] += bool(response.chunked) and is_overtaken
        if response.status != 200:
            assert json.loads(body)["errorCode"] == read.wanted, read
        elif read.kind in ("value", "lines"):
            assert body == read.wanted, read
        else:
            lenient = {key for key, _, modified in read.wanted if modified is None}
            assert [*flatten(json.loads(body)["node"], lenient)] == read.wanted, read


def flatten(node: dict, lenient: set[str]):
    key = node.get("key", "")
    yield key, node.get("value"), None if key in lenient else node.get("modifiedIndex", 0)
    for child in node.get("nodes", ()):
        yield from flatten(child, lenient)


@pytest.mark.slow
@pytest.mark.parametrize(
    "seed", [0, 1, *(pytest.param(n, marks=pytest.mark.soak) for n in range(2, 40))]
)
def test_reads_and_waits_agree_with_the_true_history(seed, monkeypatch):
    monkeypatch.setattr(listing_body, "INLINE_LISTING_NODES_MAX", 3)
    monkeypatch.setattr(listing_body, "INLINE_LISTING_BYTES_MAX", (300, 3000)[seed // 2 % 2])
    monkeypatch.setattr(listing_body, "SHARED_NODES_MAX", 40)
    monkeypatch.setattr(listing_body, "SLICE_S", 0.0)  # no slice depends on the real clock
    monkeypatch.setattr(listing_body, "BYTES_PER_CLOCK_CHECK", 100)
    if may_abort := bool(seed % 2):
        monkeypatch.setattr(old_values, "OLD_BYTES_MAX", 2 * old_values.OLD_VALUE_BYTES)

    async def main() -> None:
        run = Run(seed, may_abort=may_abort)
        await run.run()
        assert seed > 1 or len(+run.counts) == 10, run.counts  # CI meets every kind of case

    run_virtual(main)
