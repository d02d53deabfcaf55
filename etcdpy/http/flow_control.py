"""Flow control for long responses to slow clients."""

import asyncio
from collections.abc import Callable

from etcdpy.http.exchange import Exchange


class FlowControl:
    """The responder of an exchange whose handler is a coroutine, which awaits `drain`."""

    def __init__(self, exchange: Exchange, on_disconnect: Callable[[], None] | None = None) -> None:
        """`on_disconnect` is called when the client disconnects.

        As in etcd, it is also called on a half-close, which looks the same as a closed socket.
        """
        self._on_disconnect = on_disconnect
        self._is_writable = asyncio.Event()
        if not exchange.connection.is_writing_paused:
            self._is_writable.set()
        exchange.responder = self
        if exchange.connection.is_half_closed:
            self.on_half_close()

    async def drain(self) -> None:
        """Wait until the client has read enough of the response, or has disconnected."""
        await self._is_writable.wait()

    def pause_writing(self) -> None:
        """Pause the response because the client has stopped reading."""
        self._is_writable.clear()

    def resume_writing(self) -> None:
        """Resume the response because the client is reading again."""
        self._is_writable.set()

    def on_disconnect(self) -> None:
        """Wake the handler, and call `on_disconnect`."""
        self._is_writable.set()
        if self._on_disconnect is not None:
            self._on_disconnect()

    def on_half_close(self) -> None:
        """Call `on_disconnect` if there is one; otherwise the response continues."""
        if self._on_disconnect is not None:
            self._on_disconnect()
