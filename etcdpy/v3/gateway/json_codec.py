"""Messages as JSON, and back: the texts that the gateway reads and writes.

Source: spec/v3/gateway.md sections 1 to 3.
"""

import asyncio
import json
import sys
from functools import partial
from http import HTTPStatus
from typing import Final, cast

from google.protobuf.descriptor import Descriptor
from google.protobuf.json_format import MessageToDict
from google.protobuf.message import Message

from etcdpy.base.gojson.reader import JsonError
from etcdpy.base.grpc_codes import Code
from etcdpy.http.grpc.client_connection import Status
from etcdpy.http.wire import JSON_TYPE, Response
from etcdpy.v3.gateway.documents import parse_values
from etcdpy.v3.gateway.mapping import MappingError, encode_message

#: Of every answer that is no error.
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

_PHRASES: Final = {one.value: one.phrase for one in HTTPStatus} | {499: "Client Closed Request"}

#: A longer request is read in a thread, and a longer response is written in slices.  This much
#: takes a few milliseconds if it consists of the shortest keys.
SHORT_BYTES: Final = 8 * 1024


class BadBodyError(ValueError):
    """A body is no message; the text is for the client."""


async def read_messages_async(
    kind: type[Message], body: bytes, *, is_stream: bool, operations_max: int = sys.maxsize
) -> list[bytes]:
    """Return the same as `read_messages`; others are served while a long body is read."""
    read = partial(read_messages, kind, body, is_stream=is_stream, operations_max=operations_max)
    return read() if len(body) <= SHORT_BYTES else await asyncio.to_thread(read)


def read_messages(
    kind: type[Message], body: bytes, *, is_stream: bool, operations_max: int = sys.maxsize
) -> list[bytes]:
    """Return the messages of a body, as gRPC has them: one, unless the client may send more.

    `operations_max` is the limit for transactions.  Raises: BadBodyError.
    """
    descriptor = cast(Descriptor, kind.DESCRIPTOR)
    try:
        values = parse_values(body, is_stream=is_stream)
        messages = [encode_message(descriptor, value, operations_max) for value in values]
    except (JsonError, MappingError) as error:
        raise BadBodyError(str(error)) from None
    return messages if messages or is_stream else [b""]


def write_fields(message: Message) -> list[tuple[str, bytes]]:
    """Return the name and the JSON of each field that `write_message` shows, in its order."""
    shown = MessageToDict(message, preserving_proto_field_name=True)
    return [(name, _write(value)) for name, value in shown.items()]


def write_message(message: Message) -> bytes:
    """Return the JSON of an answer."""
    return _write(MessageToDict(message, preserving_proto_field_name=True))


def write_result(message: Message) -> bytes:
    """Return the line of an answer that has more of them."""
    shown = MessageToDict(message, preserving_proto_field_name=True)
    return _write({"result": shown}) + b"\n"


def write_error(status: Status) -> bytes:
    """Return the JSON of an error, with the fields that clients of either generation read."""
    return _write(_describe(status))


def write_stream_error(status: Status) -> bytes:
    """Return the last line of a failed stream, with the fields of both gateway generations."""
    http_code = STATUS_BY_CODE.get(status.code, 500)
    older: dict[str, str | int] = {
        "grpc_code": status.code,
        "http_code": http_code,
        "http_status": _PHRASES[http_code],
    }
    return _write({"error": _describe(status) | older}) + b"\n"


def failure(status: Status, *, is_stream: bool = False) -> Response:
    """Return the whole answer to a call that has failed before anything was sent."""
    body = write_stream_error(status) if is_stream else write_error(status)
    return Response(STATUS_BY_CODE.get(status.code, 500), JSON_TYPE, body)


def _describe(status: Status) -> dict[str, str | int]:
    return {"error": status.text, "code": status.code, "message": status.text}


def _write(value: object) -> bytes:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":")).encode()
