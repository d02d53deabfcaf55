"""Many watches on one stream: the work to resume and to close them, and unreadable history."""

import errno
from collections import Counter, defaultdict
from itertools import count
from random import Random
from typing import Any

import pytest

from etcdpy.base.go.grpc_codes import Code
from etcdpy.mvcc.watch import unsynced
from tests.mvcc.disk import MemoryDisk
from tests.server.v3.backend import SmallBackend
from tests.server.v3.caller import Caller
from tests.server.v3.watch.streams import Watching, put, send_creates

HELD_BYTES_MAX = "etcdpy.server.v3.watch.blocked.HELD_BYTES_MAX"
EVERYTHING = {"key": b"\0", "range_end": b"\0"}


def revisions_by_id(stream: Watching) -> dict[int, list[int]]:
    found = defaultdict(list)
    stream.caller.turn()
    stream.caller.pass_time(1.0)  # starts the watches that were batched
    for id_, revisions in stream.receive_revisions():
        found[id_] += revisions
    return found


@pytest.fixture
def work(monkeypatch: pytest.MonkeyPatch) -> Counter[str]:
    """Count the changes read from the history, and the events collected from them."""
    counted = Counter[str]()
    begin_run = unsynced._Scan.begin_run
    flush = unsynced.UnsyncedWatchers._flush

    def count_read(scan: Any, versions: list[bytes], *others: Any) -> None:
        counted.update(read=len(versions))
        begin_run(scan, versions, *others)

    def count_collected(watchers: Any, group: Any, revision: int = 0) -> None:
        counted.update(collected=len(group.events))
        flush(watchers, group, revision)

    monkeypatch.setattr(unsynced._Scan, "begin_run", count_read)
    monkeypatch.setattr(unsynced.UnsyncedWatchers, "_flush", count_collected)
    return counted


def resume_own_keys(watches: int, events: int) -> None:
    """Resume watches of one key each on one stream, and check that each receives its events."""
    backend = SmallBackend()
    keys = [b"%d" % number for number in range(watches)]
    put(backend, *keys * events, value=b"v" * 500)
    stream = Watching(Caller(backend, count().__next__))
    send_creates(stream, [{"key": key, "start_revision": 2} for key in keys])
    expected = {n: list(range(2 + n, 2 + watches * events, watches)) for n in range(watches)}
    assert revisions_by_id(stream) == expected
    assert backend.kv_machine.metrics.blocked_count == 0


@pytest.mark.interpreted
def test_resuming_500_watches_collects_each_event_once(work: Counter[str]) -> None:
    resume_own_keys(500, 10)
    assert work["collected"] == 500 * 10
    assert work["read"] <= 2 * 500 * 10  # the first watches start before the last ones


