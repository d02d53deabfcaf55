"""A read sees one revision from start to end, and pins that revision meanwhile."""

import pytest

from etcdpy.mvcc import command
from etcdpy.mvcc.encoded_kv import decode_kv
from etcdpy.mvcc.list_counts import COUNTS_MAX, KEY_BYTES_MAX, ListCounts
from etcdpy.mvcc.range_cursor import RangeCursor
from etcdpy.mvcc.reading import ReadOperation, estimate_cost
from etcdpy.mvcc.results import RangeResult, TxnResult
from etcdpy.pb.errors import FUTURE_REVISION, V3Error
from etcdpy.pb.requests import (
    BY_VALUE,
    SORT_DESCEND,
    CompactionRequest,
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
)
from etcdpy.pb.txn import TxnRequest
from tests.mvcc.session import Session

COUNT = 20


@pytest.fixture
def session() -> Session:
    session = Session()
    write_all(session, b"before")
    return session


def write_all(session: Session, value: bytes) -> None:
    for number in range(COUNT):
        session.write(command.PUT, PutRequest(b"%02d" % number, value).encode())


def overwrite(session: Session) -> None:
    write_all(session, b"after")
    session.write(command.COMPACT, CompactionRequest(session.keys.store.revision).encode())
    session.keys.sweeper.sweep(10_000)


def old_bytes(session: Session) -> int:
    """Return the size of the retained versions that are not live."""
    store = session.keys.store
    return store.engine.queue.size_bytes - sum(map(len, store.live.page(b"", None, 2 * COUNT)))


def test_a_range_does_not_see_concurrent_writes(session: Session) -> None:
    revision = session.keys.store.revision
    request = RangeRequest(b"\0", b"\0")
    request.sort_target = BY_VALUE
    request.sort_order = SORT_DESCEND
    reading = ReadOperation(session.keys.store, request, slice_keys=4)
    assert not reading.step()
    overwrite(session)
    while not reading.step():
        pass
    assert isinstance(reading.result, RangeResult)
    assert reading.result.revision == revision
    assert {decode_kv(version).value for version in reading.result.kvs} == {b"before"}
    assert reading.result.count == COUNT
    session.keys.sweeper.sweep(10_000)
    assert session.keys.sweeper.is_done
    assert not old_bytes(session)


def test_keys_only_strips_values_in_slices(session: Session) -> None:
    request = RangeRequest(b"\0", b"\0")
    request.keys_only = True
    steps = 1
    reading = ReadOperation(session.keys.store, request, slice_keys=4)
    while not reading.step():
        steps += 1
    assert steps > 2 * COUNT // 4
    assert isinstance(reading.result, RangeResult)
    assert {decode_kv(version).value for version in reading.result.kvs} == {b""}
    one = RangeRequest(b"00")
    one.keys_only = True
    reading = ReadOperation(session.keys.store, one, slice_keys=1)
    assert not reading.step()
    assert reading.step()


def test_all_ranges_of_a_transaction_see_one_revision(session: Session) -> None:
    request = TxnRequest()
    request.success += [RangeRequest(b"\0", b"\0"), RangeRequest(b"00")]
    reading = ReadOperation(session.keys.store, request, slice_keys=4)
    assert not reading.step()
    overwrite(session)
    while not reading.step():
        pass
    assert isinstance(reading.result, TxnResult)
    found = [
        decode_kv(version).value
        for response in reading.result.responses
        if isinstance(response, RangeResult)
        for version in response.kvs
    ]
    assert found == [b"before"] * (COUNT + 1)


def test_a_cancelled_read_releases_its_revision(session: Session) -> None:
    readings = [ReadOperation(session.keys.store, RangeRequest(b"\0", b"\0"), 4) for _ in range(2)]
    for reading in readings:
        assert not reading.step()
    overwrite(session)
    for reading in readings:
        assert old_bytes(session)
        reading.close()
        reading.close()
    session.keys.sweeper.sweep(10_000)
    assert not old_bytes(session)


def test_an_error_within_a_transaction_ends_the_read(session: Session) -> None:
    request = TxnRequest()
    later = RangeRequest(b"a")
    later.revision = 10_000
    request.success += [later]
    with pytest.raises(V3Error, match=FUTURE_REVISION.text):
        ReadOperation(session.keys.store, request).step()


