"""Gateway: answers requests of HTTP/1 and JSON by calls of gRPC, in the name of their clients.

Source: spec/v3/gateway.md.
"""

import asyncio
from contextlib import suppress
from importlib import import_module
from typing import Final

from google.protobuf.message import Message

from etcdpy.base.grpc_codes import Code
from etcdpy.http import wire
from etcdpy.http.body_buffer import BodyError
from etcdpy.http.exchange import Exchange
from etcdpy.http.http2.client_connection import LATE, Answer, Status
from etcdpy.http.http2.fields import Field
from etcdpy.http.http2.local import LocalClient, LocalPort
from etcdpy.http.wire import Response
from etcdpy.v3.gateway import websocket
from etcdpy.v3.gateway.paths import Target, find_target
from etcdpy.v3.gateway.responses import Responses, TruncatedError
from etcdpy.v3.gateway.talk import HttpClient, HttpOutput, talk
from etcdpy.v3.gateway.texts import HEADERS, BadBodyError, failure, read_aside

#: A message has a third less than its JSON, and a value of it needs no more than a few words.
_BODY_BYTES_PER_MESSAGE: Final = 2

_METADATA: Final = "grpc-metadata-"
_TIMEOUT: Final = "Grpc-Timeout"

_NOT_FOUND: Final = Status(Code.NOT_FOUND, "Not Found")
_BAD_METHOD: Final = Status(Code.UNIMPLEMENTED, "Method Not Allowed")
_TOO_LARGE: Final = Status(Code.RESOURCE_EXHAUSTED, "http: request body too large")
_WITH_NAME: Final = Response(
    400,
    wire.TEXT_TYPE + wire.NOSNIFF,
    b"CommonName of client sending a request against gateway will be ignored"
    b" and not used as expected\n",
)


class Gateway:
    """Serves the paths of `PREFIXES`."""

    def __init__(self, port: LocalPort) -> None:
        self._port = port
        self._body_bytes_max = port.message_bytes_max * _BODY_BYTES_PER_MESSAGE
        self._turn = asyncio.Lock()  # long responses take their slices in the order of arrival
        self._is_websocket_loaded = False

    async def serve(self, exchange: Exchange) -> None:
        """Answer a request."""
        client = self._port.connect()
        try:
            await self._serve(exchange, client)
        finally:
            client.close()

    async def _serve(self, exchange: Exchange, client: LocalClient) -> None:
        target = find_target(exchange.path)
        if target is None:
            exchange.respond(failure(_NOT_FOUND))
            return
        has_socket = websocket.is_wanted(exchange)
        if exchange.head.method != "POST" and not has_socket:
            exchange.respond(failure(_BAD_METHOD))
            return
        if exchange.connection.arrival.certificate_names and await _has_users(client):
            exchange.respond(_WITH_NAME)
            return
        if has_socket and not self._is_websocket_loaded:
            with suppress(ImportError):  # `websocket.accept` reports it
                await asyncio.to_thread(import_module, "websockets.server")  # takes about 70 ms
            self._is_websocket_loaded = True
        if has_socket or target.is_stream:
            stream = client.open_raw(target.path, fields=_metadata_of(exchange))
            accept = websocket.accept if has_socket else HttpClient
            speaker = accept(exchange, stream, self._body_bytes_max)
            if speaker is not None:
                await talk(speaker, stream, target, self._turn)
            return
        try:
            message = await self._read(exchange, target.request)
        except (BadBodyError, BodyError) as error:
            exchange.respond(failure(Status(Code.INVALID_ARGUMENT, str(error))))
            return
        if message is None:
            exchange.respond(failure(_TOO_LARGE))
            return
        await self._call(exchange, client, target, message)

    async def _call(
        self, exchange: Exchange, client: LocalClient, target: Target, message: bytes
    ) -> None:
        """Make a unary call and send its response."""
        stream = client.open_raw(target.path, fields=_metadata_of(exchange))
        output = HttpOutput(exchange, stream)
        responses = Responses(stream, output, self._turn)
        stream.send(message, is_last=True)
        if not await responses.has_next():
            exchange.respond(failure(Answer.of(stream.status or LATE, None).status))
            return
        try:
            rest = await responses.convert(target.answer, is_stream=False)
        except TruncatedError:
            output.abort()
            return
        await responses.has_next()  # the status follows: leaving before it would cancel the call
        if exchange.is_begun:
            exchange.end(rest)
        else:
            exchange.respond(Response(200, HEADERS, rest))

    async def _read(self, exchange: Exchange, kind: type[Message]) -> bytes | None:
        """Return the client's message, None when it is too long."""
        body = await exchange.read_body(self._body_bytes_max)
        if len(body) > self._body_bytes_max:
            return None
        return (await read_aside(kind, body, is_stream=False))[0]


async def _has_users(client: LocalClient) -> bool:
    """Tell whether it matters who asks: then a certificate would seem to say it.

    Where it does, nobody is refused even the question.
    """
    answer = await client.call("/etcdserverpb.Auth/AuthStatus", b"")
    return answer.status.code == Code.INVALID_ARGUMENT


def _metadata_of(exchange: Exchange) -> list[Field]:
    """Return what a client's headers mean to gRPC."""
    fields: list[Field] = []
    headers = exchange.head.fields.headers
    token = exchange.head.fields.authorization
    if token:
        fields.append((b"token", token))
    for name, value in headers.items():
        if name.lower().startswith(_METADATA):
            text = value.encode("utf-8", "surrogateescape")
            fields.append((name[len(_METADATA) :].lower().encode(), text))
    timeout = headers.get(_TIMEOUT)
    if timeout:
        fields.append((b"grpc-timeout", timeout.encode("utf-8", "surrogateescape")))
    return fields
