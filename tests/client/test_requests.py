"""Reads, writes, listings, transactions and watches on a member without faults."""

import asyncio
import gc
import pickle
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from itertools import islice

import pytest
import uvloop

import etcdpy
from etcdpy import Delete, EventType, Get, Key, KeyValue, Put, Txn
from etcdpy.client.core import paging
from etcdpy.http.grpc.client import BATCH_REQUESTS_MAX
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until


def fill(client, prefix, count, value="v"):
    """Write keys with numbers as names; return them in order."""
    keys = [f"{prefix}{number:05}".encode() for number in range(count)]
    for at in range(0, count, 100):
        client.txn(success=[Put(key, value) for key in keys[at : at + 100]])
    return keys


def keys_of(items):
    return [item.key for item in items]


def watchers_count(server):
    lines = server.request("GET", "/metrics").body.decode().splitlines()
    return next(
        float(line.split()[1])
        for line in lines
        if line.startswith("etcd_debugging_mvcc_watcher_total")
    )


@pytest.fixture
def small_pages(monkeypatch):
    monkeypatch.setattr(paging, "_FIRST_PAGE_KEYS", 3)
    monkeypatch.setattr(paging, "_PAGE_KEYS_MAX", 4)


def test_get_returns_what_put_has_written(client, prefix):
    key = prefix + "ключ"
    assert client.get(key) is None
    first = client.put(key, "ä", prev_kv=True)
    second = client.put(key.encode(), b"\xff\0", prev_kv=True)
    old = KeyValue(key.encode(), "ä".encode(), first.revision, first.revision, 1, 0)
    new = KeyValue(key.encode(), b"\xff\0", first.revision, second.revision, 2, 0)
    assert (first.prev_kv, second.prev_kv) == (None, old)
    assert client.get(key) == client.get(key, serializable=True) == new
    assert client.get(key, revision=first.revision) == old


def test_a_key_with_an_empty_value_is_true(client, prefix):
    client.put(prefix, "")
    assert client.get(prefix)
    assert client.get(prefix).value == b""


def test_deletions_report_what_they_have_removed(client, prefix):
    keys = fill(client, prefix, 6)
    client.put(prefix[:-1] + "0", "the first key after the prefix")
    assert keys_of(client.delete(keys[0], prev_kv=True).prev_kvs) == keys[:1]
    assert not client.delete(keys[0])
    assert client.delete_range(keys[1], keys[3]).deleted == 2
    assert (client.count_prefix(prefix), client.count_range(keys[4], keys[5])) == (3, 1)
    assert keys_of(client.delete_prefix(prefix, prev_kv=True).prev_kvs) == keys[3:]


def test_a_prefix_may_end_with_the_largest_byte(client):
    client.put(b"\xff\xff\xff", "")
    assert keys_of(client.get_prefix(b"\xff\xff")) == [b"\xff\xff\xff"]
    assert keys_of(client.get_range(b"\xff", None)) == [b"\xff\xff\xff"]
    assert keys_of(client.get_prefix("", reverse=True, limit=1)) == [b"\xff\xff\xff"]


@pytest.mark.usefixtures("small_pages")
def test_a_listing_is_a_snapshot_and_a_watch_continues_it(client, prefix):
    keys = fill(client, prefix, 10)
    listing = client.get_prefix(prefix)
    client.delete(keys[8])
    client.put(prefix + "new", "")
    assert keys_of(listing) == keys
    with client.watch_prefix(prefix, start_revision=listing.revision + 1) as watch:
        assert keys_of(islice(watch, 2)) == [keys[8], prefix.encode() + b"new"]
    assert keys_of(client.get_prefix(prefix, revision=listing.revision)) == keys


