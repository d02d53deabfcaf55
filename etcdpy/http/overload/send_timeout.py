"""The send timeout, which disconnects clients that have stopped reading.

Even a closed transport waits for the client to read its buffer. So the timeout keeps running until
the transport has drained or is aborted, whatever the state of the connection.
"""

import asyncio

from etcdpy.http.overload.limit_tracking import Limit, LimitCounts, Limits


class SendTimeout:
    """Aborts a full transport if its client reads nothing for `Limits.send_timeout_s`.

    It runs from `start` to `stop`, and can be started again.
    """

    __slots__ = ("_left_bytes", "_loop", "_reached", "_timeout_s", "_timer", "_transport")

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        transport: asyncio.WriteTransport,
        limits: Limits,
        reached: LimitCounts,
    ) -> None:
        self._loop = loop
        self._transport = transport
        self._timeout_s = limits.send_timeout_s
        self._reached = reached
        self._left_bytes = 0
        self._timer: asyncio.TimerHandle | None = None

    def start(self) -> None:
        """Start the timeout because the transport's write buffer is full."""
        if self._timer is None and self._timeout_s is not None:
            self._left_bytes = self._transport.get_write_buffer_size()
            self._timer = self._loop.call_later(self._timeout_s, self._check_progress)

    def stop(self) -> None:
        """Stop the timeout because the transport has drained or is lost."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _check_progress(self) -> None:
        self._timer = None
        if self._transport.get_write_buffer_size() < self._left_bytes:
            self.start()
        else:
            self._reached[Limit.SEND_TIMEOUT] += 1
            self._transport.abort()
