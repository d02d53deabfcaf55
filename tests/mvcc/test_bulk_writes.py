"""Keys are created and deleted in bulk, with the same result as key by key."""

from random import Random

import pytest

from etcdpy.mvcc import command
from etcdpy.mvcc.engine.batch import BATCH_VERSIONS
from etcdpy.mvcc.lease.state import Lease
from etcdpy.mvcc.results import PutResult, TxnResult
from etcdpy.mvcc.store import Store
from etcdpy.mvcc.txn import BULK_PUTS_MIN
from etcdpy.pb.requests import PutRequest
from etcdpy.pb.txn import TxnRequest
from tests.mvcc.session import Session

LEASES = (1, 48, 127, 128, 2**63 - 1, -1, -(2**63))


def filled(key_bytes: int) -> tuple[Store, list[bytes]]:
    random = Random(1)
    store = Store()
    for id_ in LEASES:
        store.leases.add(Lease(id_, 5, 1))
    keys = [b"%05d" % n + bytes(random.randrange(key_bytes)) for n in range(BATCH_VERSIONS + 500)]
    for key in keys:
        value = random.randbytes(random.choice([0, 1, 9, 200, 600]))
        store.put(key, value, random.choice([0, 0, *LEASES]))
    store.commit()
    store.checksum = 0
    return store, keys


def state_of(store: Store) -> list[object]:
    queue = store.engine.queue
    batches = []
    state = [store.checksum, store.size_bytes, store.revision, queue.size_bytes, queue.end]
    queue.complete_batch()
    while queue.has_batch:
        batches.append(queue.pop().copy())
    links = [store.history.link_of(serial) for serial in range(1, queue.end)]
    return [state, batches, links, [lease.keys for lease in store.leases]]


@pytest.mark.parametrize("key_bytes", [3, 2_000])
def test_pages_leave_the_same_state_as_single_deletions(key_bytes: int) -> None:
    (single, keys), (bulk, _) = filled(key_bytes), filled(key_bytes)
    for key in keys:
        single.delete(key)
    while bulk.delete_page(b"0", None, 700).kvs:
        pass
    assert (bulk.writes, bulk.replaced) == (single.writes, single.replaced)
    single.commit()
    bulk.commit()
    assert state_of(bulk) == state_of(single)


def random_puts(random: Random) -> list[PutRequest]:
    """Return puts that mostly qualify for the bulk path, and otherwise miss it for one reason."""
    first = random.randrange(20_000)
    count = random.choice([BULK_PUTS_MIN, 30, 300])
    suffix = bytes(random.choice([0, 0, 122, 600]))
    puts = [
        PutRequest(b"%05d" % number + suffix, bytes(random.choice([0, 1, 110, 490, 500, 20_000])))
        for number in range(first, first + count)
    ]
    reason = random.randrange(8)
    if reason == 0:
        random.shuffle(puts)
    elif reason == 1:
        random.choice(puts).lease = 1
    elif reason == 2:
        random.choice(puts).prev_kv = True
    return puts


def index_of(store: Store) -> list[object]:
    indexes = store.live, store.tombstones
    pages = [(keys.page(b"", None, len(keys)), keys.serials(b"", len(keys))) for keys in indexes]
    return [pages, store.put_count, store.engine.cache.size_bytes]


def test_a_transaction_of_many_puts_leaves_the_same_state_as_single_puts() -> None:
    random = Random(1)
    session = Session(1_000, slice_keys=100)
    single = Store()
    bulk = session.keys.store
    for store in (single, bulk):
        store.leases.add(Lease(1, 5, 1))
        store.checksum = 0
    for _ in range(80):
        request = TxnRequest()
        puts = random_puts(random)
        request.success += puts
        result = session.write(command.TXN, request.encode())
        for put in puts:
            single.put(put.key, put.value, put.lease)
        single.commit()
        assert isinstance(result, TxnResult)
        found = [(type(each), each.revision) for each in result.responses]
        assert found == [(PutResult, single.revision)] * len(puts)
        deleted_count = random.choice([0, 5, 300])
        for store in (single, bulk):
            store.delete_page(puts[0].key, None, deleted_count + 1)
            store.commit()
    assert index_of(bulk) == index_of(single)
    assert state_of(bulk) == state_of(single)


def test_keys_are_created_in_bulk_only_in_a_range_without_live_or_deleted_keys() -> None:
    store = Store()
    values = [b"1", b"2"]
    assert store.maybe_create_all([b"b", b"d"], values)
    assert (len(store.writes), store.replaced) == (2, [None, None])
    store.delete(b"d")
    for keys in ([b"a", b"b"], [b"a", b"c"], [b"c", b"d"], [b"d", b"e"]):
        assert not store.maybe_create_all(keys, values)
    assert store.maybe_create_all([b"b0", b"c"], values)
    assert len(store.live) == 3
