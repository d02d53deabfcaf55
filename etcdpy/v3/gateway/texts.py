"""Messages as JSON, and back: the texts that the gateway reads and writes.

Source: spec/v3/gateway.md sections 1 to 3.
"""

import asyncio
import json
from typing import Any, Final

from google.protobuf.json_format import MessageToDict, ParseDict, ParseError
from google.protobuf.message import Message

from etcdpy.base.gojson.reader import (
    JsonError,
    Number,
    Object,
    Value,
    kind_of,
    parse_each,
    parse_first,
)
from etcdpy.base.grpc_codes import Code
from etcdpy.http.http2.client_connection import Status
from etcdpy.http.wire import JSON_TYPE, Response

#: What etcd's decoder says of a text that breaks off, and what our reader does.
_BROKEN_OFF: Final = "unexpected end of JSON input", "unexpected EOF"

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

#: A longer request is read in a thread, and a longer response is written in slices.  This much
#: takes a few milliseconds if it consists of the shortest keys.
SHORT_BYTES: Final = 8 * 1024


class BadBodyError(ValueError):
    """A body is no message; the text is for the client."""


async def read_aside(kind: type[Message], body: bytes, *, is_stream: bool) -> list[bytes]:
    """Return the same as `read_messages`; others are served while a long body is read."""
    if len(body) <= SHORT_BYTES:
        return read_messages(kind, body, is_stream=is_stream)
    return await asyncio.to_thread(read_messages, kind, body, is_stream=is_stream)


def read_messages(kind: type[Message], body: bytes, *, is_stream: bool) -> list[bytes]:
    """Return the messages of a body, as gRPC has them: one, unless the client may send more.

    Raises: BadBodyError.
    """
    if not is_stream and not body.strip():
        return [b""]
    try:
        values = parse_each(body) if is_stream else [parse_first(body)]
    except JsonError as error:
        text = str(error)
        raise BadBodyError(_BROKEN_OFF[1] if text == _BROKEN_OFF[0] else text) from None
    return [_read(kind, value) for value in values]


def _read(kind: type[Message], value: Value) -> bytes:
    if not isinstance(value, Object):
        raise BadBodyError(f"json: cannot unmarshal {kind_of(value)} into a message")
    try:
        message = ParseDict(_plain(value), kind(), ignore_unknown_fields=True)
    except ParseError as error:
        raise BadBodyError(str(error)) from None
    except RecursionError:
        raise BadBodyError("exceeded maximum recursion depth") from None
    return message.SerializeToString()


def _plain(value: Value) -> Any:
    """Return a value as protobuf's reader of JSON wants it."""
    if isinstance(value, Object):
        return {name: _plain(one) for name, one in zip(value.names, value.values, strict=True)}
    if isinstance(value, list):
        return [_plain(one) for one in value]
    if isinstance(value, Number):
        return json.loads(value.text)
    return value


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


def write_broken_result(status: Status) -> bytes:
    """Return the line with which a stream ends that has failed."""
    return _write({"error": _describe(status)}) + b"\n"


def failure(status: Status, *, is_stream: bool = False) -> Response:
    """Return the whole answer to a call that has failed before anything was sent."""
    body = write_broken_result(status) if is_stream else write_error(status)
    return Response(STATUS_BY_CODE.get(status.code, 500), JSON_TYPE, body)


def _describe(status: Status) -> dict[str, str | int]:
    return {"error": status.text, "code": status.code, "message": status.text}


def _write(value: object) -> bytes:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":")).encode()
