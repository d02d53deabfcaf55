"""Calls with any number of messages each way: read as they come, answered as answers come.

The client speaks by the body of a request, which may stay open, and hears lines; or it speaks and
hears by WebSocket.
Source: spec/v3/gateway.md section 2, "Streams".
"""

import asyncio
import re
from typing import Final, Protocol

from etcdpy.base.grpc_codes import Code
from etcdpy.http.body_buffer import BodyError
from etcdpy.http.exchange import Exchange
from etcdpy.http.flow_control import FlowControl
from etcdpy.http.grpc.client import Stream
from etcdpy.http.grpc.client_connection import TIMED_OUT, Status
from etcdpy.http.wire import Response
from etcdpy.v3.gateway.json_codec import (
    HEADERS,
    BadBodyError,
    failure,
    read_messages_async,
    write_stream_error,
)
from etcdpy.v3.gateway.paths import Target
from etcdpy.v3.gateway.responses import Output, Responses, TruncatedError

#: What changes how deep a text is; a character behind a backslash does not.
_MARKS: Final = re.compile(rb'\\.|["{}\[\]]', re.DOTALL)


class Client(Output, Protocol):
    """Who has asked, and hears the answers."""

    async def receive(self) -> bytes | None:
        """Return one or more whole values in JSON, None when no more come.  Raises: BodyError."""

    def send(self, line: bytes) -> None:
        """Send a response, or the last part of one."""

    def abort(self) -> None:
        """Close the connection, so that the client does not take half a response for all of it."""

    def refuse(self, status: Status) -> None:
        """End, since it did not say what can be understood."""

    def end(self, status: Status) -> None:
        """End, as the call has ended."""


async def relay(client: Client, stream: Stream, target: Target, turn: asyncio.Lock) -> None:
    """Pass on what a client says and hears, until either side ends.

    `stream` and `turn` are as `Responses` needs them.
    """
    responses = Responses(stream, client, turn)
    forwarding = asyncio.create_task(_forward_requests(client, stream, target))
    try:
        while await responses.has_next():
            client.send(await responses.convert(target.response, is_stream=target.is_stream))
            await client.ready()
        refusal = forwarding.result() if forwarding.done() else None
        if refusal is None:
            client.end(stream.status or TIMED_OUT)
        else:
            client.refuse(refusal)
    except TruncatedError:
        client.abort()
    finally:
        forwarding.cancel()


async def _forward_requests(client: Client, stream: Stream, target: Target) -> Status | None:
    """Pass on what is said; return why it can't be understood."""
    try:
        while (text := await client.receive()) is not None:
            for message in await read_messages_async(
                target.request, text, is_stream=target.is_client_stream
            ):
                stream.send(message)
            if not target.is_client_stream:
                break
        if text is None and target.is_stream and not target.is_client_stream:
            stream.send(b"")  # no body is the empty message
    except (BadBodyError, BodyError) as error:
        stream.cancel()
        return Status(Code.INVALID_ARGUMENT, str(error))
    except Exception:
        stream.cancel()  # or `relay`, which raises it again, would wait for ever
        raise
    # A watch goes on until its client hangs up, and also when it has asked for nothing.
    stream.finish()
    return None


class Splitter:
    """Finds where the values of a text end that comes in parts."""

    def __init__(self) -> None:
        self._text = b""
        self._at = 0  # so much was looked at
        self._depth = 0
        self._is_quoted = False

    def feed(self, data: bytes) -> bytes:
        """Return all objects that are whole by now, and were not returned before."""
        self._text += data
        whole, scanned_to, size = 0, self._at, len(self._text)
        for mark in _MARKS.finditer(self._text, self._at):
            sign, scanned_to = mark[0], mark.end()
            if sign == b'"':
                self._is_quoted = not self._is_quoted
            elif not self._is_quoted and len(sign) == 1:
                self._depth += 1 if sign in b"{[" else -1
                if self._depth <= 0:
                    whole = mark.end()
        # A backslash at the end is looked at again, with what follows it.
        is_cut = scanned_to < size and self._text.endswith(b"\\")
        found, self._text = self._text[:whole], self._text[whole:]
        self._at = size - whole - is_cut
        return found

    @property
    def size(self) -> int:
        """How much of a value is here that is not whole."""
        return len(self._text)

    def rest(self) -> bytes:
        """Return what is left when nothing more comes."""
        return self._text


class HttpOutput:
    """The body of an HTTP response, sent in parts as fast as the client reads."""

    def __init__(self, exchange: Exchange, stream: Stream) -> None:
        """`stream` is cancelled when the client leaves."""
        self._exchange = exchange
        self._pace = FlowControl(exchange, on_disconnect=stream.cancel)

    def send_part(self, part: bytes) -> None:
        """Send some of the body at once."""
        if not self._exchange.is_begun:
            self._exchange.begin(HEADERS)
        self._exchange.send(part)

    async def ready(self) -> None:
        """Wait while the client does not read."""
        await self._pace.drain()

    def abort(self) -> None:
        """Close the connection without ending the body."""
        self._exchange.abort()


class HttpClient(HttpOutput):
    """A client that speaks by the body of its request, and hears a line for each answer."""

    def __init__(self, exchange: Exchange, stream: Stream, text_bytes_max: int) -> None:
        exchange.send_continue()
        super().__init__(exchange, stream)
        self._body = exchange.open_body()
        self._splitter = Splitter()
        self._text_bytes_max = text_bytes_max

    async def receive(self) -> bytes | None:
        """Return what came whole; what is last may be anything."""
        body, splitter = self._body, self._splitter
        while not body.is_consumed:
            await body.wait_readable()
            text = splitter.feed(body.read_available())
            if splitter.size > self._text_bytes_max:
                raise BodyError(b"http: request body too large")
            if text:
                return text
        if body.fault:
            raise BodyError(body.fault)
        text, self._splitter = splitter.rest(), Splitter()
        return text if text.strip() else None

    def send(self, line: bytes) -> None:
        """Send an answer at once."""
        self.send_part(line)

    def refuse(self, status: Status) -> None:
        """Answer what is no message."""
        if self._exchange.is_begun:
            self._exchange.end(write_stream_error(status))
        else:
            self._exchange.respond(failure(status))

    def end(self, status: Status) -> None:
        """End the answer; a failure is its last line."""
        exchange = self._exchange
        if exchange.is_begun:
            exchange.end(b"" if status.is_ok else write_stream_error(status))
        elif status.is_ok:
            exchange.respond(Response(200, HEADERS))
        else:
            exchange.respond(failure(status, is_stream=True))
