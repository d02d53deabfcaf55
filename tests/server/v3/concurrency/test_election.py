"""Election calls whose keys change between the internal read and the internal watch."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any
from unittest.mock import Mock

import pytest

from etcdpy.http.grpc.local import InProcessServer
from etcdpy.http.grpc.server import GrpcLimits
from etcdpy.pb import election_pb2, kv_pb2
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.server.v3.concurrency.election import _observe
from etcdpy.server.v3.concurrency.recipes import EndlessRecipe


class LateLeader:
    """Reads no leader. Before the watch starts, a leader is elected and proclaims a new value."""

    async def read(self, _request: rpc.RangeRequest) -> rpc.RangeResponse:
        return rpc.RangeResponse(header=rpc.ResponseHeader(revision=1))

    async def watch(self, _key: bytes, _end: bytes, since: int) -> AsyncIterator[rpc.WatchResponse]:
        versions = [kv_pb2.KeyValue(key=b"/1", mod_revision=each) for each in range(since, 4)]
        events = [kv_pb2.Event(kv=each) for each in versions]
        yield rpc.WatchResponse(header=rpc.ResponseHeader(revision=3), events=events)
        raise EOFError


def test_an_observer_misses_no_event_that_arrives_with_the_first_candidate() -> None:
    caller: Any = LateLeader()
    call = Mock(waiting_bytes=0)
    with pytest.raises(EOFError):
        asyncio.run(_observe(caller, call, b""))
    received = [election_pb2.LeaderResponse.FromString(*each.args) for each in call.send.mock_calls]
    assert [each.kv.mod_revision for each in received] == [2, 3]


class BusyLeader(LateLeader):
    """Has a leader that proclaims one megabyte after another, up to revision 100."""

    revision = 0

    async def watch(self, _key: bytes, _end: bytes, since: int) -> AsyncIterator[rpc.WatchResponse]:
        for revision in range(since, 101):
            self.revision = revision
            version = kv_pb2.KeyValue(key=b"/1", mod_revision=revision, value=bytes(1 << 20))
            yield rpc.WatchResponse(events=[kv_pb2.Event(kv=version)])
        await asyncio.Future()


def test_a_slow_observer_uses_little_memory_and_loses_nothing() -> None:
    async def test() -> None:
        caller: Any = BusyLeader()
        methods: dict[bytes, Any] = {}
        port = InProcessServer(methods, GrpcLimits(), asyncio.get_running_loop())
        methods[b"/a/Observe"] = EndlessRecipe(port, lambda _, *rest: _observe(caller, *rest))
        client = port.connect()
        stream = client.open("/a/Observe")
        stream.send(b"", is_last=True)
        for _ in range(2_000):
            await asyncio.sleep(0)
        assert 2 < caller.revision < 50
        for revision in range(2, 101):
            received = election_pb2.LeaderResponse.FromString(await stream.receive())
            assert received.kv.mod_revision == revision
        client.close()

    asyncio.run(test())