@pytest.mark.usefixtures("small_pages")
def test_listing_options_apply_to_all_pages(client, prefix):
    keys = fill(client, prefix, 12)
    for limit in (1, 3, 7, 8, 12, 13, None):
        assert keys_of(client.get_prefix(prefix, limit=limit)) == keys[:limit]
        assert keys_of(client.get_prefix(prefix, limit=limit, reverse=True)) == keys[::-1][:limit]
    assert {kv.value for kv in client.get_prefix(prefix, keys_only=True)} == {b""}
    assert keys_of(client.get_range(keys[2], keys[9])) == keys[2:9]
    assert keys_of(client.get_range(keys[2], keys[2])) == []


@pytest.mark.usefixtures("small_pages")
def test_unavailable_revisions_raise(client, prefix):
    fill(client, prefix, 5)
    listing = client.get_prefix(prefix)
    revision = client.put(prefix, "").revision
    client.compact(revision, physical=True)
    with pytest.raises(etcdpy.CompactedError):
        list(listing)
    with pytest.raises(etcdpy.CompactedError):
        client.compact(revision)
    with pytest.raises(etcdpy.FutureRevisionError) as raised:
        client.get(prefix, revision=revision + 1000)
    assert raised.value.code == "OUT_OF_RANGE"


def test_responses_may_exceed_the_usual_grpc_limit_of_4_mib(client, prefix):
    value = b"x" * 1_100_000
    revisions = [client.put(f"{prefix}{number}", value).revision for number in range(4)]
    assert [kv.value == value for kv in client.get_prefix(prefix)] == [True] * 4
    with client.watch_prefix(prefix, prev_kv=True, start_revision=revisions[-1] + 1) as watch:
        client.delete_prefix(prefix)
        assert [event.prev_kv.value == value for event in islice(watch, 4)] == [True] * 4


@pytest.mark.parametrize("size", [1_600_000, 3_000_000])
def test_an_oversized_value_names_the_flag(client, prefix, size):
    with pytest.raises(etcdpy.RequestError, match="--max-request-bytes") as raised:
        client.put(prefix, b"x" * size)
    assert not raised.value.may_have_applied
    assert client.get(prefix) is None


def test_an_unknown_lease_raises(client, prefix):
    with pytest.raises(etcdpy.LeaseNotFoundError, match="create a new one"):
        client.put(prefix, "", lease=12345)


def test_a_transaction_takes_one_branch(client, prefix):
    branches = {"success": [Put(prefix, "1")], "failure": [Get(prefix)]}
    created = client.txn(compare=[Key(prefix).version == 0], **branches)
    assert created
    assert created.responses == (etcdpy.PutResult(created.revision, None),)
    found = client.txn(compare=[Key(prefix).version == 0], **branches)
    assert not found
    assert found.responses == (etcdpy.GetResult((client.get(prefix),)),)


def test_comparisons_mean_what_they_say(client, prefix):
    created = client.put(prefix + "a", "l").revision
    modified = client.put(prefix + "a", "m").revision
    client.put(prefix + "b", "n")
    key = Key(prefix + "a")
    missing = Key(prefix + "missing")
    true = [
        *(key.value == "m", key.value != b"x", key.value < "n", key.value > "l"),
        *(key.version >= 2, key.version <= 2, 1 < key.version, key.lease == None),  # noqa: E711, SIM300
        *(key.create_revision == created, key.mod_revision == modified, missing.version == 0),
        *(Key.prefix(prefix).version > 0, Key.range(prefix, prefix + "b").value == "m"),
    ]
    false = [
        *(key.value != "m", key.version >= 3, key.version <= 1, key.version < 2, key.lease == 7),
        *(missing.value != "x", Key.prefix(prefix).value == "m"),
    ]
    assert [repr(one) for one in true if not client.txn(compare=[one])] == []
    assert [repr(one) for one in false if client.txn(compare=[one])] == []


