"""Converts the gateway's requests from JSON, and its responses and errors to JSON.

Source: spec/v3/gateway.md sections 1 to 3.
"""

import json
import sys
from functools import partial
from http import HTTPStatus
from typing import Final, cast

from google.protobuf.descriptor import Descriptor
from google.protobuf.message import Message

from etcdpy.base.error_texts import RATE_LIMITED
from etcdpy.base.go.gojson.reader import JsonError
from etcdpy.base.go.grpc_codes import Code
from etcdpy.base.loops import to_thread
from etcdpy.http.grpc.client_call import Status
from etcdpy.http.messages.wire import JSON_TYPE, RETRY_AFTER, Response
from etcdpy.server.v3.gateway.documents import parse_values
from etcdpy.server.v3.gateway.mapping import MappingError, encode_message
from etcdpy.server.v3.gateway.rendering import render_fields, render_message

#: The headers of a successful response.
HEADERS: Final = JSON_TYPE + b"Grpc-Metadata-Content-Type: application/grpc\r\n"

STATUS_BY_CODE: Final = {
    Code.CANCELED: 499,
    Code.UNKNOWN: 500,
    Code.INVALID_ARGUMENT: 400,
    Code.DEADLINE_EXCEEDED: 504,
    Code.NOT_FOUND: 404,
    Code.ALREADY_EXISTS: 409,
    Code.PERMISSION_DENIED: 403,
    Code.RESOURCE_EXHAUSTED: 429,
    Code.FAILED_PRECONDITION: 400,
    Code.ABORTED: 409,
    Code.OUT_OF_RANGE: 400,
    Code.UNIMPLEMENTED: 501,
    Code.INTERNAL: 500,
    Code.UNAVAILABLE: 503,
    Code.DATA_LOSS: 500,
    Code.UNAUTHENTICATED: 401,
}

_STANDARD_PHRASES: Final = {status.value: status.phrase for status in HTTPStatus}
_PHRASES: Final = _STANDARD_PHRASES | {499: "Client Closed Request"}

#: A longer request is parsed in a thread, and a longer response is converted in several steps.
#: Converting this many bytes takes a few milliseconds in the worst case, which is many short keys.
SHORT_BYTES: Final = 8 * 1024


class BadBodyError(ValueError):
    """The request body is not a valid message. The error text is sent to the client."""


async def read_messages_async(
    kind: type[Message], body: bytes, *, is_stream: bool, operations_max: int = sys.maxsize
) -> list[bytes]:
    """Call `read_messages`, in a thread if the body is long."""
    if len(body) <= SHORT_BYTES:
        return read_messages(kind, body, is_stream=is_stream, operations_max=operations_max)
    return await to_thread(
        partial(read_messages, kind, body, is_stream=is_stream, operations_max=operations_max)
    )


def read_messages(
    kind: type[Message], body: bytes, *, is_stream: bool, operations_max: int = sys.maxsize
) -> list[bytes]:
    """Convert a JSON body to serialized protobuf messages: exactly one, unless `is_stream`.

    `operations_max` limits the size of a transaction.
    Raises: BadBodyError if the body is invalid.
    """
    descriptor = cast(Descriptor, kind.DESCRIPTOR)
    try:
        values = parse_values(body, is_stream=is_stream)
        messages = [encode_message(descriptor, value, operations_max) for value in values]
    except (JsonError, MappingError) as error:
        raise BadBodyError(str(error)) from None
    # For a unary call, an empty body stands for an empty request.
    return messages if messages or is_stream else [b""]


def write_fields(message: Message) -> list[tuple[str, bytes]]:
    """Return the name and JSON value of each field, in the order that `write_message` uses."""
    return render_fields(message)


def write_message(message: Message) -> bytes:
    """Return a unary response as JSON."""
    return render_message(message)


def write_result(message: Message) -> bytes:
    """Return one response of a stream as a line of JSON."""
    return b'{"result":%b}\n' % render_message(message)


def write_error(status: Status) -> bytes:
    """Return an error as JSON, with the fields of both the old and the new grpc-gateway."""
    return _write(_describe(status))


def write_stream_error(status: Status) -> bytes:
    """Return the last line of a failed stream, with the fields of both grpc-gateway versions."""
    http_code = STATUS_BY_CODE.get(status.code, 500)
    old_gateway_fields: dict[str, str | int] = {
        "grpc_code": status.code,
        "http_code": http_code,
        "http_status": _PHRASES[http_code],
    }
    return _write({"error": _describe(status) | old_gateway_fields}) + b"\n"


def failure(status: Status, *, is_stream: bool = False, has_challenge: bool = False) -> Response:
    """Return the HTTP response for a call that failed before anything was sent."""
    body = write_stream_error(status) if is_stream else write_error(status)
    headers = JSON_TYPE + RETRY_AFTER if status.text == RATE_LIMITED else JSON_TYPE
    # The text of this status is safe in a header, because it never quotes the request.
    if has_challenge and status.code == Code.UNAUTHENTICATED:
        headers += b"WWW-Authenticate: %b\r\n" % status.text.encode()
    return Response(STATUS_BY_CODE.get(status.code, 500), headers, body)


def _describe(status: Status) -> dict[str, str | int]:
    return {"error": status.text, "code": status.code, "message": status.text}


def _write(value: object) -> bytes:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":")).encode()
