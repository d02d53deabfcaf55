"""The checker of v3 histories detects each kind of violation, and accepts correct histories."""

from collections.abc import Sequence

import pytest

from tests.integration.revisions import (
    Call,
    Event,
    History,
    Observation,
    RequestKind,
    Version,
    WatchLog,
    find_faults,
)

KEY, OTHER = b"k/0/0", b"k/0/1"


class HistoryBuilder(History):
    """Builds the history of a store that behaves correctly unless a test overrides a result."""

    def __init__(self) -> None:
        super().__init__()
        self.now: dict[bytes, Version] = {}

    def put(self, value: bytes, key: bytes = KEY) -> Call:
        call = self.call(RequestKind.PUT, key, value)
        self.finish_put(call)
        return call

    def finish_put(self, call: Call, *, is_acknowledged: bool = True) -> None:
        assert call.value is not None
        revision, before = self.revision + 1, self.now.get(call.key)
        created, changes = (before.created, before.changes) if before else (revision, 0)
        left = Version(call.value, revision, created, changes + 1)
        self.now[call.key], self.revision = left, revision
        if is_acknowledged:
            observations = (
                Observation(call.key, revision - 1, before),
                Observation(call.key, revision, left),
            )
            self.record_response(call, revision, observations, has_changed=True)

    def delete(self, *, is_acknowledged: bool = True) -> None:
        call, before, revision = (
            self.call(RequestKind.DELETE, KEY),
            self.now.pop(KEY),
            self.revision + 1,
        )
        self.revision = revision
        if is_acknowledged:
            observations = (
                Observation(KEY, revision - 1, before),
                Observation(KEY, revision, None),
            )
            self.record_response(call, revision, observations, has_changed=True)

    def get(self, key: bytes = KEY) -> Call:
        call = self.call(RequestKind.GET, key)
        self.record_response(
            call, self.revision, [Observation(key, self.revision, self.now.get(key))]
        )
        return call


@pytest.fixture
def builder() -> HistoryBuilder:
    """A history with acknowledged changes to two keys."""
    builder = HistoryBuilder()
    builder.put(b"a")
    builder.put(b"b", OTHER)
    builder.put(b"c")
    builder.delete()
    builder.put(b"d")
    builder.get()
    return builder


def only_fault(history: History) -> str:
    (fault,) = find_faults(history)
    return fault


def test_a_correct_history_passes(builder: HistoryBuilder) -> None:
    assert find_faults(builder) == []


@pytest.mark.parametrize("is_done", [True, False])
def test_an_unacknowledged_write_may_be_applied_or_not(
    builder: HistoryBuilder, is_done: bool
) -> None:
    call = builder.call(RequestKind.PUT, KEY, b"e")
    if is_done:
        builder.finish_put(call, is_acknowledged=False)
    builder.get()
    builder.get(OTHER)
    assert find_faults(builder) == []


def test_an_unacknowledged_deletion_explains_only_one_missing_value(
    builder: HistoryBuilder,
) -> None:
    builder.delete(is_acknowledged=False)
    builder.get()
    assert find_faults(builder) == []
    builder.put(b"e")
    del builder.now[KEY]
    builder.get()
    assert "the last change before has left Version(value=b'e'" in only_fault(builder)


def test_a_lost_write_is_found(builder: HistoryBuilder) -> None:
    del builder.now[KEY]
    builder.get()
    assert "found=None), the last change before has left Version(value=b'd'" in only_fault(builder)


def test_a_lost_write_whose_revision_was_reused_is_found(builder: HistoryBuilder) -> None:
    builder.put(b"e")
    builder.revision -= 1
    builder.put(b"f", OTHER)
    assert any("has the revision of" in fault for fault in find_faults(builder))


def test_a_stale_response_is_found(builder: HistoryBuilder) -> None:
    revision, version = builder.revision, builder.now[KEY]
    builder.put(b"e")
    builder.record_response(
        builder.call(RequestKind.GET, KEY), revision, [Observation(KEY, revision, version)]
    )
    assert f"is of revision {revision}, {revision + 1} was known before it" in only_fault(builder)


def test_a_member_may_lag_but_not_go_backwards(builder: HistoryBuilder) -> None:
    def read_locally(revision: int, version: Version | None) -> None:
        call = builder.call(RequestKind.LOCAL, KEY, member="m1")
        builder.record_response(call, revision, [Observation(KEY, revision, version)])

    old, revision = builder.now[KEY], builder.revision
    builder.put(b"e")
    read_locally(revision, old)
    read_locally(revision + 1, builder.now[KEY])
    assert find_faults(builder) == []
    read_locally(revision, old)
    assert "was known before it" in only_fault(builder)