def test_each_operation_has_its_result(client, prefix):
    keys = fill(client, prefix, 4)
    nested = Txn(compare=[Key(keys[3]).version == 9], failure=[Get.prefix(prefix)])
    result = client.txn(
        success=[
            Get.range(*keys[:2]),
            Delete(keys[0], prev_kv=True),
            Delete.range(*keys[1:3]),
            nested,
        ]
    )
    read, deleted, deleted_range, inner = result.responses
    assert (deleted.prev_kvs, deleted_range.deleted) == (read.kvs, 1)
    assert (inner.succeeded, inner.revision) == (False, result.revision)
    assert keys_of(result.kvs) == [keys[0], *keys[2:]]
    assert pickle.loads(pickle.dumps(result)) == result
    assert client.txn(success=[Delete.prefix(prefix)]).responses[0].deleted == 2


def test_invalid_transactions_say_what_to_do(client, prefix):
    with pytest.raises(etcdpy.RequestError, match="each key only once"):
        client.txn(success=[Put(prefix, "1"), Put(prefix, "2")])
    with pytest.raises(etcdpy.RequestError, match="--max-txn-ops"):
        client.txn(success=[Get(prefix)] * 129)


def test_threads_share_a_client(client, prefix):
    def increment(_):
        while True:
            old = client.get(prefix)
            unchanged = Key(prefix).mod_revision == old.mod_revision
            if client.txn(compare=[unchanged], success=[Put(prefix, str(int(old.value) + 1))]):
                return

    client.put(prefix, "0")
    with ThreadPoolExecutor(4) as threads:
        list(threads.map(increment, range(20)))
    assert client.get(prefix).value == b"20"


def test_a_watch_reports_the_changes_after_its_start(client, prefix):
    before = client.put(prefix, "0").revision
    with client.watch(prefix, prev_kv=True) as watch:
        assert watch.revision == before
        client.put(prefix + "other", "")
        written = client.put(prefix, "1").revision
        deleted = client.delete(prefix).revision
        assert [(e.type, e.value, e.revision, e.prev_kv.value) for e in islice(watch, 2)] == [
            (EventType.PUT, b"1", written, b"0"),
            (EventType.DELETE, b"", deleted, b"1"),
        ]
        assert repr(watch) == f"<Watch of key {prefix.encode()!r} at revision {deleted}>"


def test_the_revision_of_a_watch_excludes_a_partly_returned_transaction(client, prefix):
    with client.watch_range(prefix + "a", prefix + "c") as watch:
        revision = client.txn(success=[Put(prefix + name, "") for name in "abc"]).revision
        assert [watch.revision for _ in islice(watch, 2)] == [revision - 1, revision]


def test_a_watch_stays_usable_after_a_timeout(client, prefix):
    with client.watch(prefix) as watch:
        assert watch.poll(0) is None
        assert watch.poll(0.01) is None
        client.put(prefix, "1")
        wait_until(
            lambda: watch.poll(0) is not None, DEADLINE_S, "the event, without waiting in poll"
        )


def test_a_watch_raises_when_its_history_is_compacted(client, prefix):
    first, _, last = (client.put(prefix, "").revision for _ in range(3))
    client.compact(last)
    with client.watch(prefix, start_revision=first) as watch:
        for _ in range(2):
            with pytest.raises(etcdpy.CompactedError, match="Read the keys again") as raised:
                next(watch)
            assert raised.value.compact_revision == last


def wait_until_busy(watch, waiting):
    """Return once the future `waiting` waits for the watch, which a second consumer must not."""

    def is_busy():
        try:
            watch.poll(0)
        except RuntimeError as error:
            return "already waiting" in str(error)
        return waiting.done()

    wait_until(is_busy, DEADLINE_S, "the first consumer")


def consume(watch):
    while True:
        try:
            return list(watch)
        except RuntimeError:  # `wait_until_busy` came first
            continue


def test_closing_a_watch_ends_its_iteration_in_another_thread(client, prefix):
    with ThreadPoolExecutor(1) as threads, client.watch(prefix) as watch:
        waiting = threads.submit(consume, watch)
        wait_until_busy(watch, waiting)
        watch.close()
        assert waiting.result(DEADLINE_S) == []
    with pytest.raises(etcdpy.ClientClosedError, match="the watch is closed"):
        watch.poll(0)


