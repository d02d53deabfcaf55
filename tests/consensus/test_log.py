"""`RaftLog`, checked directly and against a plain list of entries."""

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdpy.base.errors import FatalError
from etcdpy.consensus.log import RaftLog
from etcdpy.consensus.messages import ConfState, Entry, HardState, SnapshotMeta
from tests.consensus.harness import MemoryStorage, with_log

META = SnapshotMeta(1, 1, ConfState((1,), ()))


def entry(index: int, term: int, size: int = 3) -> Entry:
    return Entry(term, index, 0, b"x" * size)


def log_of(*terms: int, commit: int = 1) -> tuple[RaftLog, MemoryStorage]:
    storage = with_log(terms, (1,), commit=commit)
    return RaftLog(storage, *storage.initial_state()), storage


def persist(log: RaftLog, storage: MemoryStorage) -> None:
    entries = log.unstable[:]
    storage.write(None, entries)
    storage.mark_persisted(None, entries)
    if entries:
        log.persisted(entries[-1].index)


def test_inconsistent_recovered_state_is_rejected() -> None:
    storage = with_log([1, 1], (1,))
    with pytest.raises(FatalError, match="entries were lost"):
        RaftLog(storage, HardState(1, 0, 9), META)
    gap = MemoryStorage(HardState(1, 0, 5), SnapshotMeta(3, 1), [entry(4, 1), entry(5, 1)])
    with pytest.raises(FatalError, match="entries were lost"):
        RaftLog(gap, HardState(1, 0, 5), META)


def test_the_commit_index_is_at_least_the_snapshot_index() -> None:
    storage = MemoryStorage(HardState(2, 0, 1), SnapshotMeta(3, 2))
    log = RaftLog(storage, *storage.initial_state())
    assert (log.commit, log.applied, log.first_index, log.last_index) == (3, 3, 4, 3)
    assert log.last_term == 2


def test_unstable_entries_hide_the_entries_that_they_replace() -> None:
    log, storage = log_of(1, 1, 1)
    log.append([entry(3, 2)])
    assert (log.last_index, log.last_term, log.durable) == (3, 2, 2)
    with pytest.raises(LookupError):
        log.term(4)
    assert storage.last_index() == 4
    assert [e.term for e in log.entries(2, 4, 1000)] == [1, 2]
    persist(log, storage)
    assert (log.durable, storage.last_index()) == (3, 3)


def test_a_committed_entry_is_never_replaced() -> None:
    log, _ = log_of(1, 1, commit=2)
    with pytest.raises(FatalError, match="would replace a committed one"):
        log.append([entry(2, 2)])


def test_a_replaced_entry_is_durable_only_after_the_next_write() -> None:
    log, storage = log_of(1)
    log.append([entry(3, 1), entry(4, 1)])
    persist(log, storage)
    log.append([entry(4, 2)])
    assert log.durable == 3
    persist(log, storage)
    assert (log.durable, log.unstable) == (4, [])


def test_the_byte_limit_spans_stable_and_unstable_entries() -> None:
    log, _ = log_of(1, 1)
    log.append([entry(4, 1, 10), entry(5, 1, 10)])
    assert [e.index for e in log.entries(2, 6, 1000)] == [2, 3, 4, 5]
    assert [e.index for e in log.entries(2, 6, 12)] == [2, 3, 4]
    assert [e.index for e in log.entries(2, 6, 1)] == [2]
    assert [e.index for e in log.entries(4, 6, 1)] == [4]
    assert [e.index for e in log.entries(5, 6, 1)] == [5]
    assert [e.index for e in log.entries(2, 4, 1000)] == [2, 3]
    for low, high in [(1, 3), (2, 7)]:
        with pytest.raises(LookupError):
            log.entries(low, high, 1000)


def test_committed_entries_are_handed_out_once_and_only_when_durable() -> None:
    log, storage = log_of(1, 1)
    log.append([entry(4, 1)])
    log.commit_to(4)
    assert [e.index for e in log.take_committed(2, 1000)] == [2, 3]
    assert log.take_committed(9, 1000) == []
    persist(log, storage)
    assert log.has_committed
    assert [e.index for e in log.take_committed(9, 1000)] == [4]
    assert not log.has_committed
    log.applied_to(4)
    assert log.applied == 4


def test_commit_never_goes_back_or_past_the_end() -> None:
    log, _ = log_of(1, 1)
    assert log.commit_to(2)
    assert not log.commit_to(1)
    assert log.commit == 2
    with pytest.raises(FatalError, match="past the log's end"):
        log.commit_to(4)


