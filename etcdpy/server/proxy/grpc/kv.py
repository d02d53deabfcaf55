"""The proxy's KV service: serializable reads may use the cache, and all other calls go to a member.

A write invalidates its keys when the call ends, even with an error, because it may have been
applied anyway.
"""

import asyncio
from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.methods import Method
from etcdpy.pb.base import Request
from etcdpy.pb.interval import NO_END, KeyInterval
from etcdpy.pb.requests import (
    DeleteRangeRequest,
    PutRequest,
    read_compaction,
    read_delete_range,
    read_put,
    read_range,
)
from etcdpy.pb.txn import TxnRequest, read_txn
from etcdpy.server.proxy.grpc.cache import RangeCache
from etcdpy.server.proxy.grpc.forwarding import ForwardedMethod
from etcdpy.server.proxy.grpc.headers import revision_of
from etcdpy.server.proxy.grpc.members import Cluster

#: A callback that receives the revision of each response.
RevisionCallback = Callable[[int], None]

#: The methods of Auth after which a caller may no longer be allowed to read a cached response.
_REVOKING: Final = (
    "AuthEnable",
    "UserChangePassword",
    "UserDelete",
    "UserRevokeRole",
    "RoleDelete",
    "RoleGrantPermission",  # a grant can replace READ with WRITE
    "RoleRevokePermission",
)


def kv_methods(
    cluster: Cluster, cache: RangeCache, on_revision: RevisionCallback
) -> dict[bytes, Method]:
    """Return the methods that read and write keys, by their paths."""
    change_all = partial(InvalidatingMethod, lambda _: DeleteRangeRequest(b"\0", NO_END))
    kinds: dict[str, Callable[[Cluster, str, RangeCache, RevisionCallback], Method]] = {
        "KV/Range": Range,
        "KV/Put": partial(InvalidatingMethod, read_put),
        "KV/DeleteRange": partial(InvalidatingMethod, read_delete_range),
        "KV/Txn": partial(InvalidatingMethod, read_txn),
        "KV/Compact": Compact,
        # The proxy does not know which keys a lease holds, so invalidate every key.
        "Lease/LeaseRevoke": change_all,
        **{f"Auth/{name}": change_all for name in _REVOKING},
    }
    paths = {f"/etcdserverpb.{name}": kind for name, kind in kinds.items()}
    return {path.encode(): kind(cluster, path, cache, on_revision) for path, kind in paths.items()}


class _CachingMethod(ForwardedMethod):
    """Base class of the methods that read or invalidate the cache."""

    def __init__(
        self, cluster: Cluster, path: str, cache: RangeCache, on_revision: RevisionCallback
    ) -> None:
        super().__init__(cluster, path)
        self._cache = cache
        self._on_revision = on_revision

    async def forward(self, call: Call, message: bytes) -> bytes:
        """Forward a request and record the revision of its response. Raises: RpcError."""
        response = await super().forward(call, message)
        self._on_revision(revision_of(response))
        return response


class Range(_CachingMethod):
    """The Range method."""

    async def run(self, call: Call, message: bytes) -> None:
        """Respond from the cache, or forward the request and cache the response."""
        request = read_range(message)
        is_serializable, request.serializable = request.serializable, True
        # Responses to linearizable reads are cached too, under the serializable request's key.
        cache_key = call.head.token, request.encode()
        now_s = asyncio.get_running_loop().time()
        if is_serializable:
            cached = self._cache.find(cache_key, now_s)
            if cached is not None:
                call.reply(cached)
                return
        entry = self._cache.add_pending(cache_key, request.interval, request.revision)
        try:
            response = await self.forward(call, message)
            self._cache.store(entry, response, now_s)
        finally:
            self._cache.discard_pending(entry)
        call.reply(response)


class InvalidatingMethod(_CachingMethod):
    """A method that invalidates the cached responses for some keys."""

    def __init__(
        self,
        read: Callable[[bytes], Request],
        cluster: Cluster,
        path: str,
        cache: RangeCache,
        on_revision: RevisionCallback,
    ) -> None:
        super().__init__(cluster, path, cache, on_revision)
        self._read = read

    async def run(self, call: Call, message: bytes) -> None:
        """Forward the request, then invalidate the keys that it may have changed."""
        request = self._read(message)
        try:
            response = await self.forward(call, message)
        finally:
            for interval in _touched_by(request):
                self._cache.invalidate(interval)
        call.reply(response)


class Compact(_CachingMethod):
    """The Compact method."""

    async def run(self, call: Call, message: bytes) -> None:
        """Forward the request, then drop the cached responses for compacted revisions."""
        revision = read_compaction(message).revision
        response = await self.forward(call, message)
        self._cache.compact(revision)
        call.reply(response)


def _touched_by(request: Request | None) -> Iterable[KeyInterval]:
    """Yield the key ranges that a request may change, for both branches of a transaction."""
    if isinstance(request, TxnRequest):
        for operation in request.success + request.failure:
            yield from _touched_by(operation)
    elif isinstance(request, PutRequest):
        yield KeyInterval(request.key)
    elif isinstance(request, DeleteRangeRequest):
        yield request.interval