def test_closing_the_client_interrupts_its_watches(client, prefix):
    with ThreadPoolExecutor(1) as threads, client.watch(prefix) as watch:
        waiting = threads.submit(consume, watch)
        wait_until_busy(watch, waiting)
        client.close()
        with pytest.raises(etcdpy.ClientClosedError, match="the client is closed"):
            waiting.result(DEADLINE_S)


def test_a_dropped_watch_is_cancelled(server, client, prefix):
    wait_until(lambda: watchers_count(server) == 0, DEADLINE_S, "the end of earlier watches")
    watch = client.watch(prefix)
    assert watchers_count(server) == 1
    del watch
    wait_until(lambda: watchers_count(server) == 0, DEADLINE_S, "the end of the watch")


@pytest.mark.soak
def test_a_slow_consumer_holds_back_only_its_own_watch(client, prefix):
    import tracemalloc

    value, count = b"x" * 1_000_000, 80  # more than the flow control window of a connection
    with client.watch_prefix(prefix) as slow, client.watch(prefix + "last") as fast:
        tracemalloc.start()
        try:
            revisions = [client.put(prefix, value).revision for _ in range(count)]
            revisions.append(client.put(prefix + "last", "").revision)
            assert fast.poll(DEADLINE_S).revision == revisions[-1]
            gc.collect()
            assert tracemalloc.get_traced_memory()[0] < 16_000_000
        finally:
            tracemalloc.stop()
        assert [event.revision for event in islice(slow, count + 1)] == revisions


@pytest.mark.parametrize("run", [asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])
def test_the_async_iterators_start_by_themselves_and_survive_cancellation(server, prefix, run):
    async def main():
        async with etcdpy.AsyncClient(server.client_url) as client:
            results = await asyncio.gather(*(client.put(f"{prefix}{n}", "") for n in range(8)))
            listing = client.get_prefix(prefix)
            with pytest.raises(RuntimeError, match="await or iterate"):
                _ = listing.revision
            assert len([kv async for kv in listing]) == 8
            assert listing.revision == max(result.revision for result in results)
            watch = client.watch(prefix, start_revision=listing.revision + 1)
            for _ in range(3):
                with pytest.raises(TimeoutError):
                    await asyncio.wait_for(anext(watch), 0.002)
            await client.put(prefix, "1")
            assert (await anext(watch)).value == b"1"

    run(main())


def test_the_async_client_rejects_another_event_loop(server):
    client = etcdpy.AsyncClient(server.client_url)
    with asyncio.Runner() as first:
        first.run(client.get("a"))
        with asyncio.Runner() as second, pytest.raises(RuntimeError, match="one AsyncClient for"):
            second.run(client.get("a"))
        first.run(client.close())


def test_the_blocking_client_loads_no_large_library(server):
    script = f"""
import sys, etcdpy
with etcdpy.Client({server.client_url!r}) as client, client.watch("a"):
    client.put("a", "1"), list(client.get_prefix("a")), client.txn(success=[etcdpy.Get("a")])
print(*sorted({{"asyncio", "google", "grpc", "pydantic", "ssl"}} & set(sys.modules)))
"""
    output = subprocess.check_output([sys.executable, "-W", "error", "-c", script], text=True)
    assert output.split() == []


@pytest.mark.parametrize("count", [BATCH_REQUESTS_MAX + more for more in (-1, 0, 1, 100)])
def test_concurrent_calls_each_get_their_own_response(server, prefix, count):
    keys = [f"{prefix}{number}".encode() for number in range(count)]

    async def main():
        async with etcdpy.AsyncClient(server.client_url) as client:
            await asyncio.gather(*(client.put(key, key) for key in keys))
            return await asyncio.gather(*map(client.get, keys))

    assert [(kv.value, kv.version) for kv in asyncio.run(main())] == [(key, 1) for key in keys]
