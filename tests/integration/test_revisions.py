"""What v3's clients may not be told is found, each kind of it, and what they may be is no fault."""

from collections.abc import Sequence

import pytest

from tests.integration.revisions import (
    Ask,
    Call,
    Event,
    History,
    Sight,
    Version,
    Watched,
    find_faults,
)

KEY, OTHER = b"k/0/0", b"k/0/1"


class Told(History):
    """A history of a store that does everything right, as long as it is told to."""

    def __init__(self) -> None:
        super().__init__()
        self.now: dict[bytes, Version] = {}

    def put(self, value: bytes, key: bytes = KEY) -> Call:
        call = self.call(Ask.PUT, key, value)
        self.finish_put(call)
        return call

    def finish_put(self, call: Call, *, is_told: bool = True) -> None:
        assert call.value is not None
        revision, before = self.revision + 1, self.now.get(call.key)
        created, changes = (before.created, before.changes) if before else (revision, 0)
        left = Version(call.value, revision, created, changes + 1)
        self.now[call.key], self.revision = left, revision
        if is_told:
            sights = (Sight(call.key, revision - 1, before), Sight(call.key, revision, left))
            self.answer(call, revision, sights, has_changed=True)

    def delete(self, *, is_told: bool = True) -> None:
        call, before, revision = self.call(Ask.DELETE, KEY), self.now.pop(KEY), self.revision + 1
        self.revision = revision
        if is_told:
            sights = (Sight(KEY, revision - 1, before), Sight(KEY, revision, None))
            self.answer(call, revision, sights, has_changed=True)

    def get(self, key: bytes = KEY) -> Call:
        call = self.call(Ask.GET, key)
        self.answer(call, self.revision, [Sight(key, self.revision, self.now.get(key))])
        return call


@pytest.fixture
def told() -> Told:
    """Changes of two keys, all answered."""
    told = Told()
    told.put(b"a")
    told.put(b"b", OTHER)
    told.put(b"c")
    told.delete()
    told.put(b"d")
    told.get()
    return told


def only_fault(history: History) -> str:
    (fault,) = find_faults(history)
    return fault


def test_what_is_right_is_no_fault(told: Told) -> None:
    assert find_faults(told) == []


@pytest.mark.parametrize("is_done", [True, False])
def test_what_nobody_was_told_may_be_done_or_not(told: Told, is_done: bool) -> None:
    call = told.call(Ask.PUT, KEY, b"e")
    if is_done:
        told.finish_put(call, is_told=False)
    told.get()
    told.get(OTHER)
    assert find_faults(told) == []


def test_a_deletion_nobody_was_told_of_explains_one_loss_and_not_two(told: Told) -> None:
    told.delete(is_told=False)
    told.get()
    assert find_faults(told) == []
    told.put(b"e")
    del told.now[KEY]
    told.get()
    assert "the last change before has left Version(value=b'e'" in only_fault(told)


def test_a_lost_write_is_found(told: Told) -> None:
    del told.now[KEY]
    told.get()
    assert "found=None), the last change before has left Version(value=b'd'" in only_fault(told)


def test_a_lost_write_is_found_whose_revision_was_given_again(told: Told) -> None:
    told.put(b"e")
    told.revision -= 1
    told.put(b"f", OTHER)
    assert any("has the revision of" in fault for fault in find_faults(told))


def test_a_stale_answer_is_found(told: Told) -> None:
    revision, version = told.revision, told.now[KEY]
    told.put(b"e")
    told.answer(told.call(Ask.GET, KEY), revision, [Sight(KEY, revision, version)])
    assert f"is of revision {revision}, {revision + 1} was known before it" in only_fault(told)


def test_a_member_may_be_behind_and_not_go_back(told: Told) -> None:
    def look(revision: int, version: Version | None) -> None:
        call = told.call(Ask.LOCAL, KEY, member="m1")
        told.answer(call, revision, [Sight(KEY, revision, version)])

    old, revision = told.now[KEY], told.revision
    told.put(b"e")
    look(revision, old)
    look(revision + 1, told.now[KEY])
    assert find_faults(told) == []
    look(revision, old)
    assert "was known before it" in only_fault(told)


