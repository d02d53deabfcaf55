"""A server connection without a socket. It runs on the test's loop, whose time may be virtual."""

import asyncio
from typing import Any

from etcdpy.http.http1.connection import Connection
from etcdpy.http.overload.limit_tracking import Limits
from etcdpy.http.sockets.acceptor import CLEARTEXT
from etcdpy.server.member.route_tables import CLIENT_ROUTES
from etcdpy.server.router import Router
from tests.http.backend import TreeBackend


class Transport(asyncio.Transport):
    """Counts the bytes written, and pauses the writer once `full_bytes` of them are unread."""

    def __init__(self, full_bytes: int | None = None) -> None:
        super().__init__()
        self._full_bytes = full_bytes
        self.connection: Connection | None = None
        self.written_bytes = 0
        self._read_bytes = 0  # the total written so far
        self.is_held = False  # whether the server has paused reading
        self.is_closed = False

    def read(self) -> None:
        """Consume everything that was written, as the client would."""
        was_full = self._is_full()
        self._read_bytes = self.written_bytes
        if was_full:
            assert self.connection is not None
            self.connection.resume_writing()

    def _is_full(self) -> bool:
        return self._full_bytes is not None and self.get_write_buffer_size() >= self._full_bytes

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return default

    def get_write_buffer_size(self) -> int:
        return 0 if self._full_bytes is None else self.written_bytes - self._read_bytes

    def write(self, data: bytes | bytearray | memoryview) -> None:
        was_full = self._is_full()
        self.written_bytes += len(data)
        if self._is_full() and not was_full:
            assert self.connection is not None
            self.connection.pause_writing()

    def is_closing(self) -> bool:
        return self.is_closed

    def close(self) -> None:
        self.is_closed = True

    def abort(self) -> None:
        self.is_closed = True

    def can_write_eof(self) -> bool:
        return False

    def pause_reading(self) -> None:
        self.is_held = True

    def resume_reading(self) -> None:
        self.is_held = False


async def connect(
    backend: TreeBackend,
    transport: Transport,
    limits: Limits | None = None,
) -> tuple[Router, Connection]:
    """Return a server and its new connection over `transport`. The caller stops the server."""
    server = Router(backend, CLIENT_ROUTES, limits=limits or Limits())
    server.read_budget.clock = server.loop.time
    await server.start([])
    server.set_ready()
    connection = server._make_http1(CLEARTEXT)
    transport.connection = connection
    connection.connection_made(transport)
    return server, connection
