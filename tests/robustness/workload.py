"""The clients of a robustness run: writers and readers, a compactor and watchers.

Compaction erases the evidence of what became of a write without a response. The compactor therefore
never passes the reference watch, which is at the head unless a fault delays it. The other watches
have no such protection. For the same reason, nothing else may compact during a run.
"""

import asyncio
from collections.abc import Callable, Sequence
from random import Random
from typing import NamedTuple

from etcdpy.http.grpc.client_call import Status
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.pb.kv_pb2 import Event
from tests.harness.deadlines import DEADLINE_S
from tests.robustness import leases
from tests.robustness.clients import TIMEOUTS_S, Connection, Cursor, pause
from tests.robustness.history import History
from tests.robustness.model import Request, Response, end_of
from tests.robustness.writes import Writes

WATCHERS_COUNT = 2
#: How many revisions behind the head reads, watches and compactions may be.
LOOK_BACK = 20
LONG_STAY_S = 15.0


class Traffic(NamedTuple):
    """Which clients a workload has, and what they do."""

    sessions_count: int = 4
    holders_count: int = 0  # of leases
    writes: Callable[[bytes], Writes] = Writes  # for a prefix
    has_compactions: bool = True
    # The mean pause between two compactions, unless the clients are slower than that.
    compaction_s: float = 0.25
    kept_revisions: int = 0  # by a compaction, on average; with 0, half of them reach the head
    has_progress: bool = True  # watches request progress notifications
    has_long_watches: bool = False  # some streams outlast a fault
    is_strict: bool = False  # as in `History`
    rejections: tuple[Status, ...] = ()


DEFAULT_TRAFFIC = Traffic()


