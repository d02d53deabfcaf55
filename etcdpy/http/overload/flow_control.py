"""Flow control for long responses to slow clients."""

import asyncio
from collections.abc import Callable

from etcdpy.http.exchange import Exchange


class FlowControl:
    """The responder of an exchange whose handler is a coroutine, which awaits `drain`."""

    def __init__(
        self,
        exchange: Exchange,
        on_disconnect: Callable[[], None] | None = None,
        on_shutdown: Callable[[], None] | None = None,
    ) -> None:
        """`on_disconnect` is called when the client disconnects.

        As in etcd, it is also called on a half-close, which looks the same as a closed socket.
        Without `on_shutdown`, a server that stops waits for the response.
        """
        self._on_disconnect = on_disconnect
        self._on_shutdown = on_shutdown
        self._resumed: asyncio.Event | None = None  # only while the response is paused
        if exchange.connection.is_writing_paused:
            self.pause_writing()
        exchange.responder = self
        if exchange.connection.is_half_closed:
            self.on_half_close()

    async def drain(self) -> None:
        """Wait until the client has read enough of the response, or has disconnected."""
        if self._resumed is not None:
            await self._resumed.wait()

    def pause_writing(self) -> None:
        """Pause the response because the client has stopped reading."""
        if self._resumed is None:
            self._resumed = asyncio.Event()

    def resume_writing(self) -> None:
        """Resume the response because the client is reading again."""
        resumed, self._resumed = self._resumed, None
        if resumed is not None:
            resumed.set()

    def on_disconnect(self) -> None:
        """Wake the handler, and call `on_disconnect`."""
        self.resume_writing()
        if self._on_disconnect is not None:
            self._on_disconnect()

    def on_half_close(self) -> None:
        """Call `on_disconnect` if there is one; otherwise the response continues."""
        if self._on_disconnect is not None:
            self._on_disconnect()

    def on_shutdown(self) -> None:
        """Call `on_shutdown` if there is one."""
        if self._on_shutdown is not None:
            self._on_shutdown()
