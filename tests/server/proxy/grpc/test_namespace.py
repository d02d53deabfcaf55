"""With a namespace, clients see only the keys under its prefix, in every call that has keys."""

import pytest

from etcdpy.pb import lock_pb2, rpc_pb2
from etcdpy.server.proxy.grpc.namespace import KeyPrefixer
from etcdpy.server.v3.concurrency.lock import lock_methods
from tests.server.proxy.grpc.proxied import Proxied, Watching, run


def test_only_the_member_sees_the_prefix_in_reads_writes_and_leases() -> None:
    async def test() -> None:
        proxied = Proxied(b"p/")
        await proxied.put_directly(b"a")
        await proxied.put_directly(b"p0")  # the first key after the prefix
        lease = rpc_pb2.LeaseGrantRequest(TTL=60, ID=7)
        await proxied.call("Lease/LeaseGrant", lease, rpc_pb2.LeaseGrantResponse)
        await proxied.put(b"a", b"1", lease=7)
        await proxied.put(b"b", b"2")
        assert await proxied.get(b"\0", b"\0") == [(b"a", b"1"), (b"b", b"2")]
        assert await proxied.get(b"a", b"b") == [(b"a", b"1")]
        request = rpc_pb2.LeaseTimeToLiveRequest(ID=7, keys=True)
        received = await proxied.call(
            "Lease/LeaseTimeToLive", request, rpc_pb2.LeaseTimeToLiveResponse
        )
        assert list(received.keys) == [b"a"]
        delete = rpc_pb2.DeleteRangeRequest(key=b"a", range_end=b"\0", prev_kv=True)
        gone = await proxied.call("KV/DeleteRange", delete, rpc_pb2.DeleteRangeResponse)
        assert [pair.key for pair in gone.prev_kvs] == [b"a", b"b"]
        assert len(proxied.member.backend.kv_machine.store.live) == 2

    run(test)


def test_transactions_are_prefixed_at_every_depth() -> None:
    async def test() -> None:
        proxied = Proxied(b"p/")
        await proxied.put(b"a", b"1")
        put = rpc_pb2.RequestOp(request_put=rpc_pb2.PutRequest(key=b"b", prev_kv=True))
        get = rpc_pb2.RequestOp(request_range=rpc_pb2.RangeRequest(key=b"a", range_end=b"\0"))
        inner = rpc_pb2.RequestOp(request_txn=rpc_pb2.TxnRequest(success=[put, get]))
        request = rpc_pb2.TxnRequest(success=[inner])
        request.compare.add(key=b"a", target=rpc_pb2.Compare.VALUE, value=b"1")
        response = await proxied.call("KV/Txn", request, rpc_pb2.TxnResponse)
        assert response.succeeded
        pairs = response.responses[0].response_txn.responses[1].response_range.kvs
        assert [pair.key for pair in pairs] == [b"a", b"b"]

    run(test)


def test_watches_receive_only_keys_in_the_namespace_without_the_prefix() -> None:
    async def test() -> None:
        proxied = Proxied(b"p/")
        watching = Watching(proxied.client)
        await watching.begin(b"", b"\0", prev_kv=True)
        await proxied.put_directly(b"a", b"other")
        await proxied.put(b"a", b"1")
        await proxied.put(b"a", b"2")
        assert await watching.events(1) == ["a=1"]
        (event,) = (await watching.receive()).events
        assert (event.kv.key, event.prev_kv.key, event.prev_kv.value) == (b"a", b"a", b"1")

    run(test)


def test_locks_are_in_the_namespace_too() -> None:
    async def test() -> None:
        proxied = Proxied(b"p/")
        proxied.methods |= lock_methods(proxied.port)
        request = lock_pb2.LockRequest(name=b"l").SerializeToString()
        response = await proxied.client.call("/v3lockpb.Lock/Lock", request)
        assert lock_pb2.LockResponse.FromString(response.message).key.startswith(b"l/")
        everything = rpc_pb2.RangeRequest(key=b"\0", range_end=b"\0").SerializeToString()
        found = await proxied.member.call("/etcdserverpb.KV/Range", everything)
        (pair,) = rpc_pb2.RangeResponse.FromString(found.message).kvs
        assert pair.key.startswith(b"p/l/")

    run(test)


def test_an_empty_key_is_rejected_as_a_member_would() -> None:
    async def test() -> None:
        proxied = Proxied(b"p/")
        for method in ("Put", "Range", "DeleteRange"):
            rejected = await proxied.client.call(f"/etcdserverpb.KV/{method}", b"")
            assert rejected.status.text == "etcdserver: key is not provided"

    run(test)


@pytest.mark.parametrize(
    ("prefix", "end"), [(b"p/", b"p0"), (b"p\xff", b"q"), (b"\xff\xff", b"\0")]
)
def test_an_open_ended_range_stops_at_the_end_of_the_namespace(prefix: bytes, end: bytes) -> None:
    request = rpc_pb2.RangeRequest(key=b"a", range_end=b"\0")
    KeyPrefixer(prefix).add(request)
    assert (request.key, request.range_end) == (prefix + b"a", end)
