"""Runs one random history on the KV state machine and on the naive model, and compares them."""

import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any

from etcdpy.base.levels import V3_ENGINE
from etcdpy.mvcc import command
from etcdpy.mvcc.checks import check_request
from etcdpy.mvcc.encoded_kv import decode_kv
from etcdpy.mvcc.engine.stubs import INLINE_BYTES_MAX
from etcdpy.mvcc.fetching import fetch_run
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.mvcc.range_cursor import RangeCursor
from etcdpy.mvcc.reading import ReadOperation
from etcdpy.mvcc.store import VERSION_BYTES
from etcdpy.pb import rpc_pb2
from etcdpy.pb.errors import COMPACTED, DUPLICATE_KEY, ErrorKind, V3Error
from etcdpy.pb.requests import RangeRequest, read_range
from tests.mvcc.background import Background, Snapshotting
from tests.mvcc.disk import MemoryDisk
from tests.mvcc.duplicates import touches_twice
from tests.mvcc.hashes import entries_of, model_entries
from tests.mvcc.listeners import Listeners
from tests.mvcc.model import Model
from tests.mvcc.random_requests import KEYS, RandomRequests
from tests.mvcc.responses import plain
from tests.mvcc.session import READERS, Session
from tests.sizes.round_trips import changes_of, check_round_trips, finished

SOAK_FACTOR = int(os.environ.get("ETCDPY_SOAK_EXAMPLES", "1"))
STEPS = 60
#: With key and revisions added, the first two may or may not be stubs. The others always are.
LARGE_VALUES = [b"1" * (INLINE_BYTES_MAX + more) for more in (-16, -14, 0, 300)]
CACHE_SIZES = (0, 1_000, 2_500, 1 << 20)


def outcome(call: Callable[[], Any]) -> Any:
    """Return the result of a call, or the kind of error that it raises."""
    try:
        return call()
    except V3Error as error:
        return error.kind