def test_a_write_applied_twice_is_found(builder: HistoryBuilder) -> None:
    call = builder.put(b"e")
    builder.put(b"f")
    builder.finish_put(call, is_acknowledged=False)
    builder.get()
    assert any("was set at" in fault for fault in find_faults(builder))


def test_a_revision_without_a_request_is_found(builder: HistoryBuilder) -> None:
    builder.revision += 1
    builder.get()
    assert only_fault(builder).startswith("nobody made 1 of 7 revisions, 0 writes are unknown")


CHANGED: Sequence[Version] = [
    Version(b"d", 6, 6, 2),
    Version(b"d", 6, 5, 1),
    Version(b"x", 6, 6, 1),
]


@pytest.mark.parametrize("version", CHANGED)
def test_a_version_that_changes_is_found(builder: HistoryBuilder, version: Version) -> None:
    assert builder.now[KEY] == Version(b"d", 6, 6, 1)
    builder.now[KEY] = version
    builder.get()
    assert any("others Version(value=b'd'" in fault for fault in find_faults(builder))


# Watches, pairs and leases


def add_complete_watch(builder: HistoryBuilder, since: int = 2) -> WatchLog:
    """Add a watch that has received every event since a revision."""
    changes = [
        Event(observation.key, observation.revision, observation.found, None, 0.0)
        for call in builder.calls
        for observation in call.observations
        if call.has_changed and observation.revision == call.revision >= since
    ]
    watch = WatchLog("w", since, builder.revision + 1, changes)
    builder.watches.append(watch)
    return watch


def test_a_complete_watch_passes(builder: HistoryBuilder) -> None:
    add_complete_watch(builder)
    add_complete_watch(builder, since=4)
    assert find_faults(builder) == []


def test_a_gap_in_a_watch_is_found_unless_it_was_compacted(builder: HistoryBuilder) -> None:
    watch = add_complete_watch(builder)
    del watch.events[1:3]
    assert only_fault(builder) == "w missed 2: [(3, b'k/0/1'), (4, b'k/0/0')]; 3 heard"
    watch.gaps.append((3, 5))
    assert only_fault(builder) == "w: (3, 5) were not compacted"
    builder.record_response(builder.call(RequestKind.COMPACT, b"", at=5), builder.revision, [])
    assert find_faults(builder) == []


def test_a_duplicate_event_is_found(builder: HistoryBuilder) -> None:
    watch = add_complete_watch(builder)
    watch.events.append(watch.events[-1])
    assert only_fault(builder) == "w missed 0: []; 6 heard"


def test_an_event_with_a_wrong_previous_value_is_found(builder: HistoryBuilder) -> None:
    watch = add_complete_watch(builder)
    first = watch.events[0].left
    watch.events[2] = watch.events[2]._replace(before=first)
    assert find_faults(builder) == []
    watch.events[4] = watch.events[4]._replace(before=first)
    assert "the last change before has left None" in only_fault(builder)


def test_a_watch_reveals_the_outcome_of_an_unacknowledged_deletion(builder: HistoryBuilder) -> None:
    builder.delete(is_acknowledged=False)
    watch = add_complete_watch(builder)
    watch.events.append(Event(KEY, builder.revision, None, None, 0.0))
    builder.get()
    assert find_faults(builder) == []


@pytest.mark.parametrize(("received_s", "is_early"), [(9.5, True), (10.5, False)])
def test_a_lease_that_expires_early_is_found(
    builder: HistoryBuilder, received_s: float, is_early: bool
) -> None:
    builder.put(b"e")
    builder.hold(KEY, 10.0)
    builder.delete(is_acknowledged=False)
    add_complete_watch(builder, since=7).events.append(
        Event(KEY, builder.revision, None, None, received_s)
    )
    builder.get()
    assert find_faults(builder) == ["w: the lease of b'k/0/0' has ended 0.500 s early"] * is_early


def test_a_partly_written_pair_is_found(builder: HistoryBuilder) -> None:
    call = builder.call(RequestKind.PAIR, KEY, b"p&0", other=OTHER)
    builder.finish_put(call, is_acknowledged=False)
    builder.get()
    assert find_faults(builder) == []
    builder.get(OTHER)
    assert "has changed one key at 7, and not b'k/0/1'" in only_fault(builder)
