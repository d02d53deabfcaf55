"""A round of the fault campaign for `Client` and `AsyncClient`: locks, writes and watches.

The faults are those of `campaign`. The keys are never compacted, so at the end an independent
client replays the whole history, and everything that the clients saw is checked against it.
"""

import asyncio
import itertools
import random
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

import etcdpy
from etcdpy import AsyncClient, Client, Put
from etcdpy.pb import kv_pb2
from etcdpy.pb import rpc_pb2 as rpc
from tests.harness.blocking_client import BlockingClient
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, wait_until
from tests.integration.campaign import Plan, RoundFailedError
from tests.integration.nemesis import Nemesis
from tests.integration.v2_record import Record

PREFIX = b"/python/"
LOCK, COUNTER, PLAIN, END = (PREFIX + name for name in (b"lock", b"counter", b"plain", b"end"))
#: Shorter than most faults, so that locks are lost while their owners still write.
TTL_S = 2
TIMEOUT_S = 3.0
PAUSE_S = 0.02
WRITES_PER_TENURE = (1, 1, 3, 10, 100)
FAULTS_MAX = 10
#: Any other exception fails the round.
EXPECTED = (
    etcdpy.UnavailableError,
    etcdpy.DeadlineExceededError,
    etcdpy.LeaseLostError,
    etcdpy.LockTimeoutError,
)


class Change(NamedTuple):
    """One event; `value` is None for a deletion."""

    revision: int
    key: bytes
    value: bytes | None


@dataclass(slots=True)
class Write:
    """A write of a unique value. `revision` is 0 unless it was acknowledged."""

    value: bytes
    revision: int = 0
    may_have_applied: bool = False


@dataclass(slots=True)
class Observed:
    """What the clients of one round saw. Threads only append to the lists."""

    writes: list[Write] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)
    watched: dict[str, list[Change]] = field(default_factory=dict)


class Workload:
    """The clients' loops. Each replaces its client only when the cluster's members change."""

    def __init__(self, cluster: Cluster, seed: str) -> None:
        self.observed = Observed(watched={"Watch": [], "AsyncWatch": []})
        self.writes_end = threading.Event()
        self.watches_end = threading.Event()
        self._cluster = cluster
        self._random = random.Random(seed)
        self._numbers = itertools.count()

    def hold_locks(self) -> None:
        """Acquire the lock again and again, and increment the counter under it."""
        for urls, is_current in self._memberships(self.writes_end):
            with Client(urls, timeout=TIMEOUT_S) as client:
                while is_current():
                    with self._tolerating(), client.lock(LOCK, ttl=TTL_S, timeout=10) as lock:
                        for _ in range(self._random.choice(WRITES_PER_TENURE)):
                            value = self._increment(client.get(COUNTER), lock.fencing_token)
                            with self._writing(value) as write:
                                result = client.txn(
                                    compare=[lock.guard], success=[Put(COUNTER, value)]
                                )
                            if not result.succeeded:
                                break
                            write.revision = result.revision
                            time.sleep(PAUSE_S)
                    with self._tolerating(), self._writing(self._unique()) as write:
                        write.revision = client.put(PLAIN, write.value).revision
                    time.sleep(PAUSE_S)

    async def hold_locks_async(self) -> None:
        """Like `hold_locks`."""
        for urls, is_current in self._memberships(self.writes_end):
            async with AsyncClient(urls, timeout=TIMEOUT_S) as client:
                while is_current():
                    with self._tolerating():
                        async with client.lock(LOCK, ttl=TTL_S, timeout=10) as lock:
                            await self._write_guarded(client, lock)
                    with self._tolerating(), self._writing(self._unique()) as write:
                        write.revision = (await client.put(PLAIN, write.value)).revision
                    await asyncio.sleep(PAUSE_S)

    def watch(self) -> None:
        """Record every event; the watch has to resume by itself."""
        changes = self.observed.watched["Watch"]
        for urls, is_current in self._memberships(self.watches_end):
            with self._tolerating(), Client(urls, timeout=TIMEOUT_S) as client:
                watch = client.watch_prefix(PREFIX, start_revision=_next_revision(changes))
                with watch, _never_failing():
                    while is_current():
                        _record(changes, watch.poll(0.2))
            time.sleep(PAUSE_S)

    async def watch_async(self) -> None:
        """Like `watch`."""
        changes = self.observed.watched["AsyncWatch"]
        for urls, is_current in self._memberships(self.watches_end):
            with self._tolerating():
                async with (
                    AsyncClient(urls, timeout=TIMEOUT_S) as client,
                    client.watch_prefix(PREFIX, start_revision=_next_revision(changes)) as watch,
                ):
                    with _never_failing():
                        while is_current():
                            _record(changes, await watch.poll(0.2))
            await asyncio.sleep(PAUSE_S)

    async def _write_guarded(self, client: AsyncClient, lock: etcdpy.AsyncLock) -> None:
        for _ in range(self._random.choice(WRITES_PER_TENURE)):
            value = self._increment(await client.get(COUNTER), lock.fencing_token)
            with self._writing(value) as write:
                result = await client.txn(compare=[lock.guard], success=[Put(COUNTER, value)])
            if not result.succeeded:
                break
            write.revision = result.revision
            await asyncio.sleep(PAUSE_S)

    def _memberships(self, end: threading.Event) -> Iterator[tuple[list[str], Callable[[], bool]]]:
        """Yield the members' URLs in random order, and a test of whether to keep using them."""
        while not end.is_set():
            urls = self._urls()
            yield (
                self._random.sample(urls, len(urls)),
                lambda urls=urls: not end.is_set() and urls == self._urls(),
            )

    def _urls(self) -> list[str]:
        return sorted(member.client_url for member in self._cluster.members)

    def _unique(self) -> bytes:
        return b"%d" % next(self._numbers)

    def _increment(self, counter: etcdpy.KeyValue | None, token: int) -> bytes:
        count = 0 if counter is None else int(counter.value.split()[0])
        return b"%d %d %s" % (count + 1, token, self._unique())

    @contextmanager
    def _writing(self, value: bytes) -> Iterator[Write]:
        write = Write(value)
        self.observed.writes.append(write)
        try:
            yield write
        except etcdpy.RequestError as error:
            write.may_have_applied = error.may_have_applied
            raise

    @contextmanager
    def _tolerating(self) -> Iterator[None]:
        try:
            yield
        except EXPECTED as error:
            self.observed.errors.append(type(error).__name__)


