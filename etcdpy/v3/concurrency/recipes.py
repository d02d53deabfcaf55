"""What locks and elections are made of: calls of KV, Lease and Watch, in the name of their caller.

Each candidate has a key below the name, made with its lease; the oldest one has the lock, or leads.
Clients in other languages do the same by themselves, so these keys are an interface.
Source: spec/v3/lease.md sections 4 and 5.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from typing import Final, TypeVar

from google.protobuf.message import Message

from etcdpy.base.grpc_codes import Code
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.client import Stream
from etcdpy.http.grpc.local import LocalClient, LocalPort
from etcdpy.http.grpc.methods import RpcError
from etcdpy.http.http2.hpack import Field
from etcdpy.pb import kv_pb2, rpc_pb2
from etcdpy.pb.errors import COMPACTED
from etcdpy.v3.async_methods import AsyncMethod
from etcdpy.v3.errors import NO_LEADER, NOT_CAPABLE, NOT_FOR_LEARNER
from etcdpy.v3.messages import parse

#: What is granted to a caller without a lease, and not renewed.
LEASE_S: Final = 60
#: The keys of a name's candidates lie between the name with the one behind it and with the other.
BEGIN: Final = b"/"
END: Final = b"0"
#: How long the key of a caller that has gone is tried to be removed; its lease does it later.
_CLEANUP_S: Final = 5.0

A = TypeVar("A", bound=Message)

KeyValue = kv_pb2.KeyValue
RangeRequest = rpc_pb2.RangeRequest


class Recipe(AsyncMethod):
    """A method that makes calls in the name of its caller."""

    may_block = True

    def __init__(
        self, port: LocalPort, answer: Callable[["Caller", Call, bytes], Awaitable[None]]
    ) -> None:
        self._port = port
        self._handler = answer

    async def run(self, call: Call, message: bytes) -> None:
        """Answer a call."""
        caller = Caller(self._port.connect(call.certificate_names), call, self.is_endless)
        try:
            await self._handler(caller, call, message)
        finally:
            caller.close()


class EndlessRecipe(Recipe):
    """One whose answers go on for as long as the caller listens."""

    is_endless = True


class Caller:
    """Makes calls with the rights of whoever has called us."""

    def __init__(self, client: LocalClient, call: Call, is_stream: bool) -> None:
        """A stream that requires a leader does so until it ends, a unary call only at its start."""
        token = call.head.token
        self._client = client
        self._fields: list[Field] = [] if token is None else [(b"token", token)]
        self._later_fields = self._fields
        if call.head.requires_leader:
            self._fields = [*self._fields, (b"hasleader", b"true")]
            if is_stream:
                self._later_fields = self._fields

    def close(self) -> None:
        """End what is under way."""
        self._client.close()

    async def call(self, path: str, request: Message, kind: type[A]) -> A:
        """Return the answer to a call.  Raises: RpcError, with the code that recipes have."""
        fields, self._fields = self._fields, self._later_fields
        answer = await self._client.call(path, request.SerializeToString(), fields=fields)
        status = answer.status
        if not status.is_ok:
            is_late = status.code == Code.DEADLINE_EXCEEDED
            raise RpcError(status.code if is_late else _code_of(status.text), status.text)
        return parse(kind, answer.message)

    async def read(self, request: RangeRequest) -> rpc_pb2.RangeResponse:
        """Return what a range shows."""
        return await self.call("/etcdserverpb.KV/Range", request, rpc_pb2.RangeResponse)

    async def txn(self, request: rpc_pb2.TxnRequest) -> rpc_pb2.TxnResponse:
        """Return what came of a transaction."""
        return await self.call("/etcdserverpb.KV/Txn", request, rpc_pb2.TxnResponse)

    async def remove(self, key: bytes) -> rpc_pb2.DeleteRangeResponse:
        """Remove a key."""
        request = rpc_pb2.DeleteRangeRequest(key=key)
        path = "/etcdserverpb.KV/DeleteRange"
        return await self.call(path, request, rpc_pb2.DeleteRangeResponse)

    async def ensure_lease(self, lease: int) -> int:
        """Return the caller's lease, or a new one for who has none."""
        if lease:
            return lease
        request = rpc_pb2.LeaseGrantRequest(TTL=LEASE_S)
        path = "/etcdserverpb.Lease/LeaseGrant"
        return (await self.call(path, request, rpc_pb2.LeaseGrantResponse)).ID

    async def watch(
        self, key: bytes, end: bytes, revision: int
    ) -> AsyncIterator[rpc_pb2.WatchResponse]:
        """Yield what happens to keys from a revision on.  Raises: RpcError when that ends."""
        stream = self._client.open("/etcdserverpb.Watch/Watch", fields=self._fields)
        create = rpc_pb2.WatchCreateRequest(key=key, range_end=end, start_revision=revision)
        stream.send(rpc_pb2.WatchRequest(create_request=create).SerializeToString())
        try:
            while (message := await stream.receive()) is not None:
                response = parse(rpc_pb2.WatchResponse, message)
                if response.canceled:
                    raise RpcError(Code.UNKNOWN, _reason_of(response))
                yield response
        finally:
            stream.cancel()
        text = _text_of(stream)
        raise RpcError(_code_of(text), text)

    async def wait_for_older(self, name: bytes, revision: int) -> None:
        """Wait until no candidate is left that came before `revision`.

        Only the youngest of them is watched: so one waiter wakes for each that leaves.
        """
        while True:
            older = await self.read(
                RangeRequest(
                    key=name + BEGIN,
                    range_end=name + END,
                    limit=1,
                    sort_order=RangeRequest.DESCEND,
                    sort_target=RangeRequest.CREATE,
                    max_create_revision=revision - 1,
                )
            )
            if not older.kvs:
                return
            await self._wait_until_gone(older.kvs[0].key, older.header.revision)

    async def _wait_until_gone(self, key: bytes, revision: int) -> None:
        async for response in self.watch(key, b"", revision):
            if any(event.type == kv_pb2.Event.DELETE for event in response.events):
                return

    async def clean_up(self, cleanup: Awaitable[object]) -> None:
        """Do the last for a caller that has gone or failed; what fails now, its lease will do."""
        with suppress(RpcError, TimeoutError):
            async with asyncio.timeout(_CLEANUP_S):
                await cleanup


