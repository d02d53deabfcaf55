"""Watchers receive every event once and in order.

Source: the v3 API's page on watches.
"""

import pytest

from etcdpy.mvcc import command
from etcdpy.mvcc.watch import unsynced
from etcdpy.mvcc.watch.events import EventBatch
from etcdpy.mvcc.watch.groups import WITH_PREV_KV, Watcher
from etcdpy.mvcc.watch.unsynced import PIECE_REVISIONS, REVISIONS_MAX
from etcdpy.pb.interval import KeyInterval
from etcdpy.pb.requests import CompactionRequest, DeleteRangeRequest, PutRequest
from tests.mvcc.session import Session


def put(session: Session, key: bytes, value: bytes = b"") -> None:
    session.write(command.PUT, PutRequest(key, value).encode())


def caught_up(session: Session) -> list[EventBatch]:
    """Sync all watchers, and return the pending event batches."""
    hub = session.keys.hub
    while hub.has_unsynced:
        hub.catch_up(session.keys.store)
    return hub.take_batches()


def watch(session: Session, key: bytes, since: int, range_end: bytes = b"") -> Watcher:
    watcher = Watcher(KeyInterval(key, range_end), since)
    session.keys.hub.watch(watcher, session.keys.store)
    return watcher


def test_past_events_arrive_a_thousand_revisions_at_a_time() -> None:
    session = Session()
    for number in range(2 * REVISIONS_MAX + 300):
        put(session, b"a")
        if number % 2:
            put(session, b"b")
    watch(session, b"a", 1)
    batches = caught_up(session)
    assert [len(each.events) for each in batches] == [REVISIONS_MAX, REVISIONS_MAX, 300]
    # The last event's revision in a partial batch, and the store's in the last one.
    assert [each.revision for each in batches] == [1500, 3000, session.keys.store.revision]