def test_deleted_keys_are_skipped_in_slices(session: Session) -> None:
    store = session.keys.store
    session.write(command.DELETE_RANGE, DeleteRangeRequest(b"\0", b"\0").encode())
    request = RangeRequest(b"\0", b"\0")
    request.revision = store.revision
    session.write(command.PUT, PutRequest(b"later", b"").encode())
    reading = ReadOperation(store, request, COUNT // 2)
    assert [reading.step(), reading.step()] == [False, False]


def page_of(low: bytes, revision: int, limit: int = 3) -> RangeRequest:
    request = RangeRequest(low, b"\0")
    request.revision = revision
    request.limit = limit
    return request


def count_of(session: Session, request: RangeRequest) -> int:
    result = session.read(request.encode())
    assert isinstance(result, RangeResult)
    return result.count


@pytest.mark.parametrize("keys_only", [False, True])
def test_only_the_first_page_of_a_list_counts_the_keys(session: Session, keys_only: bool) -> None:
    store = session.keys.store
    low = b"0"
    revision = store.revision
    for left_count in range(COUNT, 0, -3):
        request = page_of(low, revision)
        request.keys_only = keys_only
        assert store.list_counts.find(low, None, revision) == (None if low == b"0" else left_count)
        assert estimate_cost(store, request)[0] == min(4, left_count)
        result = session.read(request.encode())
        assert isinstance(result, RangeResult)
        assert (result.count, result.more) == (left_count, left_count > 3)
        low = decode_kv(result.kvs[-1])[0] + b"\0"
        write_all(session, b"after")
        session.write(command.PUT, PutRequest(b"new %d" % left_count, b"").encode())


def test_a_remembered_count_is_used_only_for_its_range_and_revision(session: Session) -> None:
    revision = session.keys.store.revision
    assert count_of(session, page_of(b"0", revision)) == COUNT
    session.keys.store.list_counts.add(b"10", None, revision, 77)
    assert count_of(session, page_of(b"10", revision)) == 77
    assert count_of(session, page_of(b"02\0", revision - 1)) == COUNT - 4
    shorter = RangeRequest(b"02\0", b"05")
    shorter.limit = 1
    assert count_of(session, shorter) == 2


def test_a_sorted_or_filtered_page_leaves_no_count(session: Session) -> None:
    revision = session.keys.store.revision
    descending = page_of(b"0", revision)
    filtered = page_of(b"0", revision)
    descending.sort_order = SORT_DESCEND
    filtered.min_mod_revision = revision - 9
    for request, low, count in ((descending, b"17\0", 2), (filtered, b"12\0", 7)):
        count_of(session, request)
        assert count_of(session, page_of(low, revision)) == count


def test_a_page_within_a_write_leaves_no_count(session: Session) -> None:
    txn = TxnRequest()
    txn.success += [PutRequest(b"a", b""), page_of(b"0", 0), PutRequest(b"b", b"")]
    session.write(command.TXN, txn.encode())
    assert count_of(session, page_of(b"02\0", 0)) == COUNT - 1


def test_few_counts_are_kept_and_none_for_long_keys() -> None:
    counts = ListCounts()
    for revision in range(COUNTS_MAX + 1):
        counts.add(b"a", None, revision, 5)
    counts.add(b"a", bytes(KEY_BYTES_MAX), 1, 5)
    assert [counts.find(b"a", None, revision) for revision in (0, 1)] == [None, 5]
    assert counts.find(b"a", bytes(KEY_BYTES_MAX), 1) is None


@pytest.mark.parametrize("is_pinned", [False, True])
def test_only_a_pinned_cursor_outlasts_a_compaction(session: Session, is_pinned: bool) -> None:
    store = session.keys.store
    cursor = RangeCursor(store, RangeRequest(b"\0", b"\0"))
    if is_pinned:
        cursor.pin()
    session.write(command.COMPACT, CompactionRequest(store.revision).encode())
    assert not cursor.pins_history
    overwrite(session)
    assert cursor.pins_history == is_pinned
    if is_pinned:
        assert [decode_kv(one).value for one in cursor.next_part(store)] == [b"before"] * COUNT
    else:
        with pytest.raises(V3Error, match="compacted"):
            cursor.next_part(store)
    for _ in range(2):
        cursor.unpin()
        assert (cursor.pins_history, store.readers_count) == (False, 0)
