"""An HTTP/2 client over TLS that offers both versions, as curl, Go and browsers do.

It is built on the strict h2 package, which therefore checks the server's frames and flow control.
"""

import json
import socket
import ssl
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Self

import h2.config
import h2.connection
import h2.events

from tests.harness.deadlines import DEADLINE_S

FORM = {"content-type": "application/x-www-form-urlencoded"}
GRPC = {"content-type": "application/grpc", "te": "trailers"}


@dataclass
class Reply:
    """What has arrived on one stream."""

    stream: int
    headers: dict[str, str] = field(default_factory=dict)
    trailers: dict[str, str] = field(default_factory=dict)
    body: bytearray = field(default_factory=bytearray)
    is_continued: bool = False
    is_ended: bool = False
    reset: int | None = None
    #: Whether the stream's window is reopened for what arrives. The connection's always is.
    is_reading: bool = True

    @property
    def status(self) -> int:
        return int(self.headers[":status"])

    def json(self) -> Any:
        return json.loads(self.body)

    def lines(self) -> list[Any]:
        """Return the complete lines of a streamed body, decoded."""
        return [json.loads(line) for line in self.body.split(b"\n")[:-1]]


class Http2Client:
    """One connection. It does not validate what it sends, so that tests can send bad requests."""

    def __init__(self, port: int, context: ssl.SSLContext) -> None:
        """`context` must not be shared with HTTP/1 clients, because its ALPN list is changed."""
        context.set_alpn_protocols(["h2", "http/1.1"])
        self.socket = context.wrap_socket(
            socket.create_connection(("127.0.0.1", port), DEADLINE_S), server_hostname="127.0.0.1"
        )
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.authority = f"127.0.0.1:{port}"
        self.replies: dict[int, Reply] = {}
        if self.socket.selected_alpn_protocol() != "h2":
            self.socket.close()
            raise AssertionError("the server did not choose h2")
        config = h2.config.H2Configuration(
            header_encoding="utf-8",
            validate_outbound_headers=False,
            normalize_outbound_headers=False,
        )
        self.h2 = h2.connection.H2Connection(config)
        self.h2.initiate_connection()
        self._is_pinged = False
        self.sync()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.socket.close()

    def open_raw(self, fields: Sequence[tuple[str, str]], *, is_last: bool = True) -> Reply:
        reply = Reply(self.h2.get_next_available_stream_id())
        self.replies[reply.stream] = reply
        self.h2.send_headers(reply.stream, fields, end_stream=is_last)
        self.flush()
        return reply

    def open(
        self,
        method: str,
        path: str,
        headers: Mapping[str, str] | None = None,
        *,
        is_last: bool = True,
    ) -> Reply:
        """Send the head of a request; unless it `is_last`, a body follows by `send`."""
        fields = [(":method", method), (":scheme", "https"), (":authority", self.authority)]
        return self.open_raw([*fields, (":path", path), *(headers or {}).items()], is_last=is_last)

    def send(self, reply: Reply, data: bytes, *, is_last: bool = True) -> None:
        """Send a part of the body as flow control allows, until the server ends the stream."""
        rest = memoryview(data)
        while reply.reset is None:
            size = min(self.h2.local_flow_control_window(reply.stream), 16384, len(rest))
            if rest and not size:
                self.receive()
                continue
            part = bytes(rest[:size])
            rest = rest[size:]
            self.h2.send_data(reply.stream, part, end_stream=is_last and not rest)
            self.flush()
            if not rest:
                return

    def request(
        self,
        method: str,
        path: str,
        body: bytes | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> Reply:
        """Make a request and wait until its stream is ended or reset."""
        length = {} if body is None else {"content-length": str(len(body))}
        reply = self.open(method, path, {**length, **(headers or {})}, is_last=body is None)
        if body is not None:
            self.send(reply, body)
        return self.finish(reply)

    def call(self, path: str, message: bytes = b"") -> Reply:
        """Make a unary gRPC call."""
        return self.request("POST", path, len(message).to_bytes(5, "big") + message, GRPC)

    def finish(self, reply: Reply) -> Reply:
        self.wait(lambda: reply.is_ended or reply.reset is not None)
        return reply

    def cancel(self, reply: Reply) -> None:
        self.h2.reset_stream(reply.stream, 8)
        self.flush()

    def sync(self) -> None:
        """Wait until the server has read everything that was sent."""
        self._is_pinged = False
        self.h2.ping(b"12345678")
        self.flush()
        self.wait(lambda: self._is_pinged)

    def wait(self, condition: Callable[[], object]) -> None:
        while not condition():
            self.receive()

    def flush(self) -> None:
        self.socket.sendall(self.h2.data_to_send())

    def receive(self) -> None:
        """Handle the next bytes. Raises: ConnectionError when the server has closed."""
        data = self.socket.recv(1 << 20)
        if not data:
            raise ConnectionResetError("the server closed the connection")
        for event in self.h2.receive_data(data):
            self._note(event)
        self.flush()

    def _note(self, event: Any) -> None:
        if isinstance(event, h2.events.PingAckReceived):
            self._is_pinged = True
        reply = self.replies.get(getattr(event, "stream_id", 0))
        if reply is None:
            return
        if isinstance(event, h2.events.InformationalResponseReceived):
            reply.is_continued = True
        elif isinstance(event, h2.events.ResponseReceived):
            reply.headers = {str(name): str(value) for name, value in event.headers}
        elif isinstance(event, h2.events.TrailersReceived):
            reply.trailers = {str(name): str(value) for name, value in event.headers}
        elif isinstance(event, h2.events.DataReceived):
            reply.body += event.data
            if reply.is_reading:
                self.h2.acknowledge_received_data(event.flow_controlled_length, reply.stream)
            elif event.flow_controlled_length:
                self.h2.increment_flow_control_window(event.flow_controlled_length)
        elif isinstance(event, h2.events.StreamEnded):
            reply.is_ended = True
        elif isinstance(event, h2.events.StreamReset):
            reply.reset = int(event.error_code)
