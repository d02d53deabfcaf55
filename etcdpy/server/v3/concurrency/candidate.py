"""One call's way through the queue of a lock or an election.

Calls with the same lease share one key: one call creates it, and the others adopt it. A client that
retries makes such calls, and their requests can be applied in any order and arbitrarily late. No
earlier call may delete a key for which a later one reports success. Every call therefore writes the
key, which protects it from a late release (see `release.py`) and from a failed call's clean-up:

    The key                            A clean-up deletes it
    waits behind an older key          always, and an adopter then queues again
    has become the oldest              of its creator, at version 1
    was the oldest from its creation   never

The last row is for etcd's Go `Mutex`, which adopts the key of its lease without writing it.
A key that is the oldest stays so, and a clean-up checks its row in the transaction that deletes.
Mod revisions alone would not do, because a first attempt can adopt the key of its own retry.
A clean-up that has to be repeated can be very late, so it also spares a key that a retry has
rewritten. The first one does not: calls that write together could all leave the key to the others.
Source: spec/v3/lease.md sections 4 and 5.
"""

from typing import Final

from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.methods import RpcError
from etcdpy.pb.errors import LEASE_NOT_FOUND
from etcdpy.pb.generated import kv_pb2, rpc_pb2
from etcdpy.server.v3.concurrency.recipes import (
    BEGIN,
    END,
    CleanUp,
    InternalClient,
    deletion_of,
    guarded,
    if_created_at,
    oldest_of,
)

#: A longer value is not compared, because its second copy would count against the request limit.
#: Observers then see the old value once more before a new one.
COMPARED_BYTES_MAX: Final = 4096


class Candidate:
    """A call whose key is in the queue.

    `queued_header` is the header of its first step, and `header` that of its latest one.
    """

    def __init__(
        self, caller: InternalClient, name: bytes, key: bytes, queued: rpc_pb2.TxnResponse
    ) -> None:
        own = queued.responses[0]
        oldest = queued.responses[1].response_range.kvs
        self.key = key
        self.header = self.queued_header = queued.header
        #: The key as this call found it, or None if this call has created it.
        self.adopted: kv_pb2.KeyValue | None = None if queued.succeeded else _key_value_in(own)
        #: The create revision of the key.
        self.revision = self.adopted.create_revision if self.adopted else queued.header.revision
        self._caller = caller
        self._name = name
        self._must_wait = bool(oldest) and oldest[0].create_revision != self.revision
        version = 1 if self.adopted is None else self.adopted.version + 1
        self._plan_clean_up(rpc_pb2.Compare(target=rpc_pb2.Compare.VERSION, version=version))

    async def write(self, put: rpc_pb2.PutRequest) -> bool:
        """Write the key if it is still in the queue, and return whether it was."""
        response = await self._caller.txn(
            guarded(self.key, self.revision, rpc_pb2.RequestOp(request_put=put))
        )
        self.header = response.header
        self._plan_clean_up(
            rpc_pb2.Compare(target=rpc_pb2.Compare.MOD, mod_revision=self.header.revision)
        )
        return response.succeeded

    def _plan_clean_up(self, own_write: rpc_pb2.Compare) -> None:
        """Set the transactions that undo this call. They may be applied at any time, or twice.

        `own_write` has the version or the mod revision that this call has given the key.
        """
        if not self._must_wait:
            return
        greater = rpc_pb2.Compare.GREATER
        compare = rpc_pb2.Compare
        # The key is the oldest if no key in the queue was created before this revision.
        is_oldest = compare(result=greater, target=compare.CREATE, key=self._name + BEGIN)
        is_oldest.range_end = self._name + END
        is_oldest.create_revision = self.revision - 1
        # The key is kept if all comparisons hold, and deleted otherwise.
        keep = rpc_pb2.TxnRequest(compare=[is_oldest], failure=[deletion_of(self.key)])
        if self.adopted is None:
            keep.compare.add(result=greater, target=compare.VERSION, key=self.key, version=1)
        first = rpc_pb2.RequestOp(request_txn=keep)
        # A repeated clean-up also keeps a key that was written after this call's own write.
        own_write.key = self.key
        own_write.result = greater
        later = rpc_pb2.RequestOp(request_txn=rpc_pb2.TxnRequest(compare=[own_write]))
        later.request_txn.failure.append(first)
        self._caller.clean_up = CleanUp(
            guarded(self.key, self.revision, first), guarded(self.key, self.revision, later)
        )

    async def wait_for_turn(self) -> bool:
        """Return True once the key is the oldest, or False if the key is deleted before that.

        Only the newest of the older keys is watched, so each departure wakes a single waiter.
        """
        if not self._must_wait:
            return True
        while True:
            older = await self._read_predecessor()
            # Read this last: a candidate whose lease has just ended must not win.
            own = await self._caller.read(rpc_pb2.RangeRequest(key=self.key))
            if not own.kvs or own.kvs[0].create_revision != self.revision:
                return False
            if not older.kvs:
                self.header = own.header
                return True
            await self._wait_until_either_is_gone(older.kvs[0].key, older.header.revision)

    async def _wait_until_either_is_gone(self, other_key: bytes, revision: int) -> None:
        async for response in self._caller.watch(other_key, b"", revision, self.key):
            if any(event.type == kv_pb2.Event.DELETE for event in response.events):
                return

    async def _read_predecessor(self) -> rpc_pb2.RangeResponse:
        request = oldest_of(self._name)
        request.sort_order = rpc_pb2.RangeRequest.DESCEND
        request.max_create_revision = self.revision - 1
        return await self._caller.read(request)


