"""Replaying WAL frames into a log, with and without skipping what a snapshot covers."""

import random

import msgpack
import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdpy.consensus.messages import EntryTuple
from etcdpy.store.wal.record import (
    BATCH,
    INSTALL,
    HardStateTuple,
    SegmentHeader,
    SegmentLink,
    encode_frame,
    find_frame,
)
from etcdpy.store.wal.replay import LogEnd, Replay
from etcdpy.store.wal.segments import FrameLocation

SALT = b"saltsalt"


def new_replay(
    index: int = 0, term: int = 0, floor: int = 0, memory_bytes: int = 1 << 20
) -> Replay:
    head = SegmentHeader(1, SALT, b"", b"", SegmentLink(0, 0, 0), index, term, (term, 0, 0))
    return Replay(head, floor, memory_bytes)


def read(log: Replay, kind: int, value: object) -> None:
    data, _ = encode_frame(SALT, kind, 0, msgpack.packb(value))
    frame = find_frame(data, 0, SALT)
    assert frame is not None
    log.read(data, frame, FrameLocation("", SALT, 0, frame.end))


def entries(first: int, last: int, term: int = 1) -> list[EntryTuple]:
    return [(term, index, 0, b"%d.%d" % (term, index)) for index in range(first, last + 1)]


def test_consecutive_entries_are_appended() -> None:
    log = new_replay()
    read(log, BATCH, (None, entries(1, 2)))
    read(log, BATCH, ((1, 1, 2), entries(3, 3)))
    assert log.entries == entries(1, 3)
    assert log.end == LogEnd(3, 1, (1, 1, 2))


def test_entries_at_a_known_index_replace_the_tail() -> None:
    log = new_replay()
    read(log, BATCH, (None, entries(1, 5)))
    read(log, BATCH, (None, entries(3, 3, term=2)))
    assert log.entries == entries(1, 2) + entries(3, 3, term=2)
    assert (log.end.index, log.end.term) == (3, 2)


@pytest.mark.parametrize(
    ("value", "reason"),
    [
        ((None, entries(4, 5)), "2 entries 4 to 5 leave a gap after entry 2"),
        ((None, [*entries(3, 3), *entries(5, 5)]), "2 entries 3 to 5 leave a gap"),
        (
            (None, [*entries(3, 3), *entries(3, 3), *entries(5, 5)]),
            "entry 3 where entry 4 was expected",
        ),
        ((None, entries(1, 1)), "entry 1 would replace a committed entry"),
        (((1, 5, 1), []), "a second vote, for 5 after 7, in term 2|term decreases from 2 to 1"),
        (((2, 5, 1), []), "a second vote, for 5 after 7, in term 2"),
        (((2, 0, 1), []), "a second vote, for 0 after 7, in term 2"),
        (((2, 7, 3), []), "commit 3 is past the last entry 2"),
    ],
)
def test_frames_that_raft_never_writes_are_rejected(value: object, reason: str) -> None:
    log = new_replay()
    read(log, BATCH, ((2, 7, 1), entries(1, 2)))
    with pytest.raises(ValueError, match=reason):
        read(log, BATCH, value)


def test_a_later_term_allows_a_new_vote() -> None:
    log = new_replay()
    read(log, BATCH, ((2, 7, 0), []))
    read(log, BATCH, ((2, 7, 0), []))
    read(log, BATCH, ((3, 8, 0), []))
    assert log.end.hard_state == (3, 8, 0)


def test_an_unknown_kind_of_frame_is_rejected() -> None:
    with pytest.raises(ValueError, match="unknown kind of frame 9"):
        read(new_replay(), 9, None)


def test_an_install_resets_the_log() -> None:
    log = new_replay()
    read(log, BATCH, (None, entries(1, 5)))
    read(log, INSTALL, ((4, 0, 20), 20, 3))
    assert log.entries == []
    assert log.joins(20, 3)
    assert not log.joins(20, 4)
    assert not log.joins(5, 1)
    read(log, BATCH, (None, entries(21, 22, term=4)))
    assert log.entries == entries(21, 22, term=4)


