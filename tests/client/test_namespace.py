"""A client with a namespace sees only the keys under that prefix, and never the prefix itself."""

import pytest

import etcdpy
from etcdpy import Delete, Get, Key, Put, Txn
from etcdpy.client.core import paging
from tests.client.contenders import in_background
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until


def keys_of(items):
    return [item.key for item in items]


@pytest.fixture
def inner(server, connect, client, prefix):
    """A client in the namespace `prefix`. The test fails if it changes the keys around that."""
    neighbours = [prefix[:-1], prefix, prefix[:-1] + "0", "a"]
    client.txn(success=[Put(key, "outside") for key in neighbours])
    before = client.txn(success=map(Get, neighbours)).kvs
    yield connect(server.client_url, timeout=DEADLINE_S, namespace=prefix)
    assert client.txn(success=map(Get, neighbours)).kvs == before


def test_reads_and_writes_stay_in_the_namespace(inner, client, prefix, monkeypatch):
    monkeypatch.setattr(paging, "_FIRST_PAGE_KEYS", 2)
    keys = [b"\0", prefix.encode(), b"a", b"b", b"\xff"]
    assert inner.get("a") is None
    for key in keys:
        assert inner.put_if_absent(key, "1")
    assert keys_of(client.get_prefix(prefix))[1:] == [prefix.encode() + key for key in keys]
    assert inner.put("a", "2", prev_kv=True).prev_kv.key == b"a"
    assert inner.update("a", lambda value: value + b"3") == inner.get_result("a").kv
    assert keys_of(inner.get_prefix("")) == keys
    assert keys_of(inner.get_range("", None, reverse=True)) == keys[::-1]
    assert keys_of(inner.get_range("a", "b")) == [b"a"]
    assert (inner.count_prefix(b"\xff"), inner.count_range("b", None)) == (1, 2)
    assert keys_of(inner.delete_range("", None, prev_kv=True).prev_kvs) == keys
    assert f"namespace={prefix.encode()!r}" in repr(inner)


def test_transactions_stay_in_the_namespace(inner):
    inner.txn(success=[Put("a", "1"), Put("b", "1")])
    nested = Txn(
        compare=[Key("a").version == 0],
        failure=[Put("a", "2", prev_kv=True), Delete.range("b", None, prev_kv=True)],
    )
    result = inner.txn(
        compare=[Key.prefix("").value == "1", Key("b").version == 1],
        success=[Get.prefix(""), nested],
    )
    put, delete = result.responses[1].responses
    assert keys_of([*result.kvs, put.prev_kv, *delete.prev_kvs]) == [b"a", b"b", b"a", b"b"]


def test_watches_stay_in_the_namespace(inner, client, prefix):
    with inner.watch_prefix("", prev_kv=True) as everything, inner.watch("a") as one:
        client.put(prefix[:-1] + "1", "outside")
        inner.put("a", "1")
        inner.delete("a")
        put = everything.poll(DEADLINE_S)
        delete = everything.poll(DEADLINE_S)
        assert keys_of([put, delete, delete.prev_kv, one.poll(DEADLINE_S)]) == [b"a"] * 4


def test_a_lease_lists_only_its_keys_in_the_namespace(inner, client, prefix):
    with inner.lease(60) as lease:
        inner.put("a", "1", lease=lease)
        client.put(prefix[:-1] + "1", "outside", lease=lease)
        assert lease.time_to_live(keys=True).keys == (b"a",)


def test_a_lock_is_shared_with_a_client_that_uses_the_full_name(inner, client, prefix):
    waiter = inner.lock("lock", ttl=600)
    with client.lock(prefix + "lock"):
        assert not waiter.acquire(blocking=False)
    with inner.lock("lock", ttl=600) as lock:
        assert lock.key.startswith(b"lock/")
        assert inner.txn(compare=[lock.guard])
        waiting = in_background(waiter.acquire)
        wait_until(lambda: client.count_prefix(prefix + "lock/") == 2, DEADLINE_S, "the waiter")
    assert waiting.result(DEADLINE_S)
    waiter.release()


def test_an_election_is_observed_in_the_namespace(inner, client, prefix):
    with client.election(prefix + "leader") as outer:
        leaders = inner.election("leader").observe(timeout=DEADLINE_S)
        assert next(leaders) is None
        outer.campaign("1")
        assert next(leaders).key == outer.leader().key.removeprefix(prefix.encode())


def test_a_namespace_must_be_a_string():
    with pytest.raises(TypeError, match="namespace must be str or bytes"):
        etcdpy.Client(namespace=None)


def test_a_view_stays_in_the_namespace(inner, client, prefix):
    inner.put("a", "1")
    with inner.view("") as view:
        client.put(prefix[:-1] + "1", "outside")
        last = inner.put("b", "2").revision
        wait_until(lambda: view.revision >= last, DEADLINE_S, "the view")
        assert {key: kv.key for key, kv in view.items()} == {b"a": b"a", b"b": b"b"}


def test_a_holder_in_the_namespace_learns_that_its_key_was_deleted(inner, client, prefix):
    slot = inner.semaphore("slots", 2, ttl=600)  # with this TTL, only a watch notices it in time
    slot.acquire()
    with client.semaphore(prefix + "slots", 2):
        assert not inner.semaphore("slots", 2).acquire(blocking=False)
    assert client.delete(prefix.encode() + slot.key)
    assert slot.wait_lost(DEADLINE_S)
