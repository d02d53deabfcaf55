"""Entries that are only on disk are found there, even after the tail has been rewritten."""

import errno

import pytest

from etcdpy.base.errors import FatalError
from etcdpy.consensus.messages import Entry, EntryTuple, HardState, SnapshotMeta
from etcdpy.store.wal.segments import FrameLocation
from etcdpy.store.wal.spans import Spans
from tests.store.helpers import CONF, Member, log_of, save_snapshot, script, simulated


def entries(first: int, last: int, term: int = 1) -> list[EntryTuple]:
    return [(term, index, 0, b"") for index in range(first, last + 1)]


def location(offset: int, path: str = "a") -> FrameLocation:
    return FrameLocation(path, b"", offset, offset + 10)


def test_a_span_ends_where_another_begins() -> None:
    spans = Spans(4, 1, span_bytes=30)
    spans.note(entries(5, 6), location(0))
    spans.note(entries(7, 7), location(10))
    assert spans.read_range(5, 8) == (5, 8, FrameLocation("a", b"", 0, 20))
    spans.note(entries(7, 9), location(20))  # replaces an earlier entry
    assert spans.read_range(6, 10) == (6, 7, FrameLocation("a", b"", 0, 20))
    assert spans.read_range(8, 10) == (8, 10, location(20))
    spans.note(entries(10, 10, term=2) + entries(11, 11, term=3), location(30))
    assert [spans.read_range(index, 99)[:2] for index in (10, 11)] == [(10, 11), (11, 99)]
    assert [spans.term(index) for index in range(4, 12)] == [1, 1, 1, 1, 1, 1, 2, 3]
    spans.note(entries(12, 12, term=3), location(0, "b"))
    assert spans.read_range(12, 13) == (12, 13, location(0, "b"))
    assert [spans.bytes_after(index) for index in (4, 6, 11, 12)] == [50, 30, 10, 0]
    spans.compact(10)
    assert spans.term(10) == 2
    with pytest.raises(LookupError):
        spans.read_range(10, 12)


def test_a_span_has_a_size_limit() -> None:
    spans = Spans(0, 0, span_bytes=20)
    for index in range(1, 6):
        spans.note(entries(index, index), location(10 * index))
    assert [spans.read_range(index, 9)[:2] for index in (1, 3, 5)] == [(1, 3), (3, 5), (5, 9)]


def expected_entries(member: Member) -> list[Entry]:
    return list(member.state.entries[member.storage.first_index() - 1 :])


def refuse(path: str) -> int:
    raise OSError(errno.EMFILE, "")


def test_all_entries_are_found_after_any_history() -> None:
    class CheckingMember(Member):
        def append(self, entries=(), hard_state=None) -> None:  # type: ignore[no-untyped-def]
            super().append(entries, hard_state)
            assert log_of(self.storage) == expected_entries(self)
            low, high = self.storage.first_index(), self.storage.first_in_memory()
            if low < high:
                found = self.storage.reader(low, high, 1)()
                assert found == expected_entries(self)[:1]

    script(CheckingMember(simulated()))


def test_a_read_error_is_reported_once(monkeypatch: pytest.MonkeyPatch) -> None:
    member = Member(simulated())
    member.start()
    member.extend(20)
    member.append((), HardState(1, 1, 20))
    read = member.storage.reader(1, 2, 100)
    with monkeypatch.context() as patch:
        patch.setattr(member.files, "open", refuse)
        with pytest.raises(FatalError, match=r"cannot read .*: too many open files"):
            read()
    assert "too many open files" in str(member.storage.take_read_failure())
    assert member.storage.take_read_failure() is None
    assert read() == expected_entries(member)[:1]


def test_entries_kept_before_a_snapshot_stay_on_disk() -> None:
    member = Member(simulated())
    member.start()
    member.extend(20, size=60)
    member.extend(1)
    meta = SnapshotMeta(20, 1, CONF)
    save_snapshot(member.storage, meta, member.state.entries[:20])
    member.storage.snapshot_saved(meta)
    member.storage.compact(5)
    for _ in range(4):
        member.extend(5, size=60)
        member.purge()
    assert member.storage.first_in_memory() > 6
    assert log_of(member.storage) == expected_entries(member)
