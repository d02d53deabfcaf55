"""Conditional writes, TTLs, the revision of a read, sorting and revision filters."""

import itertools
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from operator import attrgetter
from threading import Event

import pytest

import etcdpy
from etcdpy import Get, Put
from etcdpy.base.go.grpc_codes import Code
from etcdpy.client.aio import AsyncCaller
from etcdpy.client.blocking import Caller
from etcdpy.client.core import paging
from tests.client.argument_errors import check_errors
from tests.client.core.servers import Scripted
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until


def increment(value):
    return str(int(value or 0) + 1)


@pytest.fixture
def other(server):
    with etcdpy.Client(server.client_url, timeout=DEADLINE_S) as client:
        yield client


@pytest.fixture
def lose_response(monkeypatch):
    """A function that makes the next transaction fail as if its connection had been lost."""
    plans = []
    run = Caller.run
    run_async = AsyncCaller.run

    def fail(meanwhile):
        meanwhile()
        raise etcdpy.UnavailableError("lost", code="UNAVAILABLE", may_have_applied=True)

    def lossy(self, call, timeout=None):
        if not (plans and call.path.endswith("/Txn")):
            return run(self, call, timeout)
        is_applied, meanwhile = plans.pop()
        if is_applied:
            run(self, call, timeout)
        return fail(meanwhile)

    async def lossy_async(self, call, *limit):
        if not (plans and call.path.endswith("/Txn")):
            return await run_async(self, call, *limit)
        is_applied, meanwhile = plans.pop()
        if is_applied:
            await run_async(self, call, *limit)
        return fail(meanwhile)

    monkeypatch.setattr(Caller, "run", lossy)
    monkeypatch.setattr(AsyncCaller, "run", lossy_async)
    return lambda *, is_applied, meanwhile=lambda: None: plans.append((is_applied, meanwhile))


def test_put_if_absent_writes_only_a_missing_key(client, prefix):
    with client.lease(60) as lease:
        assert client.put_if_absent(prefix, "1", lease=lease) is True
        assert client.put_if_absent(prefix, "2", lease=lease) is False
        assert (client.get(prefix).value, client.get(prefix).lease) == (b"1", lease.id)
    assert client.put_if_absent(prefix, "3") is True


def test_a_ttl_grants_a_lease_only_for_a_key_that_is_written(client, prefix):
    before = set(client.list_leases())
    client.put(prefix + "a", "0")
    assert client.put(prefix + "a", "1", ttl=599.5, prev_kv=True).prev_kv.value == b"0"
    assert client.put_if_absent(prefix + "b", "1", ttl=600)
    assert not client.put_if_absent(prefix + "b", "2", ttl=600)
    for write in (client.put, client.put_if_absent):
        with pytest.raises(etcdpy.RequestError, match="too large"):
            write(prefix + "c", bytes(1600_000), ttl=600)
    leases = {kv.lease for kv in client.get_prefix(prefix)}
    assert set(client.list_leases()) - before == leases
    assert [client.attach_lease(one, keep_alive=False).ttl for one in leases] == [600, 600]


@pytest.mark.soak
def test_a_key_with_a_ttl_expires_while_its_client_is_open(client, prefix):
    written = client.put(prefix, "1", ttl=1)
    with client.watch(prefix, start_revision=written.revision + 1) as watch:
        assert watch.poll(DEADLINE_S).type == etcdpy.EventType.DELETE


def test_concurrent_updates_are_each_applied_once(client, prefix):
    with ThreadPoolExecutor(4) as threads:
        written = list(threads.map(lambda _: client.update(prefix, increment), range(20)))
    assert sorted(int(kv.value) for kv in written) == list(range(1, 21))
    assert client.get(prefix) == max(written, key=attrgetter("version"))


def test_update_starts_again_after_each_conflict_and_keeps_the_lease(client, other, prefix):
    lease = other.lease(60)
    seen = []
    conflicts = [
        lambda: other.put(prefix, "1"),
        lambda: other.delete(prefix),
        lambda: other.put(prefix, "", lease=lease),
    ]

    def change(value):
        seen.append(value)
        if conflicts:
            conflicts.pop(0)()
        return "new"

    written = client.update(prefix, change)
    assert seen == [None, b"1", None, b""]
    assert (written.value, written.lease) == (b"new", lease.id)


