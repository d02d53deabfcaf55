"""The proxy serves serializable reads from a cache, until a write through it invalidates them."""

import asyncio

import pytest

from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.client_connection import STREAM_WINDOW, ClientConnection
from etcdpy.http.overload.response_memory import ResponseMemory
from etcdpy.pb import rpc_pb2
from etcdpy.pb.interval import KeyInterval
from etcdpy.server.proxy.grpc import cache, kv
from etcdpy.server.proxy.grpc.cache import CacheKey, RangeCache
from tests.server.proxy.grpc.proxied import Proxied, Watching, run


def test_a_read_is_cached_until_its_keys_are_written_through_the_proxy() -> None:
    async def test() -> None:
        proxied = Proxied()
        await proxied.put(b"a", b"1")
        assert await proxied.get(b"a") == [(b"a", b"1")]  # this also fills the cache
        await proxied.put_directly(b"a", b"2")
        await proxied.put(b"b")
        before = proxied.member.asked["Range"]
        assert await proxied.get(b"a", serializable=True) == [(b"a", b"1")]
        assert proxied.member.asked["Range"] == before
        assert await proxied.get(b"a") == [(b"a", b"2")]
        await proxied.put(b"a", b"3")
        assert await proxied.get(b"a", serializable=True) == [(b"a", b"3")]

    run(test)


@pytest.mark.parametrize("branch", ["success", "failure"])
def test_a_transaction_invalidates_every_key_that_it_may_change(branch: str) -> None:
    async def test() -> None:
        proxied = Proxied()
        await proxied.put(b"a", b"1")
        assert len(await proxied.get(b"a", b"c", serializable=True)) == 1
        put = rpc_pb2.RequestOp(request_put=rpc_pb2.PutRequest(key=b"b"))
        inner = rpc_pb2.RequestOp(request_txn=rpc_pb2.TxnRequest(success=[put]))
        request = rpc_pb2.TxnRequest(**{branch: [inner]})
        if branch == "failure":
            request.compare.add(key=b"a", version=9, target=rpc_pb2.Compare.VERSION)
        await proxied.call("KV/Txn", request, rpc_pb2.TxnResponse)
        assert len(await proxied.get(b"a", b"c", serializable=True)) == 2
        delete = rpc_pb2.DeleteRangeRequest(key=b"\0", range_end=b"\0")
        await proxied.call("KV/DeleteRange", delete, rpc_pb2.DeleteRangeResponse)
        assert await proxied.get(b"a", b"c", serializable=True) == []

    run(test)


def test_a_watch_event_invalidates_the_cached_key() -> None:
    """A client that reads after an event sees the change, even if the write bypassed the proxy."""

    async def test() -> None:
        proxied = Proxied()
        watching = Watching(proxied.client)
        await watching.begin(b"a", b"b")
        assert await proxied.get(b"a", serializable=True) == []
        await proxied.put_directly(b"a", b"1")
        assert await watching.events(1) == ["a=1"]
        assert await proxied.get(b"a", serializable=True) == [(b"a", b"1")]

    run(test)


def test_a_lease_revocation_empties_the_cache() -> None:
    async def test() -> None:
        proxied = Proxied()
        grant = rpc_pb2.LeaseGrantRequest(TTL=60, ID=7)
        await proxied.call("Lease/LeaseGrant", grant, rpc_pb2.LeaseGrantResponse)
        await proxied.put(b"a", lease=7)
        assert len(await proxied.get(b"a", serializable=True)) == 1
        revoke = rpc_pb2.LeaseRevokeRequest(ID=7)
        await proxied.call("Lease/LeaseRevoke", revoke, rpc_pb2.LeaseRevokeResponse)
        assert await proxied.get(b"a", serializable=True) == []

    run(test)


def request_of(name: bytes) -> CacheKey:
    return None, name


def keep(responses: RangeCache, name: bytes, response: bytes = b"1234") -> None:
    responses.store(responses.add_pending(request_of(name), KeyInterval(name)), response, 0)


@pytest.mark.parametrize("written", [KeyInterval(b"a"), KeyInterval(b"Z", b"b")])
def test_a_response_in_flight_during_a_write_is_not_cached(written: KeyInterval) -> None:
    responses = RangeCache()
    intervals = [KeyInterval(b"a"), KeyInterval(b"a", b"c"), KeyInterval(b"b")]
    awaited = [responses.add_pending((None, bytes((n,))), each) for n, each in enumerate(intervals)]
    responses.invalidate(written)
    for entry in awaited:
        responses.store(entry, b"answer", 0)
        responses.discard_pending(entry)
    found = [responses.find(entry.cache_key, 0) for entry in awaited]
    assert found == [None, None, b"answer"]