class Workload:
    """Call `run` during the faults, and then `finish`, or `close` to abandon the run.

    `endpoints` may be a function, for a cluster whose members change. No key may have `prefix` yet,
    and no other client may write such keys. `pace_s` is the mean pause between a client's requests.
    """

    def __init__(
        self,
        endpoints: Sequence[str] | Callable[[], Sequence[str]],
        seed: int | str,
        prefix: bytes | str,
        pace_s: float,
        traffic: Traffic = DEFAULT_TRAFFIC,
    ) -> None:
        prefix = prefix.encode() if isinstance(prefix, str) else prefix
        self.history = History(prefix, traffic.is_strict, traffic.rejections)
        self._traffic = traffic
        self._endpoints = endpoints if callable(endpoints) else lambda: endpoints
        self._seed = seed
        self._pace_s = pace_s
        self._writes = traffic.writes(prefix)
        self.head = 0  # the highest revision in any response
        self._connections: list[Connection] = []
        self._own = self._connect()
        self._reference = Cursor(self.history.prefix, 0, False, False, self.history.reference)
        self._cursors = [[self._reference]]  # by stream
        self._watchers: list[asyncio.Task[None]] = []
        self._is_finishing = False

    async def run(self, until: asyncio.Event) -> None:
        """Send requests until the event is set, and wait for their outcomes. Watches continue."""
        try:
            while not until.is_set() and not await self._begin():
                pass
            async with asyncio.TaskGroup() as group:
                for _ in range(self._traffic.sessions_count):
                    group.create_task(self._session(self._connect(), until))
                if self._traffic.has_compactions:
                    group.create_task(self._compact(self._connect(), until))
                for _ in range(self._traffic.holders_count):
                    group.create_task(leases.LeaseHolder(self.history, self._connect()).run(until))
        except BaseException:
            await self.close()
            raise

    async def finish(self, deadline_s: float = DEADLINE_S) -> History:
        """Let the leases end, read from each member, and wait until all watches see the end."""
        self._is_finishing = True
        history = self.history
        own = self._own
        step = "the leases to end"
        try:
            async with asyncio.timeout(deadline_s):
                while not await self._begin():
                    pass
                await self._await_lease_ends()
                for endpoint in self._endpoints():
                    step = f"a read from {endpoint}"
                    while not await self._read_all(endpoint) and history.is_strict:
                        pass
                step = "the final write"
                while await self._call(own, self._writes.final(own.random)) is None:
                    pass
                history.last = history.calls[-1]
                last = history.last.response.header.revision
                while late := [c for each in self._cursors for c in each if c.next <= last]:
                    step = f"a watch at revision {late[0].next} to reach {last}"
                    await asyncio.sleep(0.05)
        except TimeoutError:
            calls = "".join(f"; the last call was {call}" for call in history.calls[-1:])
            history.faults.append(f"waited {deadline_s} s without faults for {step}{calls}")
        finally:
            await self.close()
        return history

    async def close(self) -> None:
        """Stop the watches, and close all connections."""
        watchers, self._watchers = self._watchers, []
        for task in watchers:
            task.cancel()
        outcomes = await asyncio.gather(*watchers, return_exceptions=True)
        for connection in self._connections:
            await connection.close()
        for outcome in outcomes:
            if isinstance(outcome, Exception):
                raise outcome

    def _connect(self) -> Connection:
        random = Random(f"{self._seed}/{len(self._connections)}")
        self._connections.append(Connection(self.history, self._endpoints, random))
        return self._connections[-1]

    async def _begin(self) -> bool:
        """Try to learn the first revision and start the watches; return whether that is done."""
        history = self.history
        if history.first:
            return True
        if await self._call(self._own, _list(history.prefix)) is None:
            return False
        history.first, self._reference.next = self.head, self.head + 1
        self._watchers.append(asyncio.create_task(self._follow(self._connect())))
        for _ in range(WATCHERS_COUNT):
            connection = self._connect()
            cursors = [self._draw_cursor(connection.random) for _ in range(2)]
            self._cursors.append(cursors)
            self._watchers.append(asyncio.create_task(self._watch(connection, cursors)))
        return True

    async def _await_lease_ends(self) -> None:
        held = _list(self.history.prefix + leases.FOLDER)
        while self.history.held_until_s:
            if (found := await self._call(self._own, held)) is not None and not found.kvs:
                return
            await asyncio.sleep(0.1)

    async def _read_all(self, endpoint: str) -> bool:
        await self._own.move(endpoint)
        return await self._call(self._own, _list(self.history.prefix), max(TIMEOUTS_S)) is not None

    # Requests

    async def _call(
        self,
        connection: Connection,
        request: Request | rpc.CompactionRequest,
        timeout_s: float = 0.0,
    ) -> Response | rpc.CompactionResponse | None:
        response = await connection.call(request, timeout_s)
        if response is not None:
            self.head = max(self.head, response.header.revision)
        return response

    async def _session(self, connection: Connection, until: asyncio.Event) -> None:
        random = connection.random
        while await pause(random, self._pace_s, until):
            if random.random() < 0.03:
                await connection.move()
            choice = random.random()
            prefix = random.choice([self.history.prefix, *self._writes.folders])
            if choice < 0.6:
                await self._call(connection, self._writes.draw(random))
            elif choice < 0.8:
                key = random.choice(self._writes.keys)
                read = random.choice([_list(prefix), rpc.RangeRequest(key=key)])
                read.serializable = random.random() < 0.25
                await self._call(connection, read)
            else:
                revision = random.choice([0, 0, self._draw_past(random), self._draw_any(random)])
                await self._read_pages(connection, _list(prefix, revision, random.randrange(5)))

    async def _read_pages(self, connection: Connection, request: rpc.RangeRequest) -> None:
        while (page := await self._call(connection, request)) is not None and page.more:
            request = rpc.RangeRequest(
                key=page.kvs[-1].key + b"\0",
                range_end=request.range_end,
                limit=request.limit,
                revision=request.revision or page.header.revision,
            )
            await asyncio.sleep(connection.random.uniform(0, self._pace_s))

    async def _compact(self, connection: Connection, until: asyncio.Event) -> None:
        random = connection.random
        kept = self._traffic.kept_revisions
        while await pause(random, max(self._traffic.compaction_s, self._pace_s), until):
            back = random.randrange(2 * kept or LOOK_BACK)
            revision = self._reference.next - 1 - (back if kept else random.choice([0, back]))
            if revision > self.history.first:
                request = rpc.CompactionRequest(revision=revision, physical=random.random() < 0.3)
                await self._call(connection, request)

    def _draw_past(self, random: Random) -> int:
        depth = max(LOOK_BACK, self._traffic.kept_revisions)
        return max(self.history.first, self.head - random.randrange(depth))

    def _draw_any(self, random: Random) -> int:
        """Return a revision near the head, which may be in the future."""
        return max(self.history.first, self.head + random.randint(-3, 5))

    # Watches

    async def _follow(self, connection: Connection) -> None:
        """Run the reference watch, which advances only by events."""
        while True:
            await connection.watch([self._reference], [self._draw_stay(connection)], self._note)

    def _note(self, response: rpc.WatchResponse) -> None:
        for event in response.events:
            if event.type == Event.PUT:
                self._writes.recent[event.kv.key] = event.kv
            else:
                self._writes.recent.pop(event.kv.key, None)
        if response.canceled and not self.history.faults:
            self.history.faults.append(
                f"{self.history.reference[-1]} was cancelled, although the workload has not"
                f" compacted its revisions: compact_revision {response.compact_revision}"
            )

    async def _watch(self, connection: Connection, cursors: list[Cursor]) -> None:
        random = connection.random
        while True:
            # A first period of 0 requests progress while the watches are still catching up.
            stay_s = self._draw_stay(connection)
            if self._traffic.has_long_watches and random.random() < 0.15:
                stay_s = LONG_STAY_S
            periods_s = [random.choice([0.0, stay_s / 3]), stay_s / 3, stay_s / 3]
            if not self._traffic.has_progress:
                periods_s = [stay_s]
            await connection.watch(cursors, periods_s, lambda _: None)
            await asyncio.sleep(random.uniform(0, 4 * self._pace_s))
            if not self._is_finishing and random.random() < 0.5:
                cursors[random.randrange(len(cursors))] = self._draw_cursor(random)

    def _draw_stay(self, connection: Connection) -> float:
        """Return how long a stream lasts, which also limits the wait for a silent member."""
        return connection.random.uniform(0.5, max(2.0, 10 * self._pace_s))

    def _draw_cursor(self, random: Random) -> Cursor:
        starts = [0, self._draw_past(random) + 1, self.head + random.randint(1, LOOK_BACK)]
        return Cursor(
            random.choice(self._writes.watched),
            random.choice(starts),
            has_prev_kv=random.random() < 0.5,
            is_notified=random.random() < 0.8 and self._traffic.has_progress,
            parts=[],
        )


def _list(prefix: bytes, revision: int = 0, limit: int = 0) -> rpc.RangeRequest:
    return rpc.RangeRequest(key=prefix, range_end=end_of(prefix), revision=revision, limit=limit)
