"""Watches and revisions at the compacted and the current revision, also after a snapshot.

Source: spec/v3/lessons.md, "Compaction and history" and "Watches"; spec/v3/watch.md.
"""

from collections.abc import Callable
from random import Random

import pytest

from etcdpy.base.levels import V3_ENGINE
from etcdpy.mvcc import command
from etcdpy.mvcc.engine.stubs import INLINE_BYTES_MAX
from etcdpy.mvcc.watch.groups import Watcher
from etcdpy.pb.interval import KeyInterval
from etcdpy.pb.requests import CompactionRequest, DeleteRangeRequest, PutRequest
from tests.mvcc.disk import MemoryDisk
from tests.mvcc.session import Session

Step = Callable[[Session], None]


def stay(_: Session) -> None:
    """Keep the same store."""


def sweep(session: Session) -> None:
    """Remove the compacted versions."""
    while not session.keys.sweeper.is_done:
        session.keys.sweeper.sweep(10)


def restore(session: Session) -> None:
    """Continue from a snapshot, as after a restart or a snapshot transfer."""
    MemoryDisk(Random(1)).restart(session.keys, V3_ENGINE)


def restore_legacy(session: Session) -> None:
    MemoryDisk(Random(1)).restart(session.keys, V3_ENGINE - 1)


def sweep_and_restore(session: Session) -> None:
    sweep(session)
    restore(session)


def sweep_and_restore_legacy(session: Session) -> None:
    sweep(session)
    restore_legacy(session)


THEN = pytest.mark.parametrize(
    "then", [stay, sweep, restore, restore_legacy, sweep_and_restore, sweep_and_restore_legacy]
)


def put(session: Session, key: bytes) -> int:
    return session.write(command.PUT, PutRequest(key).encode()).revision


def delete(session: Session, key: bytes) -> int:
    return session.write(command.DELETE_RANGE, DeleteRangeRequest(key).encode()).revision


def compact(session: Session, revision: int) -> None:
    session.write(command.COMPACT, CompactionRequest(revision).encode())


def watch_from(session: Session, since: int) -> tuple[list[int], int]:
    """Watch from `since`. Return the revision of each batch, and the compact revision or 0."""
    hub = session.keys.hub
    watcher = Watcher(KeyInterval(b"\0", b"\0"), since)
    hub.watch(watcher, session.keys.store)
    while hub.has_unsynced:
        hub.catch_up(session.keys.store)
    batches = hub.take_batches()
    hub.leave(watcher)
    assert all(each.watchers == [watcher] for each in batches)
    compacted = max((each.compacted for each in batches), default=0)
    return [each.revision for each in batches if each.events], compacted


def test_a_revision_with_many_changes_is_swept_in_slices() -> None:
    session = Session()
    for number in range(400):
        put(session, b"%d" % number)
    session.write(command.DELETE_RANGE, DeleteRangeRequest(b"\0", b"\0").encode())
    compact(session, put(session, b"last"))
    sweeper = session.keys.sweeper
    calls = 0
    while not sweeper.is_done:
        sweeper.sweep(10)
        calls += 1
    assert calls > (400 + 400 + 400 // 20) // 10


@THEN
def test_a_watcher_receives_a_deletion_at_the_compacted_revision(then: Step) -> None:
    session = Session()
    put(session, b"a")
    revision = delete(session, b"a")
    compact(session, revision)
    then(session)
    assert watch_from(session, revision) == ([revision], 0)
    assert watch_from(session, revision - 1) == ([], revision)


@THEN
def test_the_revision_outlives_the_last_key(then: Step) -> None:
    session = Session()
    put(session, b"a")
    revision = delete(session, b"a")
    compact(session, revision)
    then(session)
    assert (session.keys.store.revision, session.keys.store.compacted) == (revision, revision)
    assert put(session, b"b") == revision + 1


@THEN
@pytest.mark.parametrize("compacted", [0, 4])
def test_which_start_revisions_a_watch_accepts(then: Step, compacted: int) -> None:
    """The store is at revision 7. A negative start means the current one until a compaction."""
    session = Session()
    for _ in range(6):
        last = put(session, b"a")
    if compacted:
        compact(session, compacted)
    then(session)
    assert watch_from(session, 0) == ([], 0)
    assert watch_from(session, -1) == ([], compacted)
    for since in range(1, last + 3):
        is_compacted = since < compacted
        delivered = [] if is_compacted or since > last else [last]
        assert watch_from(session, since) == (delivered, compacted if is_compacted else 0), since


def test_a_lagging_watcher_is_notified_of_a_compaction_in_a_received_snapshot() -> None:
    session = Session()
    ahead = Session()
    for _ in range(9):
        put(ahead, b"a")
    compact(ahead, 8)
    put(session, b"a")
    watchers = [Watcher(KeyInterval(b"a"), since) for since in (0, 2, 8, 10)]
    for watcher in watchers:
        session.keys.hub.watch(watcher, session.keys.store)
    session.keys.replace(ahead.keys.store)
    while session.keys.hub.has_unsynced:
        session.keys.hub.catch_up(session.keys.store)
    delivered = {
        id(watcher): each for each in session.keys.hub.take_batches() for watcher in each.watchers
    }
    behind, past, at, present = (delivered[id(watcher)] for watcher in watchers)
    assert (behind.compacted, past.compacted) == (8, 8)
    assert [len(each.events) for each in (at, present)] == [3, 1]


@THEN
def test_a_key_that_is_larger_than_an_inline_version_can_be_deleted(then: Step) -> None:
    session = Session()
    key = b"k" * 2 * INLINE_BYTES_MAX
    put(session, key)
    revision = delete(session, key)
    then(session)
    assert watch_from(session, revision) == ([revision], 0)
    assert session.keys.store.find(key, revision) is None
    assert session.keys.store.find(key, revision - 1) is not None
