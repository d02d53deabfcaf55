"""A client of the gateway that speaks and hears by WebSocket, as browsers do: each text a message.

The library that knows the protocol comes with the extra `websocket`.
Source: spec/v3/gateway.md section 2; RFC 6455.
"""

import asyncio
import traceback
from importlib import import_module
from typing import Any, Final, cast

from etcdpy.http.body_buffer import BodyError
from etcdpy.http.exchange import Exchange
from etcdpy.http.flow_control import FlowControl
from etcdpy.http.grpc.client import Stream
from etcdpy.http.grpc.client_connection import Status
from etcdpy.http.wire import TEXT_TYPE, Response
from etcdpy.v3.gateway.json_codec import write_stream_error
from etcdpy.v3.gateway.streaming import Splitter

_MISSING: Final = Response(
    501, TEXT_TYPE, b"WebSockets need a library: pip install 'etcdpy-server[websocket]'\n"
)
_BAD_ORIGIN: Final = Response(403, TEXT_TYPE, b"Access from this origin is not allowed\n")
#: So much may wait to be passed on before the client has to wait.
_WAITING_BYTES_MAX: Final = 1 << 20


def is_wanted(exchange: Exchange) -> bool:
    """Tell whether a request is to become a WebSocket."""
    head = exchange.head
    return head.method == "GET" and head.fields.headers.get("Upgrade", "").lower() == "websocket"


def accept(exchange: Exchange, stream: Stream, text_bytes_max: int) -> "WebSocketClient | None":
    """Take the connection over; None when the request was refused."""
    headers, socket = exchange.head.fields.headers, exchange.connection.transport
    if headers.get("Origin") and not exchange.cors:
        exchange.respond(_BAD_ORIGIN)
        return None
    try:
        server = import_module("websockets.server")
    except ImportError:
        exchange.respond(_MISSING)
        return None
    protocol = server.ServerProtocol(max_size=text_bytes_max)
    lines = [f"{name}: {value}" for name, value in headers.items()]  # the library reads them anew
    protocol.receive_data(
        "\r\n".join(["GET / HTTP/1.1", *lines, "", ""]).encode("latin-1", "replace")
    )
    events = protocol.events_received()
    if not events:
        exchange.reject(400)
        _discard(protocol)
        return None
    response = protocol.accept(events[0])
    if response.status_code != 101 or socket is None:
        exchange.respond(Response(response.status_code, TEXT_TYPE, bytes(response.body or b"")))
        if protocol.handshake_exc is not None:
            traceback.clear_frames(protocol.handshake_exc.__traceback__)  # they refer back to it
        _discard(protocol)
        _discard(events[0])
        return None
    protocol.send_response(response)
    return WebSocketClient(exchange, stream, protocol, socket, text_bytes_max)


def _discard(thing: object) -> None:
    """Empty an object of the library, which is in reference cycles with its parser or errors."""
    vars(thing).clear()


class WebSocketClient(asyncio.Protocol):
    """The connection, which HTTP has let go of."""

    def __init__(
        self,
        exchange: Exchange,
        stream: Stream,
        protocol: Any,
        socket: asyncio.Transport,
        text_bytes_max: int,
    ) -> None:
        """`protocol` is the library's, with the answer that accepts the client."""
        self._pace = FlowControl(exchange, on_disconnect=stream.cancel)
        self._protocol = protocol
        self._socket = socket
        self._splitter = Splitter()
        self._text_bytes_max = text_bytes_max
        self._text = b""  # whole values that wait to be passed on
        self._has_input = asyncio.Event()
        self._is_over = False
        self._is_fragmented = False  # a text has begun and its last frame has not been sent
        # HTTP's side hears on of the socket: it keeps lists, and tells the pace.
        self._http = cast(asyncio.Protocol, socket.get_protocol())
        socket.set_protocol(self)
        self._flush()

    # What the socket calls

    def data_received(self, data: bytes) -> None:
        """Take frames; the library answers pings and what is against the rules."""
        self._protocol.receive_data(data)
        parts = []
        for frame in self._protocol.events_received():
            if frame.opcode.name in ("TEXT", "BINARY", "CONT"):
                parts.append(frame.data)
            elif frame.opcode.name == "CLOSE":
                self._is_over = True
        self._text += self._splitter.feed(b"".join(parts))
        self._flush()
        self._has_input.set()
        if len(self._text) > _WAITING_BYTES_MAX or self._is_too_long:
            self._socket.pause_reading()

    def eof_received(self) -> bool:
        """End with a client that ends."""
        self._is_over = True
        self._has_input.set()
        return False

    def pause_writing(self) -> None:
        """Hear that the client does not read."""
        self._http.pause_writing()

    def resume_writing(self) -> None:
        """Hear that it reads again."""
        self._http.resume_writing()

    def connection_lost(self, exc: Exception | None) -> None:
        """Hear that the client is gone."""
        self._is_over = True
        self._has_input.set()
        self._http.connection_lost(exc)
        _discard(self._protocol)

    # What the call's side calls

    @property
    def _is_too_long(self) -> bool:
        """Whether a value has begun that nobody will take."""
        return self._splitter.size > self._text_bytes_max

    async def receive(self) -> bytes | None:
        """Return the values that have come, None when the client says no more.

        Raises: BodyError.
        """
        while not self._text and not self._is_over:
            if self._is_too_long:
                raise BodyError(b"http: request body too large")
            self._has_input.clear()
            await self._has_input.wait()
        text, self._text = self._text, b""
        self._socket.resume_reading()
        return text or None

    def send(self, line: bytes) -> None:
        """Send a response as a text, or the last fragment of one."""
        self._send_frame(line.rstrip(b"\n"), is_last=True)

    def send_part(self, part: bytes) -> None:
        """Send a fragment of a text."""
        self._send_frame(part, is_last=False)

    def _send_frame(self, data: bytes, *, is_last: bool) -> None:
        if not self._is_over:
            protocol = self._protocol
            send = protocol.send_continuation if self._is_fragmented else protocol.send_text
            send(data, fin=is_last)
            self._is_fragmented = not is_last
            self._flush()

    def abort(self) -> None:
        """Close the connection without ending the text."""
        self._socket.abort()

    async def ready(self) -> None:
        """Wait while the client does not read."""
        await self._pace.drain()

    def refuse(self, status: Status) -> None:
        """Say why, and leave."""
        self.end(status)

    def end(self, status: Status) -> None:
        """Leave; a failure is the last text."""
        if not status.is_ok:
            self.send(write_stream_error(status))
        if not self._is_over:
            self._protocol.send_close(1000)
            self._flush()
        self._socket.close()

    def _flush(self) -> None:
        """Send what the library has for the client; an empty piece is the end."""
        for data in self._protocol.data_to_send():
            if data:
                self._socket.write(data)
            else:
                self._is_over = True
                self._socket.close()
