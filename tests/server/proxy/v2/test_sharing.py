"""Each client of a shared watch receives each event once and in order, or is disconnected.

A randomized state machine compares this with a model: a streaming watcher receives exactly the
events from its start index on, and a one-shot watcher receives the first of them.
"""

from collections.abc import Sequence

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule

from etcdpy.server.proxy.v2 import sharing
from etcdpy.server.proxy.v2.sharing import EncodedEvent, SharedWatch


class Client:
    """A watcher that records the events that it receives."""

    def __init__(self, position: int, *, is_stream: bool = True) -> None:
        self.position = self.since = position
        self.is_stream = is_stream
        self.is_paused = False
        self.is_aborted = False
        self.shared_watch: SharedWatch | None = None
        self.received: list[int] = []

    def send_events(self, events: Sequence[EncodedEvent]) -> None:
        assert not self.is_aborted
        self.received += [event.index for event in events]

    def abort(self) -> None:
        assert self.shared_watch is None
        self.is_aborted = True


def body(index: int, size: int = 0) -> bytes:
    return b'{"node":{"modifiedIndex":%d}}%b\n' % (index, b" " * size)


def fed(start: int, *indexes: int) -> SharedWatch:
    watch = SharedWatch(start)
    for index in indexes:
        watch.add(index, body(index))
    return watch


def test_a_duplicate_event_is_delivered_once() -> None:
    watch = fed(10)
    client = Client(11)
    watch.join(client)
    assert [watch.add(index, body(index)) for index in (12, 12, 11, 13)] == [1, 0, 0, 1]
    assert client.received == [12, 13]


def test_a_one_shot_watcher_receives_the_first_event_from_its_position() -> None:
    watch = fed(10, 12, 15, 19)
    for since, wanted in ((11, [12]), (13, [15]), (16, [19]), (20, [])):
        client = Client(since, is_stream=False)
        watch.join(client)
        assert client.received == wanted
        assert (client.shared_watch is None) == bool(wanted)
    assert len(watch) == 1
    watch.add(22, body(22))
    assert len(watch) == 0


def test_the_history_does_not_cover_indexes_before_its_start() -> None:
    watch = fed(10, 12)
    assert not watch.covers(10)
    assert watch.covers(11)


