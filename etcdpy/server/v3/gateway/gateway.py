"""Serves HTTP/1 requests with JSON bodies by making gRPC calls with the client's credentials.

Source: spec/v3/gateway.md.
"""

import asyncio
import math
import re
from contextlib import closing
from typing import Final

from google.protobuf.message import Message

from etcdpy.base.go.grpc_codes import Code
from etcdpy.base.loops import running_loop
from etcdpy.http.exchange import Exchange
from etcdpy.http.grpc.client_call import TIMED_OUT, CallResult, Status
from etcdpy.http.grpc.local import InProcessServer, LocalClient
from etcdpy.http.grpc.local_call import LocalStream
from etcdpy.http.http2.hpack import Field
from etcdpy.http.messages import wire
from etcdpy.http.messages.body_buffer import BodyError
from etcdpy.http.messages.wire import Response
from etcdpy.http.overload.response_memory import ResponseMemory
from etcdpy.pb.rpc_pb2 import AuthStatusResponse
from etcdpy.server.v3.gateway import websocket
from etcdpy.server.v3.gateway.json_codec import HEADERS, BadBodyError, failure, read_messages_async
from etcdpy.server.v3.gateway.paths import RpcMethod, find_method
from etcdpy.server.v3.gateway.responses import Responses, TruncatedError
from etcdpy.server.v3.gateway.slots import CallSlots
from etcdpy.server.v3.gateway.streaming import HttpClient, HttpOutput, relay

#: The body limit as a multiple of the message limit. It allows for base64 and for field names.
_BODY_BYTES_PER_MESSAGE: Final = 2
#: A small window leaves a long response with its service, which accounts for its memory.
_WINDOW_BYTES: Final = 512 * 1024

_METADATA: Final = "grpc-metadata-"
_TIMEOUT: Final = "Grpc-Timeout"
_DURATION: Final = re.compile(r"([+-]?[0-9]{1,18})([HMSmun])")
_UNITS_S: Final = {"H": 3600.0, "M": 60.0, "S": 1.0, "m": 1e-3, "u": 1e-6, "n": 1e-9}
#: The `grpc-timeout` header allows at most eight digits.
_TIMEOUT_COUNT_MAX: Final = 99_999_999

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
    """The HTTP handler for the requests that `entry` passes on."""

    def __init__(
        self,
        port: InProcessServer,
        memory: ResponseMemory,
        *,
        calls_max: int,
        operations_max: int,
        uses_certificates: bool = False,
        has_challenge: bool = False,
    ) -> None:
        """`calls_max` limits concurrent calls, and `operations_max` the size of a transaction.

        With `uses_certificates`, a client certificate authenticates its user, as in gRPC.
        Otherwise a request with one is rejected while authentication is enabled, as in etcd.
        With `has_challenge`, the 401 of a unary call has `WWW-Authenticate`, as since etcd 3.6.
        """
        self._has_challenge = has_challenge
        self._uses_certificates = uses_certificates
        self._port = port
        self._memory = memory
        self._slots = CallSlots(calls_max)
        self._operations_max = operations_max
        self._body_bytes_max = port.message_bytes_max * _BODY_BYTES_PER_MESSAGE
        self._turn = asyncio.Lock()  # long responses are sent in order of arrival

    async def serve(self, exchange: Exchange) -> None:
        """Handle one HTTP request."""
        connection = exchange.connection
        names = connection.info.certificate_names if self._uses_certificates else ()
        client = self._port.connect(
            names, connection.origin, _WINDOW_BYTES, connection.find_stall, exchange.is_awaited
        )
        try:
            await self._serve(exchange, client)
        finally:
            client.close()

    async def _serve(self, exchange: Exchange, client: LocalClient) -> None:
        target = find_method(exchange.path)
        if target is None:
            exchange.respond(failure(_NOT_FOUND))
            return
        has_socket = websocket.is_upgrade_request(exchange)
        if exchange.head.method != "POST" and not has_socket:
            exchange.respond(failure(_BAD_METHOD))
            return
        # Only the first name is the client's. The others are those of the CAs in its chain.
        is_named = any(exchange.connection.info.certificate_names[:1])
        if is_named and not self._uses_certificates and await _is_auth_enabled(self._port):
            exchange.respond(_WITH_NAME)
            return
        await self._serve_method(exchange, client, target, has_socket=has_socket)

    async def _serve_method(
        self, exchange: Exchange, client: LocalClient, target: RpcMethod, *, has_socket: bool
    ) -> None:
        """Read the request, wait for a call slot, and make the call."""
        is_stream = target.is_server_stream
        try:
            deadline_s = _deadline_of(exchange)
            message = b"" if has_socket or is_stream else await self._read(exchange, target.request)
        except (BadBodyError, BodyError) as error:
            exchange.respond(failure(Status(Code.INVALID_ARGUMENT, str(error))))
            return
        if has_socket and not is_stream:
            with closing(websocket.UnaryRequest(exchange, self._slots)) as request:
                if (stream := _open_call(exchange, client, target, deadline_s)) is not None:
                    await self._relay_socket(exchange, stream, target, request)
            return
        rejection = (
            _TOO_LARGE if message is None else await self._slots.acquire(exchange, deadline_s)
        )
        if rejection is not None:
            exchange.respond(failure(rejection))
            return
        try:
            if (stream := _open_call(exchange, client, target, deadline_s)) is None:
                return
            exchange.is_batched = not has_socket
            if has_socket:
                await self._relay_socket(exchange, stream, target, None)
            elif is_stream:
                reader = HttpClient(exchange, stream, self._body_bytes_max, self._memory)
                with closing(reader):
                    await relay(reader, stream, target, self._turn)
            else:
                assert message is not None
                await self._call(exchange, stream, target, message)
        finally:
            self._slots.release()

    async def _relay_socket(
        self,
        exchange: Exchange,
        stream: LocalStream,
        target: RpcMethod,
        request: websocket.UnaryRequest | None,
    ) -> None:
        socket = websocket.accept(exchange, stream, self._body_bytes_max, request)
        if socket is not None:
            await relay(socket, stream, target, self._turn)

    async def _call(
        self, exchange: Exchange, stream: LocalStream, target: RpcMethod, message: bytes
    ) -> None:
        """Make a unary call and send its response."""
        output = HttpOutput(exchange, stream)
        responses = Responses(stream, output, self._turn)
        stream.send(message, is_last=True)
        if not await responses.has_next():
            status = CallResult.of(stream.status or TIMED_OUT, None).status
            exchange.respond(failure(status, has_challenge=self._has_challenge))
            return
        try:
            rest = await responses.convert(target.response, is_stream=False)
        except TruncatedError:
            output.abort()
            return
        # Wait for the status, because returning before it arrives would cancel the call.
        await responses.has_next()
        if exchange.is_begun:
            exchange.end(rest)
        else:
            exchange.respond(Response(200, HEADERS, rest))

    async def _read(self, exchange: Exchange, kind: type[Message]) -> bytes | None:
        """Read the body and return it as a protobuf message, or None if it is too large."""
        body = await exchange.read_body(self._body_bytes_max)
        if len(body) > self._body_bytes_max:
            return None
        limit = self._operations_max
        messages = await read_messages_async(kind, body, is_stream=False, operations_max=limit)
        return messages[0]


