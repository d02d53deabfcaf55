"""The reads and writes of `AsyncClient` and `Client`."""

from collections.abc import Callable, Iterable
from typing import Literal

from etcdpy.client import kv, writes
from etcdpy.client.arguments import to_prefix_range, to_range
from etcdpy.client.coordination.leases import AsyncLease, Lease
from etcdpy.client.listings import AsyncListing, Listing
from etcdpy.client.paged_read import PagedRead, RevisionFilter
from etcdpy.client.results import DeleteResult, GetResult, KeyValue, PutResult, TxnResult
from etcdpy.client.runtime import Runtime
from etcdpy.client.twins import blocking, converting
from etcdpy.client.txn import Compare, Operation, txn


class AsyncKvMethods:
    """The base class of `AsyncClient`, whose constructor sets the runtime."""

    _runtime: Runtime

    async def get(
        self,
        key: str | bytes,
        *,
        revision: int | None = None,
        serializable: bool = False,
        timeout: float | None = None,
    ) -> KeyValue | None:
        """Return a key with its value, or None if it does not exist.

        `revision` reads the key as it was then. A `serializable` read is served by one member
        without a quorum, so it is faster but may be stale.

        Raises: CompactedError or FutureRevisionError if `revision` is not available.
        """
        return await self._runtime.run(kv.get(key, revision, serializable), timeout)

    async def get_result(
        self,
        key: str | bytes,
        *,
        revision: int | None = None,
        serializable: bool = False,
        timeout: float | None = None,
    ) -> GetResult:
        """Like `get`, but the result has the revision of the read, even if the key is missing."""
        return await self._runtime.run(kv.get_result(key, revision, serializable), timeout)

    def get_prefix(
        self,
        prefix: str | bytes,
        *,
        revision: int | None = None,
        serializable: bool = False,
        keys_only: bool = False,
        limit: int | None = None,
        reverse: bool = False,
        sort_by: Literal["key", "value", "version", "create_revision", "mod_revision"] = "key",
        min_mod_revision: int | None = None,
        max_mod_revision: int | None = None,
        min_create_revision: int | None = None,
        max_create_revision: int | None = None,
        timeout: float | None = None,
    ) -> AsyncListing:
        """Return an iterator over the keys with a prefix, in byte order and at one revision.

        The empty prefix selects all keys. `keys_only` leaves the values empty, `limit` is the
        largest number of keys, and `reverse` starts with the last. `timeout` applies to each page.

        `sort_by` orders the pairs by another field. Unless `limit` is at most 500, the client then
        fetches the whole range before it returns the first pair. The `min_` and `max_` arguments
        select pairs by their revisions, inclusively. `limit` applies after filtering and sorting.
        """
        read = PagedRead(
            to_prefix_range(prefix),
            revision,
            serializable,
            keys_only=keys_only,
            limit=limit,
            reverse=reverse,
            sort_by=sort_by,
            revisions=RevisionFilter(
                min_mod_revision, max_mod_revision, min_create_revision, max_create_revision
            ),
        )
        return AsyncListing(self._runtime, read, timeout)

    def get_range(
        self,
        start: str | bytes,
        end: str | bytes | None,
        *,
        revision: int | None = None,
        serializable: bool = False,
        keys_only: bool = False,
        limit: int | None = None,
        reverse: bool = False,
        sort_by: Literal["key", "value", "version", "create_revision", "mod_revision"] = "key",
        min_mod_revision: int | None = None,
        max_mod_revision: int | None = None,
        min_create_revision: int | None = None,
        max_create_revision: int | None = None,
        timeout: float | None = None,
    ) -> AsyncListing:
        """Like `get_prefix`, for the keys with start <= key < end. An end of None is unlimited."""
        read = PagedRead(
            to_range(start, end),
            revision,
            serializable,
            keys_only=keys_only,
            limit=limit,
            reverse=reverse,
            sort_by=sort_by,
            revisions=RevisionFilter(
                min_mod_revision, max_mod_revision, min_create_revision, max_create_revision
            ),
        )
        return AsyncListing(self._runtime, read, timeout)

    async def count_prefix(
        self,
        prefix: str | bytes,
        *,
        revision: int | None = None,
        serializable: bool = False,
        timeout: float | None = None,
    ) -> int:
        """Return the number of keys with a prefix, without transferring them."""
        return await self._runtime.run(
            kv.count(to_prefix_range(prefix), revision, serializable), timeout
        )

    async def count_range(
        self,
        start: str | bytes,
        end: str | bytes | None,
        *,
        revision: int | None = None,
        serializable: bool = False,
        timeout: float | None = None,
    ) -> int:
        """Return the number of keys with start <= key < end. An end of None is unlimited."""
        return await self._runtime.run(
            kv.count(to_range(start, end), revision, serializable), timeout
        )

    async def put(
        self,
        key: str | bytes,
        value: str | bytes,
        *,
        lease: int | Lease | AsyncLease | None = None,
        ttl: float | None = None,
        prev_kv: bool = False,
        timeout: float | None = None,
    ) -> PutResult:
        """Set the value of a key.

        With `lease` (a lease or its ID), the key is deleted when the lease ends; without it, the
        key loses any lease that it had. `prev_kv` adds the replaced pair to the result.

        With `ttl` instead, the key is deleted after that many seconds, rounded up and raised to the
        server's minimum (2 by default). Each such call grants a lease, which is not renewed.

        Raises: LeaseNotFoundError, NoSpaceError.
        """
        if ttl is None:
            return await self._runtime.run(kv.put(key, value, lease, prev_kv), timeout)
        return await writes.put_with_ttl(
            self._runtime, key, value, lease=lease, ttl=ttl, prev_kv=prev_kv, timeout=timeout
        )

    async def put_if_absent(
        self,
        key: str | bytes,
        value: str | bytes,
        *,
        lease: int | Lease | AsyncLease | None = None,
        ttl: float | None = None,
        timeout: float | None = None,
    ) -> bool:
        """Like `put`, but only if the key does not exist. Return whether it was created."""
        return await writes.put_if_absent(
            self._runtime, key, value, lease=lease, ttl=ttl, timeout=timeout
        )

    async def update(
        self,
        key: str | bytes,
        function: Callable[[bytes | None], str | bytes],
        *,
        timeout: float | None = None,
    ) -> KeyValue:
        """Atomically replace a key's value with `function(value)`, and return the new pair.

        `function` gets None if the key does not exist. It is called again whenever another client
        has changed the key meanwhile, so it should have no side effects. If it raises, nothing is
        written. The key keeps its lease. `timeout` covers all attempts.

        The update is never applied twice. If a response is lost and the client cannot establish
        the outcome, the error has `may_have_applied` set.
        """
        return await writes.update(self._runtime, key, function, timeout)

    async def delete(
        self, key: str | bytes, *, prev_kv: bool = False, timeout: float | None = None
    ) -> DeleteResult:
        """Delete a key. The result is false if it did not exist; `prev_kv` adds the old pair."""
        return await self._runtime.run(kv.delete(kv.single(key), prev_kv), timeout)

    async def delete_prefix(
        self, prefix: str | bytes, *, prev_kv: bool = False, timeout: float | None = None
    ) -> DeleteResult:
        """Delete all keys with a prefix atomically. An empty prefix raises ValueError."""
        return await self._runtime.run(kv.delete(kv.deleted_prefix(prefix), prev_kv), timeout)

    async def delete_range(
        self,
        start: str | bytes,
        end: str | bytes | None,
        *,
        prev_kv: bool = False,
        timeout: float | None = None,
    ) -> DeleteResult:
        """Delete the keys with start <= key < end atomically. An end of None is unlimited."""
        return await self._runtime.run(kv.delete(to_range(start, end), prev_kv), timeout)

    async def txn(
        self,
        *,
        compare: Iterable[Compare] = (),
        success: Iterable[Operation] = (),
        failure: Iterable[Operation] = (),
        timeout: float | None = None,
    ) -> TxnResult:
        """Atomically execute `success` if all comparisons hold, and otherwise `failure`.

        This creates a key, or reads it if it already exists:

            txn(compare=[Key("a").version == 0], success=[Put("a", "1")], failure=[Get("a")])
        """
        return await self._runtime.run(txn(compare, success, failure), timeout)

    async def compact(
        self, revision: int, *, physical: bool = False, timeout: float | None = None
    ) -> None:
        """Discard the history before `revision`. With `physical`, wait until it has been removed.

        Raises: CompactedError if that revision is already compacted, FutureRevisionError.
        """
        await self._runtime.run(kv.compact(revision, physical), timeout)


class KvMethods:
    """The base class of `Client`, whose constructor sets the runtime."""

    _runtime: Runtime

    get = blocking(AsyncKvMethods.get)
    get_result = blocking(AsyncKvMethods.get_result)
    get_prefix = converting(AsyncKvMethods.get_prefix, Listing)
    get_range = converting(AsyncKvMethods.get_range, Listing)
    count_prefix = blocking(AsyncKvMethods.count_prefix)
    count_range = blocking(AsyncKvMethods.count_range)
    put = blocking(AsyncKvMethods.put)
    put_if_absent = blocking(AsyncKvMethods.put_if_absent)
    update = blocking(AsyncKvMethods.update)
    delete = blocking(AsyncKvMethods.delete)
    delete_prefix = blocking(AsyncKvMethods.delete_prefix)
    delete_range = blocking(AsyncKvMethods.delete_range)
    txn = blocking(AsyncKvMethods.txn)
    compact = blocking(AsyncKvMethods.compact)