def test_a_history_is_limited_by_count_and_by_bytes() -> None:
    watch = fed(0, *range(1, sharing.EVENTS_MAX + 3))
    assert watch.low == 3
    big = SharedWatch(0)
    for index in (1, 2, 3):
        big.add(index, body(index, sharing.HISTORY_BYTES_MAX // 2 - 100))
    assert big.low == 2
    big.add(4, body(4, sharing.HISTORY_BYTES_MAX))
    assert big.low == 5


def test_a_paused_client_catches_up_or_is_aborted_if_its_events_are_gone() -> None:
    watch = fed(0)
    slow = Client(1)
    late = Client(1)
    for client in (slow, late):
        watch.join(client)
        client.is_paused = True
    watch.add(1, body(1))
    watch.add(2, body(2))
    slow.is_paused = False
    watch.resume(slow)
    assert slow.received == [1, 2]
    for index in range(3, sharing.EVENTS_MAX + 3):
        watch.add(index, body(index))
    late.is_paused = False
    watch.resume(late)
    assert late.is_aborted
    assert late.received == []
    assert len(watch) == 1


def test_an_older_history_continues_in_the_newer_one() -> None:
    older = fed(0, 3, 5)
    newer = fed(9, 11)
    stream = Client(4)
    once = Client(7, is_stream=False)
    older.join(stream)
    older.join(once)
    older.add(8, body(8))
    assert (stream.received, once.received) == ([5, 8], [8])
    waiting = Client(9, is_stream=False)
    older.join(waiting)
    newer.absorb(older)
    assert (newer.low, len(older)) == (1, 0)
    assert (stream.received, waiting.received) == ([5, 8, 11], [11])
    latest = Client(1)
    newer.join(latest)
    assert latest.received == [3, 5, 8, 11]


def test_a_client_that_falls_out_of_an_older_history_is_aborted_and_others_continue() -> None:
    older = fed(0)
    newer = fed(9, 11)
    slow = Client(1)
    other = Client(1)
    slow.is_paused = True
    older.join(slow)
    older.join(other)
    older.add(3, body(3, sharing.HISTORY_BYTES_MAX))
    newer.absorb(older)
    assert (slow.is_aborted, slow.received) == (True, [])
    assert (other.is_aborted, other.received) == (False, [3, 11])


def test_an_overlapping_older_history_adds_only_the_missing_events() -> None:
    older = fed(0, 3, 5, 11)
    newer = fed(4, 5, 11)
    client = Client(4)
    older.join(client)
    newer.absorb(older)
    everything = Client(1)
    newer.join(everything)
    assert everything.received == [3, 5, 11]
    assert client.received == [5, 11]


def test_a_client_that_joins_during_delivery_receives_no_duplicate() -> None:
    watch = fed(0)

    class Rejoining(Client):
        def send_events(self, events: Sequence[EncodedEvent]) -> None:
            super().send_events(events)
            if len(self.received) < 3:
                watch.join(self)

    client = Rejoining(1, is_stream=False)
    watch.join(client)
    for index in (2, 4, 6, 8):
        watch.add(index, body(index))
    assert client.received == [2, 4, 6]


class Sharing(RuleBasedStateMachine):
    """Streams end, gaps are filled, clients come, go and pause, in any order."""

    def __init__(self) -> None:
        super().__init__()
        self.index = 5  # the cluster's index
        self.events: list[int] = []  # all matching events
        self.newest = SharedWatch(self.index)
        self.older: SharedWatch | None = None  # the history that is being backfilled
        self.lost: list[int] = []  # events that occurred while no stream was open
        self.clients: list[Client] = []

    @rule(steps=st.integers(1, 5))
    def add_event(self, steps: int) -> None:
        self.index += steps
        self.events.append(self.index)
        self.newest.add(self.index, body(self.index))

    @rule(back=st.integers(0, 12), is_stream=st.booleans())
    def arrive(self, back: int, is_stream: bool) -> None:
        client = Client(max(1, self.index + 1 - back), is_stream=is_stream)
        for history in (self.newest, self.older):
            if history is not None and history.covers(client.position):
                self.clients.append(client)
                history.join(client)
                return

    @precondition(lambda self: self.older is None)
    @rule(missed=st.lists(st.integers(1, 3), max_size=3), is_behind=st.booleans())
    def reopen(self, missed: list[int], is_behind: bool) -> None:
        """End the stream, add events, and open a new stream on a member that may lag."""
        for steps in missed:
            self.index += steps
            self.events.append(self.index)
        if is_behind:  # a lagging member repeats earlier events
            for index in self.events[-4:]:
                self.newest.add(index, body(index))
            return
        if self.index >= self.newest.next:
            self.older, self.newest = self.newest, SharedWatch(self.index)

    @precondition(lambda self: self.older is not None)
    @rule()
    def fill(self) -> None:
        """Fetch the next past event."""
        assert self.older is not None
        found = next((index for index in self.events if index >= self.older.next), None)
        if found is None:
            return
        if found < self.newest.low:
            self.older.add(found, body(found))
        else:
            self.newest.absorb(self.older)
            self.older = None

    @precondition(lambda self: self.clients)
    @rule(which=st.integers(0, 99))
    def pause(self, which: int) -> None:
        self.clients[which % len(self.clients)].is_paused = True

    @precondition(lambda self: self.clients)
    @rule(which=st.integers(0, 99))
    def resume(self, which: int) -> None:
        client = self.clients[which % len(self.clients)]
        client.is_paused = False
        if client.shared_watch is not None:
            client.shared_watch.resume(client)

    @precondition(lambda self: self.clients)
    @rule(which=st.integers(0, 99))
    def leave(self, which: int) -> None:
        client = self.clients.pop(which % len(self.clients))
        if client.shared_watch is not None:
            client.shared_watch.leave(client)

    @invariant()
    def each_sees_each_event_once_and_in_order(self) -> None:
        for client in self.clients:
            wanted = [index for index in self.events if index >= client.since]
            if not client.is_stream:
                wanted = wanted[:1]
            assert client.received == wanted[: len(client.received)]
            is_due = client.shared_watch is self.newest and not client.is_paused
            if is_due and not client.is_aborted:
                assert client.received == wanted


TestSharing = Sharing.TestCase
TestSharing.settings = settings(max_examples=150, stateful_step_count=40)
