"""Watches on asyncio, which continue when their stream is lost.

The policy is the same as for the blocking `streams.Watcher`. One task polls at a time, but any task
of the same loop may close the watcher. Cancelling a poll loses no response.
"""

import asyncio

from etcdpy.base.system.real_clock import monotonic
from etcdpy.client.core.aio_session import AsyncSession
from etcdpy.client.core.options import CANCELED, CLOSED
from etcdpy.client.core.retry import REQUIRE_LEADER
from etcdpy.client.core.streams import StreamError
from etcdpy.client.core.watches import WATCH_PATH, ConnectionListener, Watches
from etcdpy.http.grpc.client import Stream
from etcdpy.http.grpc.client_call import Status


class AsyncWatcher:
    """Any number of watches on one stream."""

    def __init__(self, session: AsyncSession) -> None:
        self._session = session
        self._is_closed = False
        self._opening: asyncio.Task[None] | None = None
        self._stream: Stream | None = None
        self._endpoint = ""  # of the current stream
        self._reopen_s = 0.0  # the end of the pause after a lost stream
        self._watches = Watches(session.credentials)

    @property
    def cause(self) -> str:
        """Why the last dial has failed, or else why the last stream has ended."""
        return self._session.cause or self._watches.cause

    @property
    def is_connected(self) -> bool:
        """Whether a server has confirmed the watches, and no poll has found the stream lost."""
        return self._watches.is_connected

    def listen(self, listener: ConnectionListener) -> None:
        """Report each change of `is_connected`, from within the poll that finds it."""
        self._watches.listener = listener

    def close(self) -> None:
        """Cancel the stream; the current wait and all later ones raise `StreamError`."""
        self._is_closed = True
        if self._opening is not None:
            self._opening.cancel()
        self._drop()

    def add(self, options: bytes, start_revision: int) -> None:
        """Add a WatchCreateRequest that has no start revision or ID. IDs count from 1."""
        request = self._watches.add(options, start_revision)
        if self._stream is not None:
            self._stream.send(request)

    def position_of(self, watch_id: int) -> int:
        """Return the revision up to which a watch's events have been returned."""
        return self._watches.cursors[watch_id].position

    async def poll(self, deadline_s: float | None = None) -> bytes | None:
        """Return the next WatchResponse, or None at the deadline. Raises: StreamError."""
        while True:
            self._check_open()
            if self._stream is None:
                await self._wait_for_stream(deadline_s)
            if (stream := self._stream) is None:
                return None
            message = await stream.receive(deadline_s)
            self._check_open()
            if message is not None:
                if self._watches.on_response(message):
                    return message
                self._drop()
            elif stream.status is None:
                return None
            else:
                self._recover(stream.status)

    def _recover(self, status: Status) -> None:
        """Prepare to replace a lost stream. Raises: StreamError if the error is final."""
        now_s = monotonic()
        self._stream = None
        pause_s = self._watches.retry_delay_s(self._endpoint, status, now_s, needs_leader=False)
        if pause_s is None or self._session.is_failing_fast:
            raise StreamError(status, self._session.cause)
        if pause_s:  # otherwise only the token has expired
            self._session.balancer.fail_over(self._endpoint)
        self._reopen_s = now_s + pause_s

    def _drop(self) -> None:
        if self._stream is not None:
            self._stream.cancel()
        self._stream = None

    def _check_open(self) -> None:
        """Raises: StreamError if this object or its session is closed."""
        if self._session.is_closed:
            raise StreamError(CLOSED)
        if self._is_closed:
            raise StreamError(CANCELED)

    async def _wait_for_stream(self, deadline_s: float | None) -> None:
        """Wait for the next stream, at most until the deadline.

        The attempt runs in a task that outlives the wait. Otherwise a caller that polls with short
        timeouts would never get its watches back.
        """
        while True:
            if self._opening is None or self._opening.done():
                self._opening = asyncio.create_task(self._open(), name="etcdpy watch")
            timeout_s = None if deadline_s is None else deadline_s - monotonic()
            await asyncio.wait([self._opening], timeout=timeout_s)
            self._check_open()
            if not self._opening.cancelled():  # the host program may cancel any task
                break
        if self._opening.done():
            self._opening.result()  # raises if the task has failed

    async def _open(self) -> None:
        """Open the next stream, which has already ended if the session has given up."""
        session = self._session
        await session.sleep_until(self._reopen_s)
        stream = await session.open(WATCH_PATH, metadata=(REQUIRE_LEADER,))
        self._stream = stream
        self._endpoint = session.balancer.current
        for request in self._watches.resume():
            stream.send(request)
