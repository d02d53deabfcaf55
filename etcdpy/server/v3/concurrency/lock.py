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
from etcdpy.server.v3.concurrency.candidate import acquire
from etcdpy.server.v3.concurrency.recipes import InternalClient, Recipe, deletion_of
from etcdpy.server.v3.concurrency.release import Releases
from etcdpy.server.v3.messages import parse

_EXPIRED: Final = "mutex: session is expired"


def lock_methods(port: InProcessServer, *, is_proxy: bool = False) -> dict[bytes, Method]:
    """Return the service's methods by gRPC path."""
    releases = Releases(is_proxy=is_proxy)
    return {
        b"/v3lockpb.Lock/Lock": Recipe(port, partial(_lock, releases)),
        b"/v3lockpb.Lock/Unlock": Recipe(port, partial(_unlock, releases)),
    }


async def _lock(releases: Releases, caller: InternalClient, call: Call, message: bytes) -> None:
    """Respond once the caller holds the lock, or immediately if its lease already holds it."""
    request = parse(lock_pb2.LockRequest, message)
    lease = await caller.ensure_lease(request.lease)
    candidate = await acquire(caller, request.name, lease, None, _EXPIRED)
    releases.observe(candidate.header)
    response = lock_pb2.LockResponse(header=candidate.header, key=candidate.key)
    call.reply(response.SerializeToString())


async def _unlock(releases: Releases, caller: InternalClient, call: Call, message: bytes) -> None:
    """Delete the key. If that is applied late, it spares the lease's next acquisition."""
    key = parse(lock_pb2.UnlockRequest, message).key
    try:
        header = await releases.release(caller, key)
    except RpcError as error:
        if error.text != PERMISSION_DENIED.text:
            raise
        # A comparison needs read permission, which etcd does not require for Unlock.
        header = (await caller.txn(rpc_pb2.TxnRequest(success=[deletion_of(key)]))).header
    call.reply(lock_pb2.UnlockResponse(header=header).SerializeToString())
