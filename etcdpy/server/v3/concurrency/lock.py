"""The Lock service: distributed locks for clients without etcd's concurrency library.

Source: spec/v3/lease.md section 4.
"""

from functools import partial
from typing import Final

from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.local import InProcessServer
from etcdpy.http.grpc.methods import Method, RpcError
from etcdpy.pb.errors import PERMISSION_DENIED
from etcdpy.pb.generated import lock_pb2, rpc_pb2
from etcdpy.server.v3.concurrency.candidate import queue_up
from etcdpy.server.v3.concurrency.recipes import InternalClient, Recipe, deletion_of, guarded
from etcdpy.server.v3.messages import parse

_EXPIRED: Final = "mutex: session is expired"
#: How many locks are remembered. Those that expire or are released elsewhere are never asked for.
REMEMBERED_MAX: Final = 10_000
#: How many locks are not remembered after an outdated revision, which costs a transaction.
SKIPPED_COUNT: Final = 1000


class _Acquisitions:
    """The create revisions of the keys that Lock has returned, which save Unlock a round trip.

    Any past revision is safe, because no later key can have it. A key's hash therefore suffices.
    """

    def __init__(self, is_enabled: bool) -> None:
        self._is_enabled = is_enabled
        self._revisions: dict[int, int] = {}
        self._skipped_count = 0  # still to come

    def add(self, key: bytes, revision: int) -> None:
        if self._skipped_count:
            self._skipped_count -= 1
        elif self._is_enabled:
            if len(self._revisions) >= REMEMBERED_MAX:
                self._revisions.clear()
            self._revisions[hash(key)] = revision

    def pop(self, key: bytes) -> int:
        """Forget a key, and return its revision, or 0 if that is unknown."""
        return self._revisions.pop(hash(key), 0)

    def suspend(self) -> None:
        """Stop for a while, because clients seem to spread their calls over several servers."""
        self._revisions.clear()
        self._skipped_count = SKIPPED_COUNT


def lock_methods(port: InProcessServer, *, is_proxy: bool = False) -> dict[bytes, Method]:
    """Return the service's methods by gRPC path. Only in a proxy does a read cost a round trip."""
    acquisitions = _Acquisitions(is_proxy)
    return {
        b"/v3lockpb.Lock/Lock": Recipe(port, partial(_lock, acquisitions)),
        b"/v3lockpb.Lock/Unlock": Recipe(port, partial(_unlock, acquisitions)),
    }


async def _lock(
    acquisitions: _Acquisitions, caller: InternalClient, call: Call, message: bytes
) -> None:
    """Respond once the caller holds the lock, or immediately if its lease already holds it."""
    request = parse(lock_pb2.LockRequest, message)
    candidate = await queue_up(caller, request.name, await caller.ensure_lease(request.lease))
    await candidate.acquire(_EXPIRED)
    acquisitions.add(candidate.key, candidate.revision)
    response = lock_pb2.LockResponse(header=candidate.header, key=candidate.key)
    call.reply(response.SerializeToString())


async def _unlock(
    acquisitions: _Acquisitions, caller: InternalClient, call: Call, message: bytes
) -> None:
    """Delete the key that exists now. If that is applied late, it spares the lease's next key."""
    key = parse(lock_pb2.UnlockRequest, message).key
    known = acquisitions.pop(key)
    try:
        if known:
            response = await caller.txn(_removal_of(key, known))
        else:
            # Serializable, so that the deletion is proposed even if the client leaves in a stall.
            found = await caller.read(rpc_pb2.RangeRequest(key=key, serializable=True))
    except RpcError as error:
        if error.text != PERMISSION_DENIED.text:
            raise
        response = await caller.txn(rpc_pb2.TxnRequest(success=[deletion_of(key)]))  # write-only
    else:
        if not known:
            response = await caller.txn(_removal_of(key, _revision_in(found)))
        if not response.succeeded:  # the revision was outdated
            revision = _revision_in(response.responses[0].response_range)
            if known and revision:
                acquisitions.suspend()
            response = await caller.txn(_removal_of(key, revision))
    call.reply(lock_pb2.UnlockResponse(header=response.header).SerializeToString())


def _revision_in(found: "rpc_pb2.RangeResponse") -> int:
    return found.kvs[0].create_revision if found.kvs else 0


def _removal_of(key: bytes, revision: int) -> "rpc_pb2.TxnRequest":
    """Return a transaction that deletes the key if it has this create revision, or reads it."""
    request = guarded(key, revision, deletion_of(key))
    request.failure.add(request_range=rpc_pb2.RangeRequest(key=key))
    return request
