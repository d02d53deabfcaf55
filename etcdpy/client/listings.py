"""The iterators over the pairs of a key range, which `get_prefix` and `get_range` return."""

from collections.abc import Generator
from typing import Any, Self

from etcdpy.client.arguments import to_timeout_s
from etcdpy.client.paged_read import PagedRead
from etcdpy.client.results import KeyValue
from etcdpy.client.runtime import Runtime, finish
from etcdpy.exceptions import RequestError


class AsyncListing:
    """An asynchronous iterator over the pairs of a key range, like `Listing`.

    It fetches its first page when it is awaited or first iterated.
    """

    __slots__ = ("_read", "_runtime", "_timeout")

    def __init__(self, runtime: Runtime, read: PagedRead, timeout: float | None, /) -> None:
        to_timeout_s(timeout, None)  # raises now if the timeout is invalid
        self._runtime = runtime
        self._read = read
        self._timeout = timeout

    @property
    def revision(self) -> int:
        """The revision of the snapshot. Watch from `revision + 1` to get every later change."""
        if not self._read.revision:
            raise RuntimeError("the revision is not known yet; await or iterate the listing first")
        return self._read.revision

    def __await__(self) -> Generator[Any, None, Self]:
        return self._fill().__await__()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> KeyValue:
        if not self._read.kvs:
            await self._fill()
            if not self._read.kvs:
                raise StopAsyncIteration
        return self._read.kvs.popleft()

    def __repr__(self) -> str:
        return self._read.describe("AsyncListing")

    async def _fill(self) -> Self:
        while self._read.needs_page:
            try:
                await self._runtime.run(self._read.next_call(), self._timeout)
            except RequestError as error:
                if not self._read.should_retry(error):
                    raise
        return self


class Listing:
    """An iterator over the pairs of a key range, from `Client.get_prefix` or `Client.get_range`.

    It fetches one page at a time, all at the same revision, so it is a consistent snapshot. If that
    revision is compacted meanwhile, the iteration raises CompactedError. After any other error, it
    can be continued.
    """

    __slots__ = ("_fill", "_read")

    def __init__(self, twin: AsyncListing, /) -> None:
        self._read = twin._read  # noqa: SLF001 - its own twin
        self._fill = twin._fill  # noqa: SLF001 - its own twin
        finish(self._fill())

    @property
    def revision(self) -> int:
        """The revision of the snapshot. Watch from `revision + 1` to get every later change."""
        return self._read.revision

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> KeyValue:
        if not self._read.kvs:
            finish(self._fill())
            if not self._read.kvs:
                raise StopIteration
        return self._read.kvs.popleft()

    def __repr__(self) -> str:
        return self._read.describe("Listing")
