"""The buffer for a request body, between the connection and the handler.

The connection feeds the buffer. The handler reads the available bytes, waits for more, or reads the
whole body. If the handler reads slowly, backpressure slows the client down. The limit on the total
size of a body is a setting, and is not enforced here.
"""

import asyncio
from collections.abc import Callable, Hashable

from etcdpy.base.loops import running_loop
from etcdpy.http.http1.receiver import BodyPart
from etcdpy.http.messages.request_head import CHUNKED
from etcdpy.http.overload.large_requests import (
    SMALL_BYTES_MAX,
    UNKNOWN_BYTES,
    Account,
    Claim,
    LargeRequests,
)

#: The connection stops reading from the client while more than this is buffered.
BUFFERED_BYTES_MAX = 1 << 20


class BodyError(Exception):
    """The body cannot be read completely; `cause` is Go's error text."""

    def __init__(self, cause: bytes) -> None:
        super().__init__(cause.decode(errors="replace"))
        self.cause = cause


class Body:
    """A request body that is being received.

    `is_over` is true once no more bytes will arrive. `is_awaited` is true once the handler waits
    for the complete body; from then on the body timeout applies.
    """

    __slots__ = (
        "_claim",
        "_on_change",
        "_on_over",
        "_parts",
        "_reject",
        "_waiter",
        "account",
        "buffered_bytes",
        "error_text",
        "expects_continue",
        "is_awaited",
        "is_chunked",
        "is_delayed",
        "is_over",
        "left_bytes",
        "received_bytes",
    )

    def __init__(
        self, size: int, on_change: Callable[[], None], *, expects_continue: bool = False
    ) -> None:
        """`size` may be CHUNKED.

        `on_change` is called when the handler starts waiting for the body, and when a full buffer
        has free space again. `expects_continue` means that the client sends the body only after a
        "100 Continue".
        """
        self._claim: Claim | None = None
        self._reject: Callable[[], None] | None = None
        self.account: Account | None = None  # set if the connection carries other requests too
        self._on_change = on_change
        self._on_over: Callable[[], None] | None = None
        self._parts: list[bytes | memoryview] = []
        self._waiter: asyncio.Future[None] | None = None
        self.buffered_bytes = self.received_bytes = 0
        self.is_chunked = size == CHUNKED
        self.left_bytes = 0 if size == CHUNKED else size  # 0 if the size is unknown
        self.is_over = False
        self.expects_continue = expects_continue
        self.is_awaited = False
        self.is_delayed = False  # the server has made it wait, without reading the socket
        self.error_text = b""  # Go's error text if the body is truncated or malformed

    @property
    def is_held(self) -> bool:
        """Whether the body waits for its share of the server's memory."""
        return self._claim is not None and self._claim.is_waiting

    @property
    def is_incomplete(self) -> bool:
        """Whether the body waits for its client."""
        return not self.is_over

    @property
    def is_full(self) -> bool:
        """Whether the buffer is full, so that the connection has to stop reading."""
        return self.buffered_bytes > (SMALL_BYTES_MAX if self.is_held else BUFFERED_BYTES_MAX)

    @property
    def is_consumed(self) -> bool:
        """Whether the body has ended and all of it has been read."""
        return self.is_over and not self._parts

    # Called by the connection

    def feed(self, part: BodyPart) -> None:
        """Add a received part of the body."""
        data = part.data
        claim = self._claim
        if data:
            self._parts.append(data)
            self.buffered_bytes += len(data)
            self.received_bytes += len(data)
            if not self.is_chunked:
                self.left_bytes -= len(data)
            if claim is not None and not claim.hold(claim.arrived_bytes + len(data)):
                running_loop().call_soon(self.on_stall)  # the connection is reading
        if part.is_last or part.error_text:
            self.end(part.error_text)
        else:
            self._wake()

    def end(self, error_text: bytes) -> None:
        """Mark the end of the body. A non-empty `error_text` means that it is incomplete."""
        self.is_over = True
        self.left_bytes = 0
        self.error_text = error_text
        self._wake()
        on_over, self._on_over = self._on_over, None
        if on_over is not None:
            on_over()

    def abort(self, error_text: bytes) -> None:
        """End the body because the client has disconnected, without calling `on_over`."""
        self._on_over = None
        self.release()
        if not self.is_over:
            self.end(error_text)

    def release(self) -> None:
        """Give back the memory that `claim` has obtained."""
        claim = self._claim
        self._claim = None
        self._reject = None
        if claim is not None:
            claim.release()
            self._wake()

    def on_granted(self) -> None:
        """Continue, because there is memory for the body."""
        self._wake()

    def on_stall(self) -> None:
        """Reject the request, because others need its memory."""
        if self._reject is not None:
            self._reject()

    # Called by the handler

    async def claim(
        self, memory: LargeRequests, client: Hashable, bytes_max: int, reject: Callable[[], None]
    ) -> None:
        """Wait until the server has memory to receive the body, unless it turns out to be small."""
        if self.is_chunked:
            self._want()
            while not self.is_over and self.buffered_bytes <= min(SMALL_BYTES_MAX, bytes_max):
                await self._change()
        is_unknown = self.is_chunked and not self.is_over
        expected_bytes = UNKNOWN_BYTES if is_unknown else self.buffered_bytes + self.left_bytes
        size = min(expected_bytes, bytes_max)
        if size <= SMALL_BYTES_MAX or self.error_text:
            return
        self._claim = Claim(memory, self, client, self.account)
        self._reject = reject
        await self._receive(self._claim, size, self.buffered_bytes)

    async def _receive(self, claim: Claim, size: int, arrived_bytes: int) -> None:
        if not self.is_over:
            claim.receive(size)
        if not claim.hold(arrived_bytes):
            self.on_stall()
        self._on_change()
        while claim.is_waiting and not self.is_over:
            self.is_delayed = True
            await self._change()
        self._on_change()

    def call_when_complete(self, on_over: Callable[[], None]) -> None:
        """Call `on_over` when the body has ended, unless the client disconnects first."""
        self._on_over = on_over
        self._want()

    def read_available(self) -> bytes:
        """Remove and return the buffered bytes."""
        parts = self._parts
        data = bytes(parts[0]) if len(parts) == 1 else b"".join(parts)
        parts.clear()
        self._make_room(len(data))
        return data

    async def read(self, bytes_max: int) -> bytes:
        """Return the whole body, or what has been read as soon as that exceeds `bytes_max`.

        Raises: BodyError.
        """
        self._want()
        parts = []
        size = 0
        while size <= bytes_max and not self.is_consumed:
            await self.wait_readable()
            part = self.read_available()
            parts.append(part)
            size_before = size
            size += len(part)
            # A chunked body first claims only `UNKNOWN_BYTES`. Past that, it claims its limit.
            has_outgrown = self.is_chunked and size_before <= UNKNOWN_BYTES < size
            if has_outgrown and self._claim is not None:
                await self._receive(self._claim, bytes_max, size)
        if self.error_text and size <= bytes_max:
            raise BodyError(self.error_text)
        while size <= bytes_max and self._claim is not None and not self._claim.serve():
            self._on_change()  # the connection counts a body that waits
            await self._change()
            self._on_change()
        return b"".join(parts)

    async def readexactly(self, count: int) -> bytes:
        """Return the next `count` bytes.

        Raises: asyncio.IncompleteReadError if the body is shorter, BodyError if it is truncated or
            malformed.
        """
        parts: list[bytes | memoryview] = []
        left = count
        while left:
            await self.wait_readable()
            if not self._parts:
                if self.error_text:
                    raise BodyError(self.error_text)
                raise asyncio.IncompleteReadError(b"".join(parts), count)
            part = self._parts.pop(0)
            if len(part) > left:
                self._parts.insert(0, memoryview(part)[left:])
                part = memoryview(part)[:left]
            parts.append(part)
            left -= len(part)
            self._make_room(len(part))
        return b"".join(parts)

    async def wait_buffered(self) -> bool:
        """Wait until the body has ended or the buffer is full; return whether it has ended."""
        self._want()
        while not self.is_over and not self.is_full:
            await self._change()
        return self.is_over

    async def wait_readable(self) -> None:
        """Wait until bytes are available or the body has ended."""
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
