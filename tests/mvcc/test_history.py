"""Links find the version of a key at any revision, and a long search is split into steps."""

from collections.abc import Callable, Iterator
from itertools import pairwise
from random import Random

import pytest

from etcdpy.mvcc.encoded_kv import value_of
from etcdpy.mvcc.etcd_layout import hashed_entries
from etcdpy.mvcc.history import (
    BLOCK_VERSIONS,
    FOLLOWS_TOMBSTONE,
    IS_TOMBSTONE,
    STEPS_PER_KEY,
    History,
)
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.mvcc.reading import ReadOperation
from etcdpy.mvcc.store import Store
from etcdpy.mvcc.watch.groups import WITH_PREV_KV, Watcher
from etcdpy.mvcc.work_budget import WorkBudget
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.pb.interval import KeyInterval
from etcdpy.pb.requests import read_range
from etcdpy.pb.txn import read_txn
from tests.mvcc.disk import MemoryDisk

HOT_VERSIONS = 100_000
ALL = {"key": b"\0", "range_end": b"\0"}


@pytest.mark.parametrize("first", [1, BLOCK_VERSIONS - 1, 10**14])
def test_links_lead_to_the_last_version_before_a_limit(first: int) -> None:
    random = Random(first)
    history = History()
    chains: list[list[tuple[int, bool]]] = [[] for _ in range(4)]
    links = {}
    for serial in range(first, first + 4 * BLOCK_VERSIONS):
        chain = random.choices(chains, [3_000, 300, 10, 1])[0]
        previous, was_deleted = chain[-1] if chain else (0, False)
        is_deleted = bool(chain) and not was_deleted and random.random() < 0.3
        links[serial] = previous << 2 | FOLLOWS_TOMBSTONE * was_deleted | IS_TOMBSTONE * is_deleted
        if links[serial]:
            history.add(serial, links[serial])
        chain.append((serial, is_deleted))
    assert {serial: history.link_of(serial) for serial in links} == links
    edges = [at + step for at in links if at % BLOCK_VERSIONS == 0 for step in (-1, 0, 1)]
    for limit in [first, *edges, *random.sample(list(links), 20)]:
        for chain in chains:
            if chain and chain[-1][0] >= limit:
                serial, is_deleted = max([(0, False), *(one for one in chain if one[0] < limit)])
                assert history.find(chain[-1][0], limit) == (0 if is_deleted else serial)


def test_only_whole_blocks_are_dropped() -> None:
    history = History()
    for serial in range(2, 3 * BLOCK_VERSIONS):
        history.add(serial, (serial - 1) << 2)
    history.drop(1, 2 * BLOCK_VERSIONS - 1)
    assert history.link_of(BLOCK_VERSIONS - 1) == 0
    assert history.link_of(BLOCK_VERSIONS) == (BLOCK_VERSIONS - 1) << 2


def updated(key_count: int, version_count: int) -> KVStateMachine:
    """Return a store whose keys were put in turn. Each value is its version's revision."""
    keys = KVStateMachine()
    for number in range(version_count):
        keys.store.put(b"%03d" % (number % key_count), b"%d" % (number + 2), 0)
        keys.store.commit()
    return keys


def test_every_version_of_a_key_with_100_000_is_found_in_few_steps() -> None:
    keys = updated(1, HOT_VERSIONS)
    disk = MemoryDisk(Random(1), miss_probability=0)
    store = disk.restore(disk.snapshot(keys))
    for revision in (2, 3, BLOCK_VERSIONS, BLOCK_VERSIONS + 1, 50_000, HOT_VERSIONS):
        before = store.history.step_count
        assert value_of(store.find(b"000", revision) or b"") == b"%d" % revision
        assert store.history.step_count - before <= BLOCK_VERSIONS + HOT_VERSIONS // BLOCK_VERSIONS
    assert store.find(b"000", 1) is None


def test_a_watcher_that_catches_up_follows_one_link_for_each_previous_version() -> None:
    keys = updated(1, BLOCK_VERSIONS + 100)
    MemoryDisk(Random(1), miss_probability=0).flush(keys.store.engine)
    keys.hub.watch(Watcher(KeyInterval(b"000"), 2, WITH_PREV_KV), keys.store)
    while keys.hub.has_unsynced:
        keys.hub.catch_up(keys.store)
    data = b"".join(event for batch in keys.hub.take_batches() for event in batch.events)
    events = rpc.WatchResponse.FromString(data).events
    assert [int(event.kv.value) for event in events] == [*range(2, keys.store.revision + 1)]
    assert [event.prev_kv for event in events[1:]] == [event.kv for event in events[:-1]]
    assert keys.store.history.step_count <= len(events)


KEY_COUNT = 30
SLICE_KEYS = 40


def reading(request: rpc.RangeRequest | rpc.TxnRequest) -> Callable[[Store], Iterator[object]]:
    def steps(store: Store) -> Iterator[object]:
        reader = read_range if isinstance(request, rpc.RangeRequest) else read_txn
        operation = ReadOperation(store, reader(request.SerializeToString()), SLICE_KEYS)
        while not operation.step():
            yield None
        for result in getattr(operation.result, "responses", [operation.result]):
            assert result.count == (KEY_COUNT if reader is read_range else 1)

    return steps


def hashing(store: Store) -> Iterator[object]:
    store.compacted = KEY_COUNT + 1
    return hashed_entries(store, KEY_COUNT + 2, WorkBudget(SLICE_KEYS))


OLD = {"revision": KEY_COUNT + 1}


@pytest.mark.parametrize(
    "steps",
    [
        reading(rpc.RangeRequest(**ALL, **OLD)),
        reading(rpc.RangeRequest(**ALL, **OLD, count_only=True)),
        reading(rpc.TxnRequest(success=[{"request_range": {"key": b"000", **OLD}}] * KEY_COUNT)),
        reading(
            rpc.TxnRequest(
                success=[{"request_range": {"key": b"000", "range_end": b"001", **OLD}}] * KEY_COUNT
            )
        ),
        hashing,
    ],
    ids=["range", "count", "keys", "short ranges", "hash"],
)
def test_a_step_of_an_old_read_follows_a_bounded_number_of_links(
    steps: Callable[[Store], Iterator[object]],
) -> None:
    store = updated(KEY_COUNT, BLOCK_VERSIONS).store
    counts = [0, *(store.history.step_count for _ in steps(store)), store.history.step_count]
    assert counts[-1] > BLOCK_VERSIONS // 2
    longest = max(after - before for before, after in pairwise(counts))
    assert longest < 3 * SLICE_KEYS * STEPS_PER_KEY


def test_links_are_added_and_listed_in_bulk() -> None:
    random = Random(1)
    first = 5 * BLOCK_VERSIONS - 7
    end = first + 4 * BLOCK_VERSIONS
    links = [random.randrange(serial) << 2 | random.randrange(4) for serial in range(first, end)]
    single = History()
    bulk = History()
    for serial, link in enumerate(links, first):
        single.add(serial, link)
    for at in range(0, len(links), 13):
        bulk.add_all(first + at, links[at : at + 13])
    for serial in range(first, end):
        assert bulk.link_of(serial) == links[serial - first]
        assert bulk.find(serial, first) == single.find(serial, first)
    previous: list[int] = []
    while len(previous) < end:
        previous += bulk.list_previous(len(previous), end)
    assert previous == [0] * first + [link >> 2 for link in links]