def test_update_pauses_longer_as_conflicts_continue(client, other, prefix, monkeypatch):
    limits_s = []
    monkeypatch.setattr("random.uniform", lambda _, high: limits_s.append(high) or 0.0)

    def conflict(_):
        if len(limits_s) < 3 and other.put(prefix, "theirs").revision < first + 10:
            return "lost"
        return "ours"

    first = other.put(prefix, "").revision
    assert client.update(prefix, conflict).value == b"ours"
    assert limits_s == [0.02, 0.04, 0.08]


def test_an_update_that_fails_writes_nothing(client, other, prefix, monkeypatch):
    conflicts = []

    def conflict(_):
        conflicts.append(other.put(prefix, "theirs"))
        if len(conflicts) == 3:
            # A real timeout could expire during a request, whose outcome would then be unknown.
            monkeypatch.setattr("etcdpy.client.writes.monotonic", lambda: float("inf"))
        return "ours"

    with pytest.raises(etcdpy.DeadlineExceededError, match="Nothing was written"):
        client.update(prefix, conflict, timeout=DEADLINE_S)
    assert len(conflicts) == 3
    monkeypatch.undo()
    with pytest.raises(ZeroDivisionError):
        client.update(prefix + "a", lambda _: 1 / 0)
    assert b"ours" not in [kv.value for kv in client.get_prefix(prefix)]
    assert client.get(prefix + "a") is None


@pytest.mark.parametrize(
    ("old", "is_applied", "others", "is_known", "final"),
    [
        ("1", False, [], True, b"2"),
        ("1", False, ["7"], True, b"8"),
        ("1", False, ["2"], False, b"2"),  # looks the same as the next case
        ("1", True, [], False, b"2"),
        ("1", True, ["7"], False, b"7"),
        ("1", True, [None, "6", "7"], False, b"7"),
        (None, True, [None], False, None),
    ],
)
def test_an_update_is_not_applied_twice_after_a_lost_response(
    client, other, prefix, lose_response, *, old, is_applied, others, is_known, final
):
    def write(values):
        for value in values:
            other.put(prefix, value) if value else other.delete(prefix)

    write([old])
    lose_response(is_applied=is_applied, meanwhile=lambda: write(others))
    if is_known:
        assert client.update(prefix, increment).value == final
    else:
        with pytest.raises(etcdpy.UnavailableError) as error:
            client.update(prefix, increment)
        assert error.value.may_have_applied
    assert getattr(client.get(prefix), "value", None) == final


def test_put_if_absent_keeps_its_lease_after_a_lost_response(client, prefix, lose_response):
    lose_response(is_applied=True)
    with pytest.raises(etcdpy.UnavailableError):
        client.put_if_absent(prefix, "1", ttl=600)
    assert client.get(prefix).value == b"1"


def test_a_read_has_a_revision_even_if_the_key_is_missing(client, prefix):
    first = client.put(prefix + "a", "1").revision
    missing = client.get_result(prefix + "b")
    assert (bool(missing), missing.kv, missing.revision) == (False, None, first)
    last = client.put(prefix + "a", "2").revision
    found = client.get_result(prefix + "a")
    past = client.get_result(prefix + "a", revision=first)
    assert (found.kv.value, found.revision) == (b"2", last)
    assert (past.kv.value, past.revision) == (b"1", first)
    result = client.txn(success=[Get(prefix), Put(prefix, ""), etcdpy.Txn(success=[Get(prefix)])])
    before, _, nested = result.responses
    assert (before.revision, nested.responses[0].revision) == (last, last + 1)


@pytest.fixture
def pairs(other, prefix, monkeypatch):
    """Seven pairs on three pages, whose fields all have different orders."""
    monkeypatch.setattr(paging, "_FIRST_PAGE_KEYS", 3)
    monkeypatch.setattr(paging, "_PAGE_KEYS_MAX", 2)
    for number in (3, 0, 6, 2, 5, 1, 4, 6, 0, 2, 0):
        other.put(f"{prefix}{number}", str(number * 3 % 7))
    return list(other.get_prefix(prefix))


