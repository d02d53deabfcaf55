"""The machine against its naive twin: random histories, reads of the past, snapshots, replays.

A failure names its seed: `run(seed)` is exactly it again.
"""

import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any

import pytest

from etcdpy.base.levels import V3_ENGINE
from etcdpy.base.system.process import is_compiled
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
from tests.mvcc.answers import plain
from tests.mvcc.background import Background, Snapshotting
from tests.mvcc.chance import KEYS, Chance
from tests.mvcc.disk import MemoryDisk
from tests.mvcc.duplicates import touches_twice
from tests.mvcc.hashes import entries_of, model_entries
from tests.mvcc.listeners import Listeners
from tests.mvcc.model import Model
from tests.mvcc.session import READERS, Session
from tests.sizes.round_trips import changes_of, check_round_trips, finished

SOAK_FACTOR = int(os.environ.get("ETCDPY_SOAK_EXAMPLES", "1"))
SEEDS = 200 if SOAK_FACTOR == 1 else 500 * SOAK_FACTOR
SEEDS_AT_ONCE = 100
STEPS = 60
#: With their keys and revisions, the first two are stubs or not, and the others always are.
LARGE_VALUES = [b"1" * (INLINE_BYTES_MAX + more) for more in (-16, -14, 0, 300)]
CACHE_SIZES = (0, 1_000, 2_500, 1 << 20)
TINY_LIMITS = {
    "digest.RECENT_REVISIONS": 3,
    "engine.core.RUN_BYTES": 600,
    "engine.core.RUN_VERSIONS": 3,
    "engine.scanning.BATCH_VERSIONS": 4,
    "engine.version_file.FILE_BYTES": 2_000,
    "engine.version_file._PACK_VERSIONS": 2,
    "engine.write_queue.BATCH_BYTES": 1_200,
    "engine.write_queue.BATCH_VERSIONS": 4,
    "history.BLOCK_VERSIONS": 4,
    "history._BITS": 2,
    "history._MASK": 3,
    "history._OUTER_SHIFT": 4,
    "key_index._PART_KEYS": 3,
    "legacy.capture.CHANGES_LEFT_MAX": 3,
    "legacy.capture.ROW_ITEMS_MAX": 3,
    "range_cursor.KEYS_PER_SLICE": 3,
    "range_cursor.PART_BYTES": 1_024,
    "watch.unsynced.PIECE_REVISIONS": 7,
}


def outcome(ask: Callable[[], Any]) -> Any:
    """Return an answer, or how it was refused."""
    try:
        return ask()
    except V3Error as error:
        return error.kind