def key_of(name: bytes, lease: int) -> bytes:
    """Return the key of a candidate."""
    return b"%b%b%x" % (name, BEGIN, lease)


def oldest_of(name: bytes) -> RangeRequest:
    """Return the question who has the lock, or leads."""
    return RangeRequest(
        key=name + BEGIN,
        range_end=name + END,
        limit=1,
        sort_order=RangeRequest.ASCEND,
        sort_target=RangeRequest.CREATE,
    )


def if_created_at(key: bytes, revision: int) -> rpc_pb2.Compare:
    """Return the condition that a key is the one that was created then; 0: that there is none."""
    return rpc_pb2.Compare(
        result=rpc_pb2.Compare.EQUAL,
        target=rpc_pb2.Compare.CREATE,
        key=key,
        create_revision=revision,
    )


def _code_of(text: str) -> int:
    """Return the code for a failed internal call; on UNAVAILABLE a client tries another member."""
    is_unavailable = text in (NO_LEADER, NOT_CAPABLE, NOT_FOR_LEARNER)
    return Code.UNAVAILABLE if is_unavailable else Code.UNKNOWN


def _reason_of(response: rpc_pb2.WatchResponse) -> str:
    if response.compact_revision:
        return COMPACTED.text
    return response.cancel_reason or "etcdserver: mvcc: watch canceled"


def _text_of(stream: Stream) -> str:
    return "lost watcher waiting for delete" if stream.status is None else stream.status.text