def test_a_pending_snapshot_hides_the_log_until_it_is_installed() -> None:
    log, storage = log_of(1, 1)
    meta = SnapshotMeta(9, 4, ConfState((1,), ()))
    log.restore(meta)
    assert (log.first_index, log.last_index, log.commit, log.applied) == (10, 9, 9, 1)
    assert (log.term(9), log.find_term(3)) == (4, None)
    assert not log.has_committed
    storage.install(HardState(4, 0, 9), meta)
    log.snapshot_installed(meta)
    assert (log.first_index, log.applied, log.durable) == (10, 9, 9)


def test_a_newer_snapshot_stays_pending() -> None:
    log, _ = log_of(1, 1)
    first = SnapshotMeta(9, 4)
    second = SnapshotMeta(12, 4)
    log.restore(first)
    log.restore(second)
    log.snapshot_installed(first)
    assert log.pending_snapshot == second


def test_only_applied_entries_in_a_snapshot_can_be_compacted() -> None:
    log, storage = log_of(1, 1, 1, commit=4)
    with pytest.raises(FatalError, match="past the snapshot 1"):
        log.compact(2)
    storage.snapshot(SnapshotMeta(3, 1))
    with pytest.raises(FatalError, match="applied 1"):
        log.compact(2)
    log.take_committed(9, 1000)
    log.applied_to(4)
    log.compact(2)
    log.compact(2)
    assert log.first_index == 3


terms_lists = st.lists(st.integers(1, 5), max_size=8).map(sorted)


@given(terms_lists, terms_lists, st.integers(0, 9))
def test_maybe_append_against_a_list(ours: list[int], theirs: list[int], cut: int) -> None:
    """After any append from another log, this log is a prefix or an extension of that log."""
    log, storage = log_of(*ours)
    other = [entry(1, 1)] + [entry(index, term) for index, term in enumerate(theirs, 2)]
    cut = min(cut, len(other) - 1)
    previous = other[cut]
    rest = other[cut + 1 :]
    mine = [1, *ours]
    fits = cut < len(mine) and mine[cut] == previous.term
    result = log.maybe_append(previous.index, previous.term, rest)
    after = [1] + [log.term(index) for index in range(2, log.last_index + 1)]
    if not fits:
        assert result is None
        assert after == mine
        return
    assert result == previous.index + len(rest)
    expected = mine[: cut + 1] + [e.term for e in rest]
    is_prefix = mine[: len(expected)] == expected
    assert after == (mine if is_prefix else expected)
    persist(log, storage)
    assert [1, *(e.term for e in storage.log)] == after


@given(terms_lists, st.integers(0, 12), st.integers(0, 6))
def test_find_conflict_by_term_against_a_list(ours: list[int], index: int, term: int) -> None:
    log, _ = log_of(*ours)
    known = dict(enumerate([1, *ours], 1))
    fitting = [at for at in known if at <= index and known[at] <= term]
    expected = (max(fitting), known[max(fitting)]) if fitting else (0, 0)
    assert log.find_conflict_by_term(index, term) == expected


@given(terms_lists, terms_lists)
def test_is_up_to_date_compares_the_last_term_and_then_the_length(
    ours: list[int], theirs: list[int]
) -> None:
    log, _ = log_of(*ours)
    last_term = theirs[-1] if theirs else 1
    expected = last_term > log.last_term or (
        last_term == log.last_term and len(theirs) >= len(ours)
    )
    assert log.is_up_to_date(len(theirs) + 1, last_term) == expected


@pytest.mark.parametrize("seed", range(10))
def test_find_term_agrees_with_term_and_last_index_with_the_entries(seed: int) -> None:
    draw = random.Random(seed)
    log, storage = log_of(1, 1)
    term = 1
    for _ in range(60):
        step = draw.randrange(10)
        if step < 5:
            first = draw.randint(log.commit + 1, log.last_index + 1)
            term += first <= log.last_index or draw.randrange(4) == 0
            log.append([entry(first + offset, term) for offset in range(draw.randint(1, 3))])
        elif step < 7:
            log.commit_to(draw.randint(log.commit, log.last_index))
        elif step == 7:
            log.restore(SnapshotMeta(log.last_index + 2, term, META.conf))
        elif log.pending_snapshot is None:
            persist(log, storage)
        assert log.last_index == log.durable + len(log.unstable)
        for index in range(log.last_index + 2):
            is_known = log.first_index - 1 <= index <= log.last_index
            assert log.find_term(index) == (log.term(index) if is_known else None)