@pytest.fixture(autouse=True)
def tiny_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make a short history cross every limit. Compiled code keeps its constants."""
    if not is_compiled():
        for name, value in TINY_LIMITS.items():
            monkeypatch.setattr(f"etcdpy.mvcc.{name}", value)


class Twins:
    """The machine and its model, given the same requests."""

    def __init__(self, seed: int, slice_sizes: Sequence[int] = (1, 2, 500)) -> None:
        self.chance = Chance(seed, LARGE_VALUES)
        random = self.chance.random
        self.session = Session(slice_keys=random.choice(slice_sizes))
        self.session.meanwhile = self.look_about
        self.model = Model()
        self.disk = MemoryDisk(random, random.choice([0, 0.3, 0.9]), random.choice(CACHE_SIZES))
        self.background = Background(self.session.keys, self.disk, random)
        self.listeners = Listeners(self.session.keys, self.model, self.chance)
        self.snapshotting: Snapshotting | None = None
        self.snapshot_index = 0  # the length of the log in that snapshot
        self.reading: tuple[ReadOperation, Any] | None = None  # a long one, and what it is to show
        self.streaming: tuple[RangeCursor, Any, list[bytes]] | None = None  # request, and its parts

    def step(self) -> None:
        chance = self.chance
        chance.revision, chance.compacted = self.model.revision, self.model.compacted
        self.read_on()
        self.stream_on()
        self.background.step()
        kind = chance.random.randint(0, 99)
        if kind < 35:
            self.write(command.PUT, chance.put(), self.model.put)
        elif kind < 45:
            self.write(command.DELETE_RANGE, chance.delete_range(), self.model.delete_range)
        elif kind < 60:
            self.write(command.TXN, chance.txn(), self.model.txn)
        elif kind < 64:
            self.write(command.COMPACT, chance.compact(), self.model.compact)
        elif kind < 69:
            self.write(command.LEASE_GRANT, chance.grant(), self.model.grant)
        elif kind < 72:
            self.write(command.LEASE_REVOKE, chance.revoke(), self.model.revoke)
        elif kind < 74:
            self.compare_hash()
        elif kind < 84:
            self.snapshot()
        elif kind < 90:
            self.read()
        elif kind < 93:
            self.begin_to_read()
            self.begin_to_stream()
        else:
            self.listeners.step()
        store = self.session.keys.store
        assert store.revision == self.model.revision
        assert store.compacted == self.model.compacted

    def write(self, kind: int, request: Any, on_model: Callable[[Any], Any]) -> None:
        message = request.SerializeToString()
        is_compared = self.chance.is_so(0.2)
        before = self.session.keys.digest() if is_compared else b""
        found = outcome(lambda: self.session.write(kind, message))
        expected = outcome(lambda: check_request(READERS[kind](message), 128))
        if kind == command.TXN and expected in (None, DUPLICATE_KEY):
            expected = DUPLICATE_KEY if touches_twice(request) else None
        if expected is None:  # else no model is needed to say so
            expected = outcome(lambda: on_model(request))
        self.compare(found, expected, request)
        self.listeners.take()
        if is_compared and isinstance(found, ErrorKind):
            assert self.session.keys.digest() == before

    def read(self) -> None:
        request = self.chance.range()
        found = outcome(lambda: self.session.read(request.SerializeToString()))
        expected = outcome(lambda: self.model.range(request))
        self.compare(found, expected, request)

    def begin_to_read(self) -> None:
        """Begin to read all keys, a slice at each step."""
        if self.reading is None:
            request = RangeRequest(b"\0", b"\0")
            expected = self.model.range(rpc_pb2.RangeRequest.FromString(request.encode()))
            self.reading = ReadOperation(self.session.keys.store, request, 1), expected

    def read_on(self) -> None:
        """Go on with that: nothing is seen of what came since."""
        if self.reading is not None:
            reading, expected = self.reading
            if reading.step():
                self.reading = None
                assert plain(reading.result) == expected

    def begin_to_stream(self) -> None:
        """Begin a RangeStream, which also continues in a store that replaces this one."""
        model, random = self.model, self.chance.random
        if self.streaming is None:
            request = rpc_pb2.RangeRequest(key=b"\0", range_end=b"\0", limit=random.randint(0, 9))
            request.revision = random.randint(max(1, model.compacted), model.revision)
            request.keys_only = self.chance.is_so(0.2)
            cursor = RangeCursor(self.session.keys.store, read_range(request.SerializeToString()))
            self.streaming = cursor, request, []

    def stream_on(self) -> None:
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

    def look_about(self) -> None:
        """Do what others do while a command is not finished."""
        self.read()
        self.background.step()
        self.listeners.go_on()
        if self.chance.is_so(0.3):
            self.listeners.begin()

    def compare(self, found: Any, expected: Any, request: Any) -> None:
        assert (found if isinstance(found, ErrorKind) else plain(found)) == expected, request

    def snapshot(self) -> None:
        """Continue a snapshot. Once it is complete, restart from it and the rest of the log."""
        keys, log = self.session.keys, self.session.log
        if self.snapshotting is None:
            self.snapshotting = Snapshotting(keys, self.background, self.chance.random)
        taking = self.snapshotting
        if not taking.digest:
            self.snapshot_index = len(log)
        if taking.step():
            self.snapshotting = None
            restarted = Session()
            restarted.keys.replace(self.disk.restore(taking.rows))
            assert restarted.keys.digest() == taking.digest
            replay(restarted, log, self.snapshot_index)
            assert restarted.keys.digest() == keys.digest()
            restarted.keys.notify_watchers()
            keys.replace(restarted.keys.store)

    def compare_hash(self) -> None:
        """Compare what HashKV covers, however far the compacted versions have been swept."""
        model = self.model
        revision = self.chance.random.randint(max(1, model.compacted), model.revision)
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
        for revision in self.chance.random.sample(revisions, min(len(revisions), 5)):
            for key, range_end in ((b"\0", b"\0"), (self.chance.random.choice(KEYS), b"")):
                request = rpc_pb2.RangeRequest(key=key, range_end=range_end, revision=revision)
                found = self.session.read(request.SerializeToString())
                self.compare(found, self.model.range(request), request)


def replay(session: Session, log: list[bytes], begin: int) -> None:
    """Apply a log from an index on, as a member does that responds to none of its requests."""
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
        twins.read_on()
        twins.stream_on()
    twins.background.finish()
    twins.compare_events()
    twins.compare_past()
    twins.compare_hash()
    twins.listeners.finish()
    keys, again = twins.session.keys, Session()  # everything of it stays in memory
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
    store, serial, size_bytes = keys.store, 1, 0
    while not keys.sweeper.is_done:
        keys.sweeper.sweep(1_000)
    while serial < store.revisions.end:
        found = finished(fetch_run(store, serial, store.revisions.end))
        size_bytes += sum(len(version) + VERSION_BYTES for version in found.versions)
        serial = found.next_serial
    assert size_bytes == store.size_bytes
    return size_bytes


@pytest.mark.parametrize("first", range(0, SEEDS, SEEDS_AT_ONCE))
def test_the_machine_does_what_its_model_does(first: int) -> None:
    for seed in range(first, first + SEEDS_AT_ONCE):
        try:
            run(seed)
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise


@pytest.mark.parametrize("seed", range(4 if SOAK_FACTOR == 1 else 10 * SOAK_FACTOR))
def test_it_does_so_while_compactions_follow_the_writes(seed: int) -> None:
    twins = Twins(seed)
    keys, random = twins.session.keys, twins.chance.random
    for _ in range(2 * STEPS):
        twins.step()
        twins.write(command.PUT, twins.chance.put(), twins.model.put)
        compaction = rpc_pb2.CompactionRequest(revision=max(1, keys.store.revision - 12))
        twins.write(command.COMPACT, compaction, twins.model.compact)
        for _ in range(random.randint(1, 9)):
            twins.background.step()
        twins.compare_past()
    compare_all(twins)