@pytest.mark.interpreted
def test_large_events_arrive_a_few_at_a_time(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(unsynced, "SIZE_MAX_BYTES", 1_000)
    session = Session()
    for _ in range(7):
        put(session, b"a", b"x" * 400)
    watch(session, b"a", 1)
    assert [len(batch.events) for batch in caught_up(session)] == [3, 3, 1]


@pytest.mark.parametrize("options", [0, WITH_PREV_KV])
def test_a_batch_counts_revisions_and_ends_with_a_whole_one(options: int) -> None:
    session = Session(slice_keys=7)
    for _ in range(REVISIONS_MAX // 4 + 1):
        for key in (b"a", b"b", b"c"):
            put(session, key)
        session.write(command.DELETE_RANGE, DeleteRangeRequest(b"a", b"d").encode())
    session.keys.hub.watch(Watcher(KeyInterval(b"a", b"d"), 1, options), session.keys.store)
    assert [len(batch.events) for batch in caught_up(session)] == [REVISIONS_MAX // 4 * 6, 6]


def test_events_from_the_history_equal_the_live_ones() -> None:
    session = Session()
    watch(session, b"k", 0, b"l")
    for size in (1, 100, 127, 128, 20_000):
        for value in (b"", b"v" * 20, b"v" * 200):
            put(session, b"k" * size, value)
            session.write(command.DELETE_RANGE, DeleteRangeRequest(b"k" * size).encode())
    live = [event for batch in caught_up(session) for event in batch.events]
    watch(session, b"k", 1, b"l")
    assert [batch.events for batch in caught_up(session)] == [live]


def test_a_watcher_that_arrives_during_a_pass_does_not_wait_for_its_end() -> None:
    session = Session()
    for _ in range(5 * PIECE_REVISIONS):
        put(session, b"a")
    hub = session.keys.hub
    store = session.keys.store
    far = watch(session, b"a", 1)
    while not hub.take_batches():
        hub.catch_up(store)
    near = watch(session, b"a", store.revision)
    while not near.is_synced:
        hub.catch_up(store)
    assert not far.is_synced


def test_watchers_with_the_same_events_share_a_batch() -> None:
    session = Session()
    put(session, b"a")
    watchers = [watch(session, b"a", since) for since in (1, 1, 2, 1)]
    first, second = caught_up(session)
    assert (first.watchers, second.watchers) == (
        [watchers[0], watchers[1], watchers[3]],
        [watchers[2]],
    )
    put(session, b"a")
    assert [set(batch.watchers) for batch in session.keys.hub.take_batches()] == [set(watchers)]


def test_a_slightly_lagging_watcher_does_not_wait_for_one_that_is_far_behind() -> None:
    session = Session()
    for _ in range(10 * PIECE_REVISIONS):
        put(session, b"a")
    far = watch(session, b"a", 1)
    near = watch(session, b"a", session.keys.store.revision)
    while not near.is_synced:
        session.keys.hub.catch_up(session.keys.store)
    assert not far.is_synced
    assert [batch.watchers for batch in session.keys.hub.take_batches()][-1] == [near]
    caught_up(session)
    assert far.is_synced


def test_a_watch_can_start_at_the_compacted_revision_but_not_before() -> None:
    session = Session()
    put(session, b"a")
    session.write(command.DELETE_RANGE, DeleteRangeRequest(b"a").encode())
    revision = session.keys.store.revision
    put(session, b"b")
    session.write(command.COMPACT, CompactionRequest(revision).encode())
    session.keys.sweeper.sweep(100)
    at = watch(session, b"a", revision)
    before = watch(session, b"a", revision - 1)
    cancellation, deletion = caught_up(session)
    assert (deletion.watchers, len(deletion.events)) == ([at], 1)
    assert (cancellation.watchers, cancellation.events, cancellation.compacted) == (
        [before],
        [],
        revision,
    )
    session.keys.hub.leave(before)


def test_a_negative_start_means_the_current_revision_until_a_compaction() -> None:
    session = Session()
    put(session, b"a")
    assert watch(session, b"a", -5).is_synced
    session.write(command.COMPACT, CompactionRequest(1).encode())
    watch(session, b"a", -5)
    assert [batch.compacted for batch in caught_up(session)] == [1]


def test_a_watch_from_a_future_revision_receives_no_earlier_events() -> None:
    session = Session()
    revision = session.keys.store.revision
    later, never = (watch(session, b"a", revision + 3) for _ in range(2))
    session.keys.hub.leave(never)
    alone = watch(session, b"a", revision + 9)
    session.keys.hub.leave(alone)
    received = []
    for _ in range(4):
        put(session, b"a")
        received += [(batch.revision, batch.watchers) for batch in session.keys.hub.take_batches()]
    assert received == [(revision + 3, [later]), (revision + 4, [later])]


def test_a_watcher_added_during_a_revision_receives_all_of_it() -> None:
    session = Session(slice_keys=2)
    for key in (b"a", b"b", b"c", b"d", b"e"):
        put(session, key)
    existing = watch(session, b"\0", 0, b"\0")
    late: list[Watcher] = []

    def add_watchers() -> None:
        late.extend(watch(session, b"a", 0, b"\0") for _ in range(2))  # in a new watcher group
        session.keys.hub.leave(late.pop())

    session.meanwhile = add_watchers
    session.write(command.DELETE_RANGE, DeleteRangeRequest(b"a", b"\0").encode())
    received = [
        (watcher, len(batch.events)) for batch in caught_up(session) for watcher in batch.watchers
    ]
    assert len(late) >= 2
    assert dict(received) == dict.fromkeys([existing, *late], 5)
    assert len(received) == len(late) + 1


def test_a_watcher_cancelled_during_a_revision_receives_none_of_it() -> None:
    session = Session(slice_keys=2)
    for key in (b"a", b"b", b"c"):
        put(session, key)
    stays, leaves, alone = (watch(session, key, 0, b"\0") for key in (b"\0", b"\0", b"a"))

    def cancel_watchers() -> None:
        for watcher in (leaves, alone):
            session.keys.hub.leave(watcher)

    session.meanwhile = cancel_watchers
    session.write(command.DELETE_RANGE, DeleteRangeRequest(b"a", b"\0").encode())
    assert [batch.watchers for batch in caught_up(session)] == [[stays]]


def test_a_received_store_does_not_move_the_start_of_a_watch() -> None:
    session = Session()
    ahead = Session()
    for _ in range(5):
        put(ahead, b"a")
    put(session, b"a")
    present = watch(session, b"a", 0)
    future = watch(session, b"a", 9)
    session.keys.replace(ahead.keys.store)
    (batch,) = caught_up(session)
    assert (batch.watchers, len(batch.events)) == ([present], 4)
    assert present.is_synced
    assert (future.is_synced, future.since) == (True, 9)


def test_the_watchers_of_a_connection_are_notified_one_after_another() -> None:
    session = Session()
    watchers = [watch(session, b"a", 0) for _ in range(6)]
    for number, watcher in enumerate(watchers):
        watcher.connection = number % 2
    put(session, b"a")
    assert [batch.watchers for batch in caught_up(session)] == [watchers[::2] + watchers[1::2]]
