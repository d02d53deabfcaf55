"""Pace: a client that takes a long answer, and may be slower than who makes it."""

import asyncio
from collections.abc import Callable

from etcdpy.http.exchange import Exchange


class FlowControl:
    """Holds an exchange, so that what answers it can wait until its client reads."""

    def __init__(self, exchange: Exchange, on_disconnect: Callable[[], None] | None = None) -> None:
        """`on_disconnect` is called when the client is gone.

        Who sends nothing more counts as gone then, as with etcd: a closed socket looks the same.
        """
        self._on_disconnect = on_disconnect
        self._is_writable = asyncio.Event()
        if not exchange.connection.is_writing_paused:
            self._is_writable.set()
        exchange.responder = self
        if exchange.connection.is_half_closed:
            self.on_half_close()

    async def drain(self) -> None:
        """Wait while the client does not take what was sent, or until it is gone."""
        await self._is_writable.wait()

    def pause_writing(self) -> None:
        """Hear that the client does not read."""
        self._is_writable.clear()

    def resume_writing(self) -> None:
        """Hear that it reads again."""
        self._is_writable.set()

    def on_disconnect(self) -> None:
        """Hear that the client is gone."""
        self._is_writable.set()
        if self._on_disconnect is not None:
            self._on_disconnect()

    def on_half_close(self) -> None:
        """Go on, unless somebody wants to know: who sends nothing more still gets its answer."""
        if self._on_disconnect is not None:
            self._on_disconnect()