@pytest.mark.interpreted
def test_events_beyond_the_limit_are_collected_at_most_twice(
    work: Counter[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(HELD_BYTES_MAX, 100_000)
    resume_own_keys(200, 10)
    assert 200 * 10 < work["collected"] <= 2 * 200 * 10


@pytest.mark.interpreted
def test_watches_of_one_range_share_each_pass_over_the_history(work: Counter[str]) -> None:
    backend = SmallBackend()
    put(backend, *[b"a"] * 3_500)
    stream = Watching(Caller(backend, count().__next__))
    send_creates(stream, [{"key": b"a", "start_revision": 2}] * 40)
    assert revisions_by_id(stream) == {id_: list(range(2, 3_502)) for id_ in range(40)}
    assert work["read"] <= 4 * 3_500


@pytest.mark.interpreted
def test_watches_that_resume_one_by_one_share_a_pass(work: Counter[str]) -> None:
    backend = SmallBackend()
    put(backend, *[b"a"] * 100)
    caller = Caller(backend)
    timers = caller.timers()
    stream = Watching(caller)
    for _ in range(200):
        stream.create(start_revision=2)
        caller.pass_time(0.002)
    stream.drop(199)
    stream.request_progress()  # no response: it would claim events that were not sent
    received = revisions_by_id(stream)
    assert received == {**{id_: list(range(2, 102)) for id_ in range(199)}, 199: []}
    assert work["read"] <= 6 * 100
    assert caller.timers() == timers


@pytest.mark.interpreted
def test_streams_that_resume_one_by_one_share_passes(work: Counter[str]) -> None:
    backend = SmallBackend()
    put(backend, b"a", *[b"b"] * 1_099)
    caller = Caller(backend, lambda: 0.0)  # the machine's speed must not decide what is shared
    timers = caller.timers()
    streams = [Watching(caller) for _ in range(50)]
    for stream in streams:
        stream.create(start_revision=2)
        caller.pass_time(0.002)
    assert [revisions_by_id(stream) for stream in streams] == [{0: [2]}] * 50
    assert work["read"] <= 10 * 1_100
    assert caller.timers() == timers


def test_a_stream_that_closes_while_its_watch_is_delayed_affects_no_other() -> None:
    backend = SmallBackend()
    put(backend, b"a", *[b"b"] * 1_099)
    caller = Caller(backend)
    timers = caller.timers()
    first, second, third = (Watching(caller) for _ in range(3))
    first.create(start_revision=2)
    first.cancel()
    assert caller.timers() == timers
    second.create(start_revision=2)
    third.create(start_revision=2)
    second.cancel()
    assert revisions_by_id(third) == {0: [2]}


def test_a_burst_that_never_ends_delays_no_watch_for_long() -> None:
    backend = SmallBackend()
    put(backend, b"a", *[b"b"] * 100)
    stream = Watching(Caller(backend))
    for _ in range(60):
        stream.create(start_revision=2)
        stream.caller.pass_time(0.01)
    assert (1, [2]) in stream.receive_revisions()


@pytest.mark.slow
@pytest.mark.interpreted
@pytest.mark.parametrize("seed", range(12))
def test_a_slow_client_misses_nothing_whatever_is_kept_or_dropped(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    random = Random(seed)
    monkeypatch.setattr(HELD_BYTES_MAX, random.choice([1, 10_000, 10_000_000]))
    monkeypatch.setattr(unsynced, "PIECE_REVISIONS", 7)
    monkeypatch.setattr(unsynced, "REVISIONS_MAX", 5)
    backend = SmallBackend()
    caller = Caller(backend, count().__next__)
    caller.is_reading = False
    stream = Watching(caller)
    keys = [b"%d" % (number % 3) for number in range(60)]
    send_creates(stream, [{"key": key} for key in keys])
    caller.turn()
    written = defaultdict(list)
    cancelled = set(random.sample(range(60), 10))
    for step in range(80):
        for key in random.choices(keys, k=random.randrange(4)):
            put(backend, key, value=b"v" * random.choice([1, 2_000]))
            written[key].append(backend.kv_machine.store.revision)
        stream.open_window(random.choice([1, 3_000, 50_000]))
        if step in cancelled:
            stream.drop(step)
    stream.open_window(100_000_000)
    received = revisions_by_id(stream)
    for id_, key in enumerate(keys):
        end = len(received[id_]) if id_ in cancelled else None
        assert received[id_] == written[key][:end]
    assert backend.kv_machine.metrics.blocked_count == 0


@pytest.mark.slow
@pytest.mark.parametrize(
    ("streams", "each", "is_lost"), [(1, 4_000, False), (1, 4_000, True), (1_500, 1, True)]
)
def test_watches_are_closed_in_slices(streams: int, each: int, is_lost: bool) -> None:
    backend = SmallBackend()
    caller = Caller(backend, count().__next__)  # each slice takes a whole event loop iteration
    for number in range(streams):
        stream = Watching(caller)
        send_creates(stream, [{"key": b"%d %d" % (number, n)} for n in range(each)])
    caller.turn()
    metrics = backend.kv_machine.metrics
    calls = caller.server._sender.calls
    left = [(metrics.watches_count, len(calls))]
    assert left == [(streams * each, streams)]
    if is_lost:
        caller.server.connection_lost(None)
    else:
        caller.h2.reset_stream(stream.number)
        caller.send_out()
    while True:
        left.append((metrics.watches_count, len(calls)))
        assert all(before - after <= 500 for before, after in zip(*left[-2:], strict=True))
        if not caller.loop.turn():
            break
    assert left[-1] == (0, 0)
    assert backend.kv_machine.hub._synced.is_idle


@pytest.mark.parametrize("data", [b"\0\x7f\0\0\0", b"\0\0\0\0\x09cut"], ids=["too large", "cut"])
def test_a_stream_that_ends_on_bad_framing_leaves_no_watch(data: bytes) -> None:
    backend = SmallBackend()
    caller = Caller(backend)
    stream = Watching(caller)
    stream.create()
    caller.h2.send_data(stream.number, data, end_stream=True)
    assert stream.status[0] != Code.OK
    assert backend.kv_machine.metrics.watches_count == 0


def test_a_read_error_ends_only_the_streams_that_need_the_history(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    backend = SmallBackend()
    put(backend, *[b"a"] * 100, value=b"v" * 100)
    MemoryDisk(Random(1)).flush(backend.kv_machine.store.engine)
    caller = Caller(backend)
    live = Watching(caller)
    failing = Watching(caller)
    live.create()
    live.receive()

    def fail(*_: object) -> bytes:
        raise OSError(errno.EIO, "Input/output error")

    with monkeypatch.context() as patches:
        patches.setattr(MemoryDisk, "read", fail)
        failing.create(start_revision=2)
    cause = "input/output error"
    assert failing.status == (Code.UNAVAILABLE, f"etcdserver: failed to read the history: {cause}")
    assert failing.receive_revisions() == [(0, [])]
    assert cause in caplog.text.lower()
    assert backend.kv_machine.store.readers_count == 0  # or compaction would free nothing any more
    put(backend, b"a")
    assert live.receive_revisions() == [(0, [102])]
    again = Watching(caller)
    again.create(start_revision=2)
    assert revisions_by_id(again) == {0: list(range(2, 103))}
    assert backend.kv_machine.metrics.watches_count == 2