def _open_call(
    exchange: Exchange, client: LocalClient, target: RpcMethod, deadline_s: float | None
) -> LocalStream | None:
    """Start the gRPC call, unless the client has just left: nothing would cancel it then."""
    if exchange.is_done:
        return None
    # The audit log records the gRPC call, so the HTTP request needs no line of its own.
    exchange.is_audited = True
    return client.open_raw(target.path, metadata=_metadata_of(exchange, deadline_s))


async def _is_auth_enabled(port: InProcessServer) -> bool:
    """Return whether authentication is enabled."""
    # Open a separate connection, because the number of calls on the client's own is limited.
    with closing(port.connect()) as client:
        response = await client.call("/etcdserverpb.Auth/AuthStatus", b"")
    if response.status.is_ok:
        return AuthStatusResponse.FromString(response.message).enabled
    return response.status.code == Code.INVALID_ARGUMENT  # rejected for being anonymous


def _deadline_of(exchange: Exchange) -> float | None:
    """Return the deadline on the event loop's clock, if there is one. Raises: BadBodyError."""
    text = exchange.header(_TIMEOUT)
    if not text:
        return None
    match = _DURATION.fullmatch(text)
    if match is None:
        shown = text.encode("utf-8", "replace").decode()
        raise BadBodyError(f"invalid grpc-timeout: {shown}")
    count, unit = match.groups()
    timeout_s = min(int(count) * _UNITS_S[unit], _TIMEOUT_COUNT_MAX)
    return running_loop().time() + timeout_s if timeout_s else None


def _metadata_of(exchange: Exchange, deadline_s: float | None) -> list[Field]:
    """Convert the client's HTTP headers to gRPC metadata."""
    fields: list[Field] = []
    headers = exchange.head.fields.headers
    token = websocket.find_token(exchange) or exchange.head.fields.authorization
    if token:
        fields.append((b"token", token))
    for name, value in headers.items():
        if name.lower().startswith(_METADATA):
            text = value.encode("utf-8", "surrogateescape")
            fields.append((name[len(_METADATA) :].lower().encode(), text))
    if deadline_s is not None:
        left_ms = max(0, math.ceil((deadline_s - running_loop().time()) * 1000))
        timeout = b"%dm" % left_ms if left_ms <= _TIMEOUT_COUNT_MAX else b"%dS" % (left_ms // 1000)
        fields.append((b"grpc-timeout", timeout))
    return fields
