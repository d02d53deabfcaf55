"""The usage of the last day and the record of large deletions, in virtual time."""

import tracemalloc

import pytest

from etcdpy.http.usage.clients import NAME_BYTES_MAX, Client
from etcdpy.http.usage.deletions import DELETIONS_MAX, KEPT_MS, NO_DELETER, Deleter, DeletionLog
from etcdpy.http.usage.past import STEP_ROWS_MAX, Past, StepSum, choose_step_s
from etcdpy.http.usage.prefixes import PREFIX_BYTES_MAX, Prefix
from etcdpy.http.usage.summary import Interval
from etcdpy.http.usage.table import ROWS_MAX, Table
from etcdpy.pb.interval import KeyInterval

START_MS = 1_800_000_000_000
MINUTE_MS = 60_000
#: The limit that docs/guides/top.md states.
MEMORY_BYTES_MAX = 12_000_000
ANN = Deleter(Client("user", b"ann", "v3"), "10.0.0.1")


def interval_of(names, weight=1):
    interval = Interval()
    interval.duration_s = 10.0
    for name in names:
        client = Client("user", name, "v3")
        interval.requests += weight
        row = interval.clients.get_row(client)
        row.requests = row.writes = row.bytes_in = row.bytes_out = row.time_ns = weight
        prefix = Prefix("v3", name[:PREFIX_BYTES_MAX])
        interval.add_to_prefix(prefix, client, weight, True, 1, 1, 1)
    return interval


def summed(past, since_ms, until_ms, step_s):
    total = StepSum()
    for step in past.select(since_ms, until_ms, step_s):
        total.add(step)
    return total.snapshot()


def requests_of(snapshot):
    return {row.client.name: row.counts.requests for row in snapshot.clients}


def test_each_resolution_counts_every_request_once_and_finds_a_burst():
    past = Past(Table(), Table())
    for number in range(75):  # ends within a step of each resolution
        names = [b"steady", b"burst"] if number == 20 else [b"steady"]
        past.add(interval_of(names), START_MS + number * 10_000)
    for step_s in (10, 60, 600):
        found = summed(past, START_MS, START_MS + KEPT_MS, step_s)
        assert requests_of(found) == {b"steady": 75, b"burst": 1}
        assert (found.window_s, found.totals.requests) == (750, 76)
        assert [row.prefix.path for row in found.clients] == [b"steady", b"burst"]
        assert [row.counts.requests for row in found.prefixes] == [75, 1]
    burst_ms = START_MS + 200_000
    assert requests_of(summed(past, burst_ms + 1, burst_ms + 2, 10)) == {b"steady": 1, b"burst": 1}
    assert requests_of(summed(past, burst_ms + 1, burst_ms + 2, 60)) == {b"steady": 6, b"burst": 1}
    assert requests_of(summed(past, START_MS, burst_ms, 10)) == {b"steady": 20}


@pytest.mark.parametrize(("age_minutes", "step_s"), [(15, 10), (120, 60), (1440, 600)])
def test_the_chosen_steps_cover_the_requested_period(age_minutes, step_s):
    past = Past(Table(), Table())
    age_ms = age_minutes * MINUTE_MS
    assert choose_step_s(age_ms) == step_s
    for time_ms in range(START_MS, START_MS + age_ms + 1, step_s * 1000):
        past.add(interval_of([b"first"] if time_ms == START_MS else []), time_ms)
    assert requests_of(summed(past, START_MS, START_MS + 1, step_s)) == {b"first": 1}


def test_a_clock_that_is_set_back_loses_and_doubles_nothing():
    past = Past(Table(), Table())
    for minutes in (30, 31, 0, 1, 30, 32):
        past.add(interval_of([b"ann"]), START_MS + minutes * MINUTE_MS)
    assert requests_of(summed(past, START_MS, START_MS + KEPT_MS, 60)) == {b"ann": 6}


@pytest.mark.soak
def test_the_longest_names_stay_within_the_stated_memory():
    def names(time_ms, count):
        return [(b"%d %d" % (time_ms, n)).ljust(NAME_BYTES_MAX, b"\xff") for n in range(count)]

    end_ms = START_MS + 2 * KEPT_MS - 10_000
    times_ms = [*range(end_ms - 160 * 600_000, end_ms, 600_000)]
    times_ms += [*range(end_ms - 130 * 60_000, end_ms, 60_000)]
    times_ms += [*range(end_ms - 100 * 10_000, end_ms + 1, 10_000)]
    tracemalloc.start()
    try:
        past = Past(Table(), Table())
        log = DeletionLog()
        for time_ms in sorted(set(times_ms)):
            count = ROWS_MAX if time_ms > end_ms - 80_000 else STEP_ROWS_MAX
            interval = interval_of(names(time_ms, count), 2**40)
            interval.latencies = dict.fromkeys(range(109), 2**40)
            past.add(interval, time_ms)
        for name in names(0, DELETIONS_MAX):
            deleter = Deleter(Client("user", name, "v3"), name[:45].decode("latin-1"))
            log.add(deleter, "v3", "Txn", (name * 9, name[::-1] * 9), keys_count=999, revision=999)
        size_bytes = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert MEMORY_BYTES_MAX / 2 < size_bytes < MEMORY_BYTES_MAX


def test_neither_small_deletions_nor_expiries_displace_a_large_one_for_a_day():
    now_ms = START_MS
    log = DeletionLog(lambda: now_ms)
    log.add(ANN, "v3", "DeleteRange", (b"a", b"b"), keys_count=50, revision=1)
    for revision in range(2, 3 * DELETIONS_MAX):
        deleter, count = (ANN, 2) if revision % 2 else (NO_DELETER, 500)
        log.add(deleter, "v3", "Txn", (b"a", b"b"), keys_count=count, revision=revision)
    revisions = {each.revision for each in log.select(0, START_MS + 1)}
    assert len(revisions) <= DELETIONS_MAX
    assert revisions >= {1, *range(3 * DELETIONS_MAX - 250, 3 * DELETIONS_MAX)}
    assert log.select(0, START_MS) == []
    now_ms += KEPT_MS + 1
    assert log.select(0, now_ms) == []


def test_a_truncated_range_contains_the_whole_range():
    log = DeletionLog()
    stem = b"k" * 1000
    log.add(ANN, "v3", "DeleteRange", (stem + b"a", stem + b"z"), keys_count=2, revision=2)
    (found,) = log.select(0, 2**62)
    assert found.is_truncated
    assert stem + b"y" in KeyInterval(found.key, found.range_end)