def test_sorting_applies_to_the_whole_range(client, prefix, pairs):
    fields = ("key", "value", "version", "create_revision", "mod_revision")
    for field, reverse, limit in itertools.product(fields, (False, True), (None, 2, 5)):
        expected = sorted(pairs, key=attrgetter(field), reverse=reverse)[:limit]
        found = client.get_prefix(prefix, sort_by=field, reverse=reverse, limit=limit)
        assert list(found) == expected, (field, reverse, limit)
    by_value = [replace(kv, value=b"") for kv in sorted(pairs, key=attrgetter("value"))]
    for limit in (None, 2):
        found = client.get_range(prefix, prefix + "9", sort_by="value", keys_only=True, limit=limit)
        assert list(found) == by_value[:limit]


def test_revision_filters_apply_to_all_pages_and_before_the_limit(client, prefix, pairs):
    for field in ("create_revision", "mod_revision"):
        ordered = sorted(pairs, key=attrgetter(field))
        low, high = getattr(ordered[1], field), getattr(ordered[-2], field)
        limits = {f"min_{field}": low, f"max_{field}": high}
        inside = [kv for kv in pairs if kv in ordered[1:-1]]
        assert list(client.get_prefix(prefix, **limits)) == inside
        assert list(client.get_prefix(prefix, reverse=True, limit=4, **limits)) == inside[:0:-1]
        assert (
            list(client.get_range(prefix, prefix + "9", sort_by=field, **limits)) == ordered[1:-1]
        )


def test_a_sorted_page_that_is_too_large_is_read_in_smaller_ones(connect):
    too_large = (Code.RESOURCE_EXHAUSTED, "grpc: trying to send message larger than max (9 vs. 1)")
    with Scripted(too_large, too_large) as server, connect(server.address) as client:
        assert list(client.get_prefix("a", sort_by="value", limit=1)) == []


def test_wrong_arguments_say_what_to_do(client, prefix):
    async def coroutine(_):
        return "1"

    check_errors(
        [
            (lambda: client.put(prefix, "", lease=1, ttl=5), ValueError, "either lease= or ttl="),
            (lambda: client.put_if_absent(prefix, "", ttl=0), ValueError, "ttl must be above 0"),
            (lambda: client.update(prefix, "1"), TypeError, "function must be callable"),
            (lambda: client.update(prefix, lambda _: None), TypeError, "result of function must"),
            (lambda: client.update(prefix, coroutine), TypeError, "must be a plain function"),
            (lambda: client.get_prefix("a", sort_by="age"), ValueError, "one of key, value,"),
            (lambda: client.get_prefix("a", max_mod_revision=0), ValueError, "at least 1"),
        ]
    )
    assert client.get(prefix) is None


@pytest.mark.soak
def test_a_counter_has_each_acknowledged_update_once_across_crashes(kind, connect, tmp_path):
    written = []
    unknown = []
    is_done = Event()

    def count(client):
        while not is_done.is_set():
            try:
                written.append(int(client.update("counter", increment).value))
            except (etcdpy.UnavailableError, etcdpy.DeadlineExceededError) as error:
                unknown.append(error.may_have_applied)

    def wait_for_progress():
        goal = len(written) + 10
        wait_until(lambda: len(written) >= goal, 2 * DEADLINE_S, "more updates")

    with Cluster(kind, tmp_path, 3).start() as cluster, ThreadPoolExecutor(3) as threads:
        client = connect([member.client_url for member in cluster.running], timeout=3)
        counters = [threads.submit(count, client) for _ in range(3)]
        try:
            for member in cluster.running:  # one of them is the client's endpoint
                wait_for_progress()
                member.kill()
                wait_for_progress()
                member.start()
        finally:
            is_done.set()
        for counter in counters:
            counter.result()
        total = int(client.get("counter", timeout=DEADLINE_S).value)
    assert len(set(written)) == len(written) <= total <= len(written) + sum(unknown)