def test_a_snapshot_joins_the_log_where_term_and_index_match() -> None:
    log = new_replay(index=10, term=2, floor=12)
    read(log, BATCH, (None, entries(11, 14, term=3)))
    assert log.entries == entries(12, 14, term=3)
    assert log.joins(12, 3)
    assert not log.joins(12, 2)


def test_a_snapshot_does_not_join_before_or_after_the_log() -> None:
    before = new_replay(index=10, term=2, floor=9)
    assert not before.joins(9, 2)
    after = new_replay(index=10, term=2, floor=11)
    assert not after.joins(11, 2)
    assert new_replay(index=10, term=2, floor=10).joins(10, 2)


def test_the_base_moves_down_with_a_rewrite_before_it() -> None:
    """A segment may begin by rewriting entries of the previous segment."""
    log = new_replay(index=10, term=2, floor=10)
    read(log, BATCH, (None, entries(8, 12, term=3)))
    assert log.joins(10, 3)
    assert not log.joins(10, 2)
    assert log.entries == entries(10, 12, term=3)
    low = new_replay(index=10, term=2, floor=7)
    read(low, BATCH, (None, entries(8, 12, term=3)))
    assert not low.joins(7, 2), "the term at that index is no longer known"


@given(st.integers(0, 2**32), st.integers(0, 12))
def test_a_floor_only_leaves_out_what_is_below_it(seed: int, floor: int) -> None:
    """Replaying with a floor gives the same log as replaying without one and then compacting."""
    rng = random.Random(seed)
    whole = new_replay()
    floored = new_replay(floor=floor)
    hard_state: HardStateTuple = (1, 1, 0)
    for term in range(1, 8):
        first = rng.randint(hard_state[2] + 1, whole.end.index + 1)
        added = entries(first, first + rng.randint(0, 4), term)
        hard_state = (term, 1, rng.randint(hard_state[2], added[-1][1]))
        for log in (whole, floored):
            read(log, BATCH, (hard_state, added))
    assert floored.end == whole.end
    assert floored.entries == [found for found in whole.entries if found[1] >= floor]
    for term in range(10):
        expected = floor <= whole.end.index and (
            term == 0 if floor == 0 else whole.entries[floor - 1][0] == term
        )
        assert floored.joins(floor, term) == expected


def test_committed_entries_over_the_memory_limit_stay_on_disk() -> None:
    log = new_replay(memory_bytes=1000)
    read(log, BATCH, ((1, 1, 0), entries(1, 5)))
    read(log, BATCH, ((1, 1, 4), entries(6, 9)))
    assert log.entries == entries(1, 9)  # the first frame's last entry is not committed
    read(log, BATCH, ((1, 1, 7), entries(10, 13)))
    assert log.entries == entries(6, 13)
    read(log, BATCH, ((2, 2, 8), entries(9, 9, term=2)))
    assert log.entries == entries(6, 8) + entries(9, 9, term=2)
    assert [log.spans.term(index) for index in (1, 7, 8, 9)] == [1, 1, 1, 2]
    assert log.joins(0, 0)


def test_committed_entries_are_dropped_only_until_the_rest_fit_in_memory() -> None:
    log = new_replay(memory_bytes=2_500)
    for index in range(1, 21):
        read(log, BATCH, ((1, 0, index), [(1, index, 0, b"x" * 1_000)]))
        assert len(log.entries) == min(index, 2)


@pytest.mark.parametrize(("index", "term"), [(20.0, 3), (20, 3.0), (20, True)])
def test_an_install_whose_position_is_not_two_integers_is_rejected(index, term) -> None:
    with pytest.raises(TypeError):
        read(new_replay(), INSTALL, ((4, 0, 20), index, term))