def test_a_write_done_twice_is_found(told: Told) -> None:
    call = told.put(b"e")
    told.put(b"f")
    told.finish_put(call, is_told=False)
    told.get()
    assert any("was set at" in fault for fault in find_faults(told))


def test_a_revision_that_nobody_made_is_found(told: Told) -> None:
    told.revision += 1
    told.get()
    assert only_fault(told).startswith("nobody made 1 of 7 revisions, 0 writes are unknown")


CHANGED: Sequence[Version] = [
    Version(b"d", 6, 6, 2),
    Version(b"d", 6, 5, 1),
    Version(b"x", 6, 6, 1),
]


@pytest.mark.parametrize("version", CHANGED)
def test_a_version_that_changes_is_found(told: Told, version: Version) -> None:
    assert told.now[KEY] == Version(b"d", 6, 6, 1)
    told.now[KEY] = version
    told.get()
    assert any("others Version(value=b'd'" in fault for fault in find_faults(told))


# Watches, pairs and leases


def hear_all(told: Told, since: int = 2) -> Watched:
    """Have a watch that has heard of everything since a revision."""
    changes = [
        Event(sight.key, sight.revision, sight.found, None, 0.0)
        for call in told.calls
        for sight in call.sights
        if call.has_changed and sight.revision == call.revision >= since
    ]
    watch = Watched("w", since, told.revision + 1, changes)
    told.watches.append(watch)
    return watch


def test_a_watch_that_hears_all_is_no_fault(told: Told) -> None:
    hear_all(told)
    hear_all(told, since=4)
    assert find_faults(told) == []


def test_a_gap_in_a_watch_is_found_unless_it_was_compacted(told: Told) -> None:
    watch = hear_all(told)
    del watch.events[1:3]
    assert only_fault(told) == "w missed 2: [(3, b'k/0/1'), (4, b'k/0/0')]; 3 heard"
    watch.gaps.append((3, 5))
    assert only_fault(told) == "w: (3, 5) were not compacted"
    told.answer(told.call(Ask.COMPACT, b"", at=5), told.revision, [])
    assert find_faults(told) == []


def test_an_event_that_is_told_twice_is_found(told: Told) -> None:
    watch = hear_all(told)
    watch.events.append(watch.events[-1])
    assert only_fault(told) == "w missed 0: []; 6 heard"


def test_an_event_with_another_value_before_it_is_found(told: Told) -> None:
    watch = hear_all(told)
    first = watch.events[0].left
    watch.events[2] = watch.events[2]._replace(before=first)
    assert find_faults(told) == []
    watch.events[4] = watch.events[4]._replace(before=first)
    assert "the last change before has left None" in only_fault(told)


def test_a_watch_tells_what_became_of_a_removal_without_an_answer(told: Told) -> None:
    told.delete(is_told=False)
    watch = hear_all(told)
    watch.events.append(Event(KEY, told.revision, None, None, 0.0))
    told.get()
    assert find_faults(told) == []


@pytest.mark.parametrize(("heard_s", "is_early"), [(9.5, True), (10.5, False)])
def test_a_lease_that_ends_early_is_found(told: Told, heard_s: float, is_early: bool) -> None:
    told.put(b"e")
    told.hold(KEY, 10.0)
    told.delete(is_told=False)
    hear_all(told, since=7).events.append(Event(KEY, told.revision, None, None, heard_s))
    told.get()
    assert find_faults(told) == ["w: the lease of b'k/0/0' has ended 0.500 s early"] * is_early


def test_half_a_pair_is_found(told: Told) -> None:
    call = told.call(Ask.PAIR, KEY, b"p&0", other=OTHER)
    told.finish_put(call, is_told=False)
    told.get()
    assert find_faults(told) == []
    told.get(OTHER)
    assert "has changed one key at 7, and not b'k/0/1'" in only_fault(told)
