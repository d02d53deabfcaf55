"""The body of a request on its way from the connection to who answers it.

The client's connection feeds it; who answers the request takes what there is, waits for more, or
has it whole.  Who takes slowly makes the client wait.  How large one may be is a setting.
"""

import asyncio
from collections.abc import Callable

from etcdpy.http.receiver import BodyPart
from etcdpy.http.request_head import CHUNKED

#: So much may wait to be taken before the client has to wait.
HELD_BYTES_MAX = 1 << 20


class BodyError(Exception):
    """The body cannot be read whole; `cause` is Go's text."""

    def __init__(self, cause: bytes) -> None:
        super().__init__(cause.decode(errors="replace"))
        self.cause = cause


class Body:
    """A body that is being received; it `is_over` when nothing more of it comes.

    It `is_awaited` as soon as somebody waits for all of it: then it may not stand still.
    """

    __slots__ = (
        "_on_change",
        "_on_over",
        "_parts",
        "_waiter",
        "buffered_bytes",
        "expects_continue",
        "fault",
        "is_awaited",
        "is_chunked",
        "is_over",
        "left_bytes",
    )

    def __init__(
        self, size: int, on_change: Callable[[], None], *, expects_continue: bool = False
    ) -> None:
        """`size` may be CHUNKED; `on_change` is called when it is wanted, and when there is room.

        `expects_continue` says that the client waits with it for a "100 Continue".
        """
        self._on_change = on_change
        self._on_over: Callable[[], None] | None = None
        self._parts: list[bytes | memoryview] = []
        self._waiter: asyncio.Future[None] | None = None
        self.buffered_bytes = 0
        self.is_chunked = size == CHUNKED
        self.left_bytes = 0 if size == CHUNKED else size  # as far as that is known
        self.is_over = False
        self.expects_continue = expects_continue
        self.is_awaited = False
        self.fault = b""  # why it broke off, in Go's words

    @property
    def is_full(self) -> bool:
        """Whether so much waits to be taken that the client has to wait."""
        return self.buffered_bytes > HELD_BYTES_MAX

    @property
    def is_consumed(self) -> bool:
        """Whether nothing more of it is there or will come."""
        return self.is_over and not self._parts

    # What the connection calls

    def feed(self, part: BodyPart) -> None:
        """Take what has come."""
        data = part.data
        if data:
            self._parts.append(data)
            self.buffered_bytes += len(data)
            if not self.is_chunked:
                self.left_bytes -= len(data)
        if part.is_last or part.fault:
            self.end(part.fault)
        else:
            self._wake()

    def end(self, fault: bytes) -> None:
        """Hear that nothing more comes; with a `fault` it is not whole."""
        self.is_over = True
        self.left_bytes = 0
        self.fault = fault
        self._wake()
        on_over, self._on_over = self._on_over, None
        if on_over is not None:
            on_over()

    def abort(self, fault: bytes) -> None:
        """Hear that the client is gone, and its request with it."""
        self._on_over = None
        if not self.is_over:
            self.end(fault)

    # What its reader calls

    def call_when_over(self, on_over: Callable[[], None]) -> None:
        """Have `on_over` called when nothing more comes, unless the client is gone by then."""
        self._on_over = on_over
        self._want()

    def read_available(self) -> bytes:
        """Return what is there."""
        parts = self._parts
        data = bytes(parts[0]) if len(parts) == 1 else b"".join(parts)
        parts.clear()
        self._make_room(len(data))
        return data

    async def read(self, bytes_max: int) -> bytes:
        """Return all of it, or what has come when that is more than `bytes_max`.

        Raises: BodyError.
        """
        self._want()
        parts, size = [], 0
        while size <= bytes_max and not self.is_consumed:
            await self.wait_readable()
            parts.append(self.read_available())
            size += len(parts[-1])
        if self.fault and size <= bytes_max:
            raise BodyError(self.fault)
        return b"".join(parts)

    async def readexactly(self, count: int) -> bytes:
        """Return the next `count` bytes.

        Raises: asyncio.IncompleteReadError if it ends before, BodyError if it breaks off.
        """
        taken: list[bytes | memoryview] = []
        left = count
        while left:
            await self.wait_readable()
            if not self._parts:
                if self.fault:
                    raise BodyError(self.fault)
                raise asyncio.IncompleteReadError(b"".join(taken), count)
            part = self._parts.pop(0)
            if len(part) > left:
                self._parts.insert(0, memoryview(part)[left:])
                part = memoryview(part)[:left]
            taken.append(part)
            left -= len(part)
            self._make_room(len(part))
        return b"".join(taken)

    async def wait_buffered(self) -> bool:
        """Wait until the body is here whole, or as much of it as is held; return whether whole."""
        self._want()
        while not self.is_over and not self.is_full:
            await self._change()
        return self.is_over

    async def wait_readable(self) -> None:
        """Wait until there is something to take, or it is over."""
        while not self.is_over and not self._parts:
            await self._change()

    def _want(self) -> None:
        if not self.is_awaited and not self.is_over:
            self.is_awaited = True
            self._on_change()

    def _make_room(self, size: int) -> None:
        was_full = self.is_full
        self.buffered_bytes -= size
        if was_full and not self.is_full:
            self._on_change()

    async def _change(self) -> None:
        self._waiter = asyncio.get_running_loop().create_future()
        await self._waiter

    def _wake(self) -> None:
        waiter, self._waiter = self._waiter, None
        if waiter is not None and not waiter.done():
            waiter.set_result(None)
