"""The reads and writes of `AsyncClient`. Keep them in step with `kv_methods`."""

from collections.abc import Iterable

from etcdpy.api import kv
from etcdpy.api.aio import AsyncCaller
from etcdpy.api.arguments import to_prefix_range, to_range
from etcdpy.api.async_iterators import AsyncListing
from etcdpy.api.coordination.leases import AsyncLease, Lease
from etcdpy.api.paged_read import PagedRead
from etcdpy.api.results import DeleteResult, KeyValue, PutResult, TxnResult
from etcdpy.api.txn import Compare, Operation, txn


class AsyncKvMethods:
    """The base class of `AsyncClient`, whose constructor sets the attributes."""

    _caller: AsyncCaller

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
        return await self._caller.run(kv.get(key, revision, serializable), timeout)

    def get_prefix(
        self,
        prefix: str | bytes,
        *,
        revision: int | None = None,
        serializable: bool = False,
        keys_only: bool = False,
        limit: int | None = None,
        reverse: bool = False,
        timeout: float | None = None,
    ) -> AsyncListing:
        """Return an iterator over the keys with a prefix, in byte order and at one revision.

        The empty prefix selects all keys. `keys_only` leaves the values empty, `limit` is the
        largest number of keys, and `reverse` starts with the last. `timeout` applies to each page.
        """
        read = PagedRead(
            to_prefix_range(prefix),
            revision,
            serializable,
            keys_only=keys_only,
            limit=limit,
            reverse=reverse,
        )
        return AsyncListing(self._caller, read, timeout)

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
        )
        return AsyncListing(self._caller, read, timeout)

    async def count_prefix(
        self,
        prefix: str | bytes,
        *,
        revision: int | None = None,
        serializable: bool = False,
        timeout: float | None = None,
    ) -> int:
        """Return the number of keys with a prefix, without transferring them."""
        return await self._caller.run(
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
        return await self._caller.run(
            kv.count(to_range(start, end), revision, serializable), timeout
        )

    async def put(
        self,
        key: str | bytes,
        value: str | bytes,
        *,
        lease: int | Lease | AsyncLease | None = None,
        prev_kv: bool = False,
        timeout: float | None = None,
    ) -> PutResult:
        """Set the value of a key.

        With `lease` (a lease or its ID), the key is deleted when the lease ends; without it, the
        key loses any lease that it had. `prev_kv` adds the replaced pair to the result.

        Raises: LeaseNotFoundError, NoSpaceError.
        """
        return await self._caller.run(kv.put(key, value, lease, prev_kv), timeout)

    async def delete(
        self, key: str | bytes, *, prev_kv: bool = False, timeout: float | None = None
    ) -> DeleteResult:
        """Delete a key. The result is false if it did not exist; `prev_kv` adds the old pair."""
        return await self._caller.run(kv.delete(kv.single(key), prev_kv), timeout)

    async def delete_prefix(
        self, prefix: str | bytes, *, prev_kv: bool = False, timeout: float | None = None
    ) -> DeleteResult:
        """Delete all keys with a prefix atomically. An empty prefix raises ValueError."""
        return await self._caller.run(kv.delete(kv.deleted_prefix(prefix), prev_kv), timeout)

    async def delete_range(
        self,
        start: str | bytes,
        end: str | bytes | None,
        *,
        prev_kv: bool = False,
        timeout: float | None = None,
    ) -> DeleteResult:
        """Delete the keys with start <= key < end atomically. An end of None is unlimited."""
        return await self._caller.run(kv.delete(to_range(start, end), prev_kv), timeout)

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
        return await self._caller.run(txn(compare, success, failure), timeout)

    async def compact(
        self, revision: int, *, physical: bool = False, timeout: float | None = None
    ) -> None:
        """Discard the history before `revision`. With `physical`, wait until it has been removed.

        Raises: CompactedError if that revision is already compacted, FutureRevisionError.
        """
        await self._caller.run(kv.compact(revision, physical), timeout)
