"""Election's calls, where much happens between two of the calls that they are made of."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any
from unittest.mock import Mock

import pytest

from etcdpy.pb import election_pb2, kv_pb2
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.v3.election import _observe


class Overtaken:
    """Reads that nobody leads; before it watches, a leader has come and said something else."""

    async def read(self, _request: rpc.RangeRequest) -> rpc.RangeResponse:
        return rpc.RangeResponse(header=rpc.ResponseHeader(revision=1))

    async def watch(self, _key: bytes, _end: bytes, since: int) -> AsyncIterator[rpc.WatchResponse]:
        versions = [kv_pb2.KeyValue(key=b"/1", mod_revision=each) for each in range(since, 4)]
        events = [kv_pb2.Event(kv=each) for each in versions]
        yield rpc.WatchResponse(header=rpc.ResponseHeader(revision=3), events=events)
        raise EOFError


def test_an_observer_misses_nothing_that_came_together_with_the_first_candidate() -> None:
    caller: Any = Overtaken()
    call = Mock()
    with pytest.raises(EOFError):
        asyncio.run(_observe(caller, call, b""))
    told = [election_pb2.LeaderResponse.FromString(*each.args) for each in call.send.mock_calls]
    assert [each.kv.mod_revision for each in told] == [2, 3]