@contextmanager
def _never_failing() -> Iterator[None]:
    try:
        yield
    except etcdpy.Error as error:
        raise RoundFailedError(f"an established watch has failed: {error!r}") from error


def _next_revision(changes: Sequence[Change]) -> int:
    return changes[-1].revision + 1 if changes else 1


def _record(changes: list[Change], event: etcdpy.Event | None) -> None:
    if event is not None:
        value = event.value if event.type is etcdpy.EventType.PUT else None
        changes.append(Change(event.kv.mod_revision, event.key, value))


def run_round(kind: Kind, directory: Path, plan: Plan) -> Counter[str]:
    """Run the faults of `plan` on a new cluster; return the tally. Raises: RoundFailedError."""
    options = plan.options
    seed = plan.label
    with Cluster(
        kind, directory, plan.size, *options, links=True, clocks=True, seed=seed, steady=False
    ) as c:
        try:
            return _run(c.start(), plan)
        except BaseException as error:
            error.add_note(f"{plan}\n{c.log_tail()}")
            raise


def _run(cluster: Cluster, plan: Plan) -> Counter[str]:
    source = random.Random(plan.label)
    load = Workload(cluster, plan.label)
    nemesis = Nemesis(cluster, source, Record(), plan.snapshot_count, plan.tail_count)
    observed = load.observed
    with ThreadPoolExecutor(6) as threads:
        try:
            writers = [threads.submit(load.hold_locks) for _ in range(2)]
            writers += [threads.submit(asyncio.run, load.hold_locks_async()) for _ in range(2)]
            watchers = [threads.submit(load.watch), threads.submit(asyncio.run, load.watch_async())]
            for strike in plan.strikes:
                _await_progress(observed, [*writers, *watchers])
                time.sleep(strike.delay_s)
                nemesis.strike(strike.faults, strike.hold_s)
            _await_progress(observed, [*writers, *watchers])
            load.writes_end.set()
            for writer in writers:
                writer.result(DEADLINE_S)
            history = replay(cluster.leader().client_url)
            wait_until(
                lambda: (
                    any(watcher.done() for watcher in watchers)
                    or min(map(_next_revision, observed.watched.values())) > history[-1].revision
                ),
                DEADLINE_S,
                "the watches have caught up",
            )
        finally:
            load.writes_end.set()
            load.watches_end.set()
    for watcher in watchers:
        watcher.result()
    if faults := list(find_faults(observed, history)):
        raise RoundFailedError(f"{len(faults)} faults:\n" + "\n".join(faults[:FAULTS_MAX]))
    tally = Counter(observed.errors)
    tally["rounds"], tally["faults"] = 1, nemesis.counts.total()
    tally["events per watch"] = len(history)
    tally["lock tenures"] = len({c.value.split()[1] for c in history if c.key == COUNTER})
    tally["acknowledged writes"] = sum(bool(write.revision) for write in observed.writes)
    tally["uncertain writes"] = sum(write.may_have_applied for write in observed.writes)
    return tally


