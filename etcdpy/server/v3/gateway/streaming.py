"""Relays streaming calls between a gateway client and a gRPC stream.

An HTTP client sends its requests in the request body, which may stay open, and receives one line
per response. A WebSocket client uses messages in both directions.
Source: spec/v3/gateway.md section 2, "Streams".
"""

import asyncio
import re
from collections.abc import Hashable
from functools import partial
from typing import Final, Protocol

from etcdpy.base.go.grpc_codes import Code
from etcdpy.base.loops import running_loop
from etcdpy.http.exchange import Exchange
from etcdpy.http.grpc.client_call import TIMED_OUT, Status
from etcdpy.http.grpc.local_call import LocalStream
from etcdpy.http.known_clients import is_etcd3_py
from etcdpy.http.messages.body_buffer import BodyError
from etcdpy.http.messages.wire import Response
from etcdpy.http.overload.flow_control import FlowControl
from etcdpy.http.overload.response_memory import ResponseMemory, TaskHolder
from etcdpy.server.v3.gateway.json_codec import (
    HEADERS,
    SHORT_BYTES,
    BadBodyError,
    failure,
    read_messages_async,
    write_stream_error,
)
from etcdpy.server.v3.gateway.paths import RpcMethod
from etcdpy.server.v3.gateway.responses import Output, Responses, TruncatedError

#: The characters that affect JSON nesting. Escape sequences are matched so as to skip them.
_MARKS: Final = re.compile(rb'\\.|["{}\[\]]', re.DOTALL)
#: A stream's response of up to this size in protobuf is one HTTP chunk. A longer one is sent in
#: parts, so that it is never in memory as a whole.
CHUNK_BYTES_MAX: Final = 16 * 1024 * 1024
#: The expected size of JSON for each byte of protobuf: 4/3 for values, and more for short keys.
_JSON_GROWTH: Final = 2


class Client(Output, Protocol):
    """The client side of a streaming call, over HTTP or WebSocket."""

    is_short_and_complete: bool  # all requests had arrived at the start, and are quick to parse

    async def receive(self) -> bytes | None:
        """Return one or more complete JSON values, or None at the end. Raises: BodyError."""

    def send(self, line: bytes) -> None:
        """Send a response, or the last part of one."""

    def abort(self) -> None:
        """Close the connection, so that a partial response does not look complete."""

    def reject(self, status: Status) -> None:
        """End the response with an error, because the client sent an invalid request."""

    def end(self, status: Status) -> None:
        """End the response with the call's final status."""


async def relay(client: Client, stream: LocalStream, target: RpcMethod, turn: asyncio.Lock) -> None:
    """Forward requests and responses until either side ends the call.

    See `Responses` for the requirements on `stream` and `turn`.
    """
    responses = Responses(stream, client, turn)
    forwarding: asyncio.Task[Status | None] | None = None
    rejection = None
    if client.is_short_and_complete:  # forwarding will not wait, so it needs no task
        rejection = await _forward_requests(client, stream, target)
    else:
        forwarding = running_loop().create_task(_forward_requests(client, stream, target))
    try:
        while await responses.has_next():
            client.send(await responses.convert(target.response, is_stream=target.is_server_stream))
            await client.ready()
        if forwarding is not None and forwarding.done():
            rejection = forwarding.result()
        if rejection is None:
            client.end(stream.status or TIMED_OUT)
        else:
            client.reject(rejection)
    except TruncatedError:
        client.abort()
    finally:
        if forwarding is not None:
            forwarding.cancel()


async def _forward_requests(
    client: Client, stream: LocalStream, target: RpcMethod
) -> Status | None:
    """Forward the client's requests; return an error status if one of them is invalid."""
    try:
        while (text := await client.receive()) is not None:
            for message in await read_messages_async(
                target.request, text, is_stream=target.is_client_stream
            ):
                stream.send(message)
            if not target.is_client_stream:
                break
        if text is None and target.is_server_stream and not target.is_client_stream:
            stream.send(b"")  # a missing body stands for an empty request
    except (BadBodyError, BodyError) as error:
        stream.cancel()
        return Status(Code.INVALID_ARGUMENT, str(error))
    except Exception:
        stream.cancel()  # otherwise `relay`, which re-raises the error, would wait forever
        raise
    # Only half-close: a watch stream stays open until the client disconnects, even with no watches.
    stream.finish()
    return None


class Splitter:
    """Splits JSON text that arrives in chunks into complete values."""

    def __init__(self) -> None:
        self._text = b""
        self._at = 0  # offset up to which `_text` has been scanned
        self._depth = 0
        self._is_quoted = False

    def feed(self, data: bytes) -> bytes:
        """Add a chunk and return the values that it completes."""
        self._text += data
        complete_bytes = 0
        scanned_to = self._at
        size = len(self._text)
        for mark in _MARKS.finditer(self._text, self._at):
            sign = mark[0]
            scanned_to = mark.end()
            if sign == b'"':
                self._is_quoted = not self._is_quoted
            elif not self._is_quoted and len(sign) == 1:  # a bracket, not an escape sequence
                self._depth += 1 if sign in b"{[" else -1
                if self._depth <= 0:
                    complete_bytes = mark.end()
        # A trailing backslash is scanned again, together with the character that follows it.
        ends_in_escape = scanned_to < size and self._text.endswith(b"\\")
        completed = self._text[:complete_bytes]
        self._text = self._text[complete_bytes:]
        self._at = size - complete_bytes
        if ends_in_escape:
            self._at -= 1
        return completed

    @property
    def size(self) -> int:
        """The size of the buffered incomplete value."""
        return len(self._text)

    def rest(self) -> bytes:
        """Return the buffered text, for use at the end of the input."""
        return self._text