class Twins:
    """The state machine and the model, which receive the same requests."""

    def __init__(self, seed: int, slice_sizes: Sequence[int] = (1, 2, 500)) -> None:
        self.requests = RandomRequests(seed, LARGE_VALUES)
        random = self.requests.random
        self.session = Session(slice_keys=random.choice(slice_sizes))
        self.session.meanwhile = self.run_concurrent_work
        self.model = Model()
        self.disk = MemoryDisk(random, random.choice([0, 0.3, 0.9]), random.choice(CACHE_SIZES))
        self.background = Background(self.session.keys, self.disk, random)
        self.listeners = Listeners(self.session.keys, self.model, self.requests)
        self.snapshotting: Snapshotting | None = None
        self.snapshot_index = 0  # the length of the log in that snapshot
        self.reading: tuple[ReadOperation, Any] | None = None  # a long read and its expected result
        self.streaming: tuple[RangeCursor, Any, list[bytes]] | None = None  # with the parts so far

    def step(self) -> None:
        requests = self.requests
        requests.revision, requests.compacted = self.model.revision, self.model.compacted
        self.continue_read()
        self.continue_stream()
        self.background.step()
        kind = requests.random.randint(0, 99)
        if kind < 35:
            self.write(command.PUT, requests.put(), self.model.put)
        elif kind < 45:
            self.write(command.DELETE_RANGE, requests.delete_range(), self.model.delete_range)
        elif kind < 60:
            self.write(command.TXN, requests.txn(), self.model.txn)
        elif kind < 64:
            self.write(command.COMPACT, requests.compact(), self.model.compact)
        elif kind < 69:
            self.write(command.LEASE_GRANT, requests.grant(), self.model.grant)
        elif kind < 72:
            self.write(command.LEASE_REVOKE, requests.revoke(), self.model.revoke)
        elif kind < 74:
            self.compare_hash()
        elif kind < 84:
            self.snapshot()
        elif kind < 90:
            self.read()
        elif kind < 93:
            self.start_read()
            self.start_stream()
        else:
            self.listeners.step()
        store = self.session.keys.store
        assert store.revision == self.model.revision
        assert store.compacted == self.model.compacted

    def write(self, kind: int, request: Any, on_model: Callable[[Any], Any]) -> None:
        message = request.SerializeToString()
        is_compared = self.requests.with_probability(0.2)
        before = self.session.keys.digest() if is_compared else b""
        found = outcome(lambda: self.session.write(kind, message))
        expected = outcome(lambda: check_request(READERS[kind](message), 128))
        if kind == command.TXN and expected in (None, DUPLICATE_KEY):
            expected = DUPLICATE_KEY if touches_twice(request) else None
        if expected is None:  # a request that fails validation never reaches the model
            expected = outcome(lambda: on_model(request))
        self.compare(found, expected, request)
        self.listeners.deliver()
        if is_compared and isinstance(found, ErrorKind):
            assert self.session.keys.digest() == before

    def read(self) -> None:
        request = self.requests.range()
        found = outcome(lambda: self.session.read(request.SerializeToString()))
        expected = outcome(lambda: self.model.range(request))
        self.compare(found, expected, request)

    def start_read(self) -> None:
        """Start a read of all keys that advances by one slice in each step."""
        if self.reading is None:
            request = RangeRequest(b"\0", b"\0")
            expected = self.model.range(rpc_pb2.RangeRequest.FromString(request.encode()))
            self.reading = ReadOperation(self.session.keys.store, request, 1), expected

    def continue_read(self) -> None:
        """Advance the long read, which must not see later writes."""
        if self.reading is not None:
            reading, expected = self.reading
            if reading.step():
                self.reading = None
                assert plain(reading.result) == expected

    def start_stream(self) -> None:
        """Start a RangeStream, which continues even if the store is replaced."""
        model = self.model
        random = self.requests.random
        if self.streaming is None:
            request = rpc_pb2.RangeRequest(key=b"\0", range_end=b"\0", limit=random.randint(0, 9))
            request.revision = random.randint(max(1, model.compacted), model.revision)
            request.keys_only = self.requests.with_probability(0.2)
            cursor = RangeCursor(self.session.keys.store, read_range(request.SerializeToString()))
            self.streaming = cursor, request, []

    def continue_stream(self) -> None:
        if self.streaming is None:
            return
        cursor, request, kvs = self.streaming
        part = outcome(lambda: cursor.next_part(self.session.keys.store))
        if part is COMPACTED:
            assert request.revision < self.model.compacted
            self.streaming = None
            return
        kvs += part
        if cursor.is_done:
            self.streaming = None
            found = rpc_pb2.RangeResponse.FromString(b"".join(kvs))
            expected = self.model.do_range(request)
            assert list(found.kvs) == list(expected.kvs)
            assert (cursor.count, cursor.more) == (expected.count, expected.more)

    def run_concurrent_work(self) -> None:
        """Run reads, background work and watchers between two slices of a command."""
        self.read()
        self.background.step()
        self.listeners.catch_up_once()
        if self.requests.with_probability(0.3):
            self.listeners.begin()

    def compare(self, found: Any, expected: Any, request: Any) -> None:
        assert (found if isinstance(found, ErrorKind) else plain(found)) == expected, request

    def snapshot(self) -> None:
        """Continue a snapshot. Once it is complete, restart from it and the rest of the log."""
        keys = self.session.keys
        log = self.session.log
        if self.snapshotting is None:
            self.snapshotting = Snapshotting(keys, self.background, self.requests.random)
        snapshotting = self.snapshotting
        if not snapshotting.digest:
            self.snapshot_index = len(log)
        if snapshotting.step():
            self.snapshotting = None
            restarted = Session()
            restarted.keys.replace(self.disk.restore(snapshotting.rows))
            assert restarted.keys.digest() == snapshotting.digest
            replay(restarted, log, self.snapshot_index)
            assert restarted.keys.digest() == keys.digest()
            restarted.keys.notify_watchers()
            keys.replace(restarted.keys.store)

    def compare_hash(self) -> None:
        """Compare what HashKV covers, however far the compacted versions have been swept."""
        model = self.model
        revision = self.requests.random.randint(max(1, model.compacted), model.revision)
        finished(self.session.keys.end_sweep())
        assert entries_of(self.session, revision) == model_entries(model, revision)

    def compare_events(self) -> None:
        store = self.session.keys.store
        for revision in range(max(store.first, self.model.compacted), store.revision + 1):
            changes = changes_of(store, revision)
            found = [tuple(decode_kv(version)) for version in changes]
            assert found == [tuple(vars(kv).values()) for kv in self.model.events[revision]]

    def compare_past(self) -> None:
        """Read all keys, and one, at some of the revisions that can be read."""
        revisions = range(max(2, self.model.compacted), self.model.revision + 1)
        for revision in self.requests.random.sample(revisions, min(len(revisions), 5)):
            for key, range_end in ((b"\0", b"\0"), (self.requests.random.choice(KEYS), b"")):
                request = rpc_pb2.RangeRequest(key=key, range_end=range_end, revision=revision)
                found = self.session.read(request.SerializeToString())
                self.compare(found, self.model.range(request), request)


def replay(session: Session, log: list[bytes], begin: int) -> None:
    """Apply the log from an index on, like a member that has no client waiting."""
    for index, data in enumerate(log[begin:], begin + 1):
        with suppress(V3Error):
            session.replay(data, index, is_awaited=False)


def run(seed: int) -> None:
    twins = Twins(seed)
    for _ in range(STEPS):
        twins.step()
    compare_all(twins)


def compare_all(twins: Twins) -> None:
    while twins.snapshotting is not None:
        twins.snapshot()
    while twins.reading is not None or twins.streaming is not None:
        twins.continue_read()
        twins.continue_stream()
    twins.background.finish()
    twins.compare_events()
    twins.compare_past()
    twins.compare_hash()
    twins.listeners.finish()
    keys, again = twins.session.keys, Session()  # `again` keeps every version in memory
    replay(again, twins.session.log, 0)
    assert again.keys.digest() == keys.digest()
    revision = keys.store.revision
    assert entries_of(again, revision) == entries_of(twins.session, revision)
    check_round_trips(keys)
    assert keys.store.readers_count == 0
    assert swept_size(keys) == swept_size(again.keys)
    twins.disk.restart(keys, V3_ENGINE)
    assert keys.digest() == again.keys.digest()


def swept_size(keys: KVStateMachine) -> int:
    """Sweep, check that the engine retains as much as the store counts, and return that."""
    store = keys.store
    serial = 1
    size_bytes = 0
    while not keys.sweeper.is_done:
        keys.sweeper.sweep(1_000)
    while serial < store.revisions.end:
        found = finished(fetch_run(store, serial, store.revisions.end))
        size_bytes += sum(len(version) + VERSION_BYTES for version in found.versions)
        serial = found.next_serial
    assert size_bytes == store.size_bytes
    return size_bytes