def _await_progress(observed: Observed, loops: Sequence[Future[None]]) -> None:
    """Wait for a new write under the lock, and raise the exception of any loop that has failed."""
    count = len(observed.writes)

    def has_progressed() -> bool:
        for loop in loops:
            if loop.done():
                loop.result()
        return any(write.revision and b" " in write.value for write in observed.writes[count:])

    wait_until(has_progressed, DEADLINE_S, "a client writes under the lock")


def replay(url: str) -> list[Change]:
    """Write a last key, and return the history up to it, read without the clients under test."""
    history: list[Change] = []
    create = rpc.WatchCreateRequest(key=PREFIX, range_end=PREFIX[:-1] + b"0", start_revision=1)
    with BlockingClient([url]) as client:
        put = rpc.PutRequest(key=END).SerializeToString()
        assert client.call("/etcdserverpb.KV/Put", put, timeout_s=DEADLINE_S).status.is_ok
        stream = client.open("/etcdserverpb.Watch/Watch", timeout_s=DEADLINE_S)
        stream.send(rpc.WatchRequest(create_request=create).SerializeToString())
        while (message := stream.receive()) is not None:
            for event in rpc.WatchResponse.FromString(message).events:
                value = event.kv.value if event.type == kv_pb2.Event.PUT else None
                history.append(Change(event.kv.mod_revision, event.kv.key, value))
                if event.kv.key == END:
                    return history
    raise RoundFailedError(f"the history could not be read: {stream.status}")


def find_faults(observed: Observed, history: Sequence[Change]) -> Iterator[str]:
    """Yield each promise of the clients that the history contradicts."""
    yield from _lock_faults(history)
    revisions: dict[bytes | None, list[int]] = {}
    for change in history:
        revisions.setdefault(change.value, []).append(change.revision)
    for write in observed.writes:
        found = revisions.get(write.value, [])
        is_allowed = len(found) <= 1 and write.may_have_applied
        if not is_allowed and found != ([write.revision] if write.revision else []):
            yield f"{write} was applied at the revisions {found}"
    for name, changes in observed.watched.items():
        seen = [change for change in changes if change.revision <= history[-1].revision]
        pairs = itertools.zip_longest(seen, history)
        if wrong := next((pair for pair in pairs if pair[0] != pair[1]), None):
            yield f"{name} returned {wrong[0]} instead of {wrong[1]}"


def _lock_faults(history: Sequence[Change]) -> Iterator[str]:
    """Yield guarded writes that were not made by the first in the queue, or lost an update."""
    queue: dict[bytes, int] = {}  # the create revision of each key, ascending
    count = 0
    for change in history:
        if change.key.startswith(LOCK) and change.value is None:
            del queue[change.key]
        elif change.key.startswith(LOCK):
            queue.setdefault(change.key, change.revision)
        elif change.key == COUNTER:
            written, token, _ = map(int, change.value.split())
            if token != (owner := next(iter(queue.values()), None)):
                yield f"{change} has the fencing token {token}, but the owner's is {owner}"
            if written != count + 1:
                yield f"{change} follows the count {count}"
            count = written