def control_flow(exchange: Exchange, stream: LocalStream, *, aborts: bool = False) -> FlowControl:
    """Return a responder that ends `stream` if the client leaves or the server stops.

    With `aborts`, a server that stops aborts the response instead of sending the call's status.
    """
    return FlowControl(exchange, stream.cancel, partial(_shut_down, exchange, stream, aborts))


def _shut_down(exchange: Exchange, stream: LocalStream, aborts: bool) -> None:
    """End a call that is endless. A client that does not read is not waited for."""
    if stream.on_shutdown() and (aborts or exchange.connection.is_writing_paused):
        exchange.abort()


class HttpOutput:
    """The body of an HTTP response, sent in parts as fast as the client reads."""

    def __init__(self, exchange: Exchange, stream: LocalStream, *, aborts: bool = False) -> None:
        """`stream` is cancelled when the client disconnects. See `control_flow` for `aborts`."""
        self._exchange = exchange
        self._flow_control = control_flow(exchange, stream, aborts=aborts)

    async def prepare(self, size: int) -> None:
        """Note that a response will be sent in parts, before its length is known."""
        if self._exchange.framing.is_http10:
            self._exchange.connection.reset_if_cut()

    def send_part(self, part: bytes) -> None:
        """Send a part of the body immediately."""
        if not self._exchange.is_begun:
            self._exchange.begin(HEADERS)
        self._exchange.send(part)

    async def ready(self) -> None:
        """Wait until the client is ready for more data."""
        await self._flow_control.drain()

    def abort(self) -> None:
        """Close the connection without ending the body."""
        self._exchange.abort()


class _Chunk(TaskHolder):
    """The parts of one long response, and their claim on the memory for responses."""

    def __init__(self, memory: ResponseMemory, exchange: Exchange) -> None:
        connection = exchange.connection
        client = connection.origin.v3_client(exchange.head.fields.authorization)
        super().__init__(memory, client, connection.find_transport())
        self.parts: list[bytes] = []
        # Once the chunk is sent, its claim covers the transport's buffer instead of `parts`.
        self.is_sent = False
        self._exchange = exchange

    def find_stall(self) -> Hashable:
        """Return a value that changes as the client reads, or None if nothing waits for it."""
        return self._exchange.connection.find_stall()

    def reset(self) -> None:
        """Abort the response, whose client has stopped reading."""
        self.grant.release()
        self._exchange.abort()


class HttpClient(HttpOutput):
    """A client that streams requests in the HTTP body and receives one line per response.

    Each line is one chunk, as in etcd, because libraries such as etcd3gw parse every chunk as a
    message. Call `close` at the end.
    """

    def __init__(
        self, exchange: Exchange, stream: LocalStream, text_bytes_max: int, memory: ResponseMemory
    ) -> None:
        exchange.send_continue()
        super().__init__(exchange, stream, aborts=is_etcd3_py(exchange.head))
        self._memory = memory
        self._chunk: _Chunk | None = None  # while a long response is converted or sent
        self._body = exchange.open_body()
        self.is_short_and_complete = self._body.is_over and self._body.buffered_bytes <= SHORT_BYTES
        self._splitter = Splitter()
        self._text_bytes_max = text_bytes_max

    async def receive(self) -> bytes | None:
        """Return the next complete values. At the end of the body, return any leftover text."""
        body = self._body
        splitter = self._splitter
        while not body.is_consumed:
            await body.wait_readable()
            text = splitter.feed(body.read_available())
            if splitter.size > self._text_bytes_max:
                raise BodyError(b"http: request body too large")
            if text:
                return text
        if body.error_text:
            raise BodyError(body.error_text)
        text = splitter.rest()
        self._splitter = Splitter()
        return text if text.strip() else None

    async def prepare(self, size: int) -> None:
        """Wait for the memory to collect a long response. HTTP/1.0 and HTTP/2 have no chunks."""
        if size <= CHUNK_BYTES_MAX and not self._exchange.framing.is_http10:
            chunk = self._chunk = _Chunk(self._memory, self._exchange)
            chunk.grant.claim_whole(size * _JSON_GROWTH)
            await chunk.wait()

    def send_part(self, part: bytes) -> None:
        """Keep a part until its response is complete, if there is memory for that."""
        if self._chunk is None:
            super().send_part(part)
        else:
            self._chunk.parts.append(part)

    def send(self, line: bytes) -> None:
        """Send a response immediately."""
        chunk = self._chunk
        if chunk is not None:
            line = b"".join([*chunk.parts, line])
            chunk.parts = []
            chunk.is_sent = True
            chunk.grant.claim(len(line))
        super().send_part(line)

    async def ready(self) -> None:
        """Wait until the client is ready for more data."""
        await self._flow_control.drain()
        if self._chunk is not None and self._chunk.is_sent:
            self.close()

    def close(self) -> None:
        """Release the memory of the current response."""
        chunk, self._chunk = self._chunk, None
        if chunk is not None:
            chunk.grant.release()

    def reject(self, status: Status) -> None:
        """End the response with the error for an invalid request."""
        if self._exchange.is_begun:
            self._exchange.end(write_stream_error(status))
        else:
            self._exchange.respond(failure(status))

    def end(self, status: Status) -> None:
        """End the response. An error status is sent as the last line."""
        exchange = self._exchange
        if exchange.is_begun:
            exchange.end(b"" if status.is_ok else write_stream_error(status))
        elif status.is_ok:
            exchange.respond(Response(200, HEADERS))
        else:
            exchange.respond(failure(status, is_stream=True))