async def acquire(
    caller: InternalClient, name: bytes, lease: int, value: bytes | None, expired: str
) -> Candidate:
    """Queue up, and wait until the key is the oldest. With `value` None, a key keeps its value.

    Raises: RpcError, with the text `expired` if the lease ends or a key that this call has created
        is deleted.
    """
    candidate = await queue_up(caller, name, lease, value)
    while True:
        adopted = candidate.adopted
        is_queued = True
        if adopted is not None and value is not None and value != adopted.value:
            put = rpc_pb2.PutRequest(key=candidate.key, value=value, lease=lease)
            is_queued = await candidate.write(put)
        if is_queued and await candidate.wait_for_turn():
            return candidate
        caller.clean_up = None
        if adopted is None:
            raise RpcError(Code.UNKNOWN, expired)
        # The adopted key may have been deleted by the late clean-up or release of an earlier call,
        # so queue up again.
        try:
            candidate = await queue_up(caller, name, lease, value)
        except RpcError as error:
            if error.text == LEASE_NOT_FOUND.text:
                raise RpcError(Code.UNKNOWN, expired) from None
            raise


async def queue_up(
    caller: InternalClient, name: bytes, lease: int, value: bytes | None = None
) -> Candidate:
    """Create or adopt the key of `lease`, and arrange for a clean-up in case the call fails.

    A call that gets no response to this first transaction cannot clean up. It does not know whether
    it has created the key, and the transaction may still be applied after any clean-up.
    It could also undo a later Proclaim, so it leaves the change of a value to a second one.
    """
    key = b"%b%b%x" % (name, BEGIN, lease)
    put = rpc_pb2.RequestOp(request_put=rpc_pb2.PutRequest(key=key, value=value, lease=lease))
    get = rpc_pb2.RequestOp(request_range=rpc_pb2.RangeRequest(key=key))
    oldest = rpc_pb2.RequestOp(request_range=oldest_of(name))
    rewrite = rpc_pb2.RequestOp(
        request_put=rpc_pb2.PutRequest(key=key, ignore_value=True, ignore_lease=True, prev_kv=True)
    )
    if value is not None and len(value) <= COMPARED_BYTES_MAX:
        is_same = rpc_pb2.Compare(target=rpc_pb2.Compare.VALUE, key=key, value=value)
        rewrite = rpc_pb2.RequestOp(
            request_txn=rpc_pb2.TxnRequest(compare=[is_same], success=[rewrite], failure=[get])
        )
    attempt = rpc_pb2.TxnRequest(
        compare=[if_created_at(key, 0)], success=[put, oldest], failure=[rewrite, oldest]
    )
    return Candidate(caller, name, key, await caller.txn(attempt))


def _key_value_in(response: rpc_pb2.ResponseOp) -> kv_pb2.KeyValue:
    """Return an adopted key as the first transaction has found it."""
    if response.HasField("response_txn"):
        response = response.response_txn.responses[0]
    is_put = response.HasField("response_put")
    return response.response_put.prev_kv if is_put else response.response_range.kvs[0]