def test_the_cache_is_limited_and_evicts_the_oldest_responses(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(cache, "BYTES_MAX", 10)
    responses = RangeCache()
    keep(responses, b"a")
    keep(responses, b"b")
    assert responses.find(request_of(b"a"), 0) == b"1234"
    keep(responses, b"c")
    found = [responses.find(request_of(name), 0) for name in (b"a", b"b", b"c")]
    assert found == [b"1234", None, b"1234"]
    responses.invalidate(KeyInterval(b"a", b"z"))
    assert len(responses) == 0
    for name in (b"long a", b"long b"):  # requests use memory too
        keep(responses, name)
    assert len(responses) == 1


def test_a_compaction_evicts_responses_for_older_revisions() -> None:
    async def test() -> None:
        proxied = Proxied()
        for value in (b"1", b"2", b"3"):
            await proxied.put(b"a", value)
        assert await proxied.get(b"a", revision=2, serializable=True) == [(b"a", b"1")]
        request = rpc_pb2.CompactionRequest(revision=3)
        await proxied.call("KV/Compact", request, rpc_pb2.CompactionResponse)
        message = rpc_pb2.RangeRequest(key=b"a", revision=2, serializable=True)
        path = "/etcdserverpb.KV/Range"
        rejected = await proxied.client.call(path, message.SerializeToString())
        assert "required revision has been compacted" in rejected.status.text

    run(test)


def test_callers_do_not_see_each_others_responses() -> None:
    async def test() -> None:
        proxied = Proxied()
        await proxied.put(b"a")
        assert len(await proxied.get(b"a", serializable=True)) == 1
        before = proxied.member.asked["Range"]
        request = rpc_pb2.RangeRequest(key=b"a", serializable=True)
        token = (b"token", b"x.1")
        await asyncio.gather(
            *(proxied.call("KV/Range", request, rpc_pb2.RangeResponse, token) for _ in range(2))
        )
        assert proxied.member.asked["Range"] == before + 2

    run(test)


def test_lists_wait_neither_for_each_other_nor_cached_ones_for_a_member_that_hangs() -> None:
    async def test() -> None:
        proxied = Proxied()
        await proxied.put(b"a", b"1")
        assert await proxied.get(b"a", b"z") == [(b"a", b"1")]
        backend = proxied.member.backend
        backend.is_held = True
        lists = [asyncio.create_task(proxied.get(b"a", b"z")) for _ in range(200)]
        for _ in range(500):
            await asyncio.sleep(0)
        assert len(backend.reading) == len(lists)
        assert await proxied.get(b"a", b"z", serializable=True) == [(b"a", b"1")]
        backend.is_held = False
        backend.complete_reads()
        assert await asyncio.gather(*lists) == [[(b"a", b"1")]] * len(lists)

    run(test)


@pytest.mark.interpreted
@pytest.mark.parametrize("is_cached", [False, True])
def test_a_list_holds_its_actual_size_until_it_is_sent(monkeypatch, is_cached) -> None:
    async def test() -> None:
        memory = ResponseMemory(asyncio.get_running_loop())
        held = []
        reply = Call.reply
        monkeypatch.setattr(kv, "ResponseMemory", lambda _: memory)
        proxied = Proxied()
        for number in range(100):
            await proxied.put(b"a%d" % number, bytes(500))
        await proxied.get(b"a", b"z")

        def observe(call, *arguments, **keywords) -> None:
            held[:] = [memory.used_bytes]
            reply(call, *arguments, **keywords)

        monkeypatch.setattr(Call, "reply", observe)
        request = rpc_pb2.RangeRequest(key=b"a", range_end=b"z", serializable=is_cached)
        size = (await proxied.call("KV/Range", request, rpc_pb2.RangeResponse)).ByteSize()
        assert held == [size]
        assert memory.used_bytes == 0

    run(test)


def test_many_reads_in_flight_get_a_window_for_the_usual_response(monkeypatch) -> None:
    """Otherwise each would need a second round trip to the member."""

    async def test() -> None:
        proxied = Proxied()
        windows = []
        widen = ClientConnection.widen
        for number in range(100):
            await proxied.put(b"a%d" % number, bytes(500))
        await proxied.get(b"a", b"z")
        monkeypatch.setattr(
            ClientConnection, "widen", lambda *given: (windows.append(given[2:]), widen(*given))
        )
        proxied.member.backend.is_held = True
        lists = [asyncio.create_task(proxied.get(b"a", b"z")) for _ in range(100)]
        for _ in range(500):
            await asyncio.sleep(0)
        assert len(windows) == len(lists)
        assert windows[0] == (STREAM_WINDOW,)
        assert 50_000 < min(windows)[0] < 100_000
        proxied.member.backend.is_held = False
        proxied.member.backend.complete_reads()
        await asyncio.gather(*lists)

    run(test)
