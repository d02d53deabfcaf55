"""HTTP/2 constants, and functions that encode and check frames.

The server, the client and the tests share them. Nothing here keeps state.

Source: RFC 9113 sections 4, 6 and 7.
"""

from typing import Final

PREFACE: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
HEADER_SIZE: Final = 9
#: The default maximum frame size. We never advertise a larger one, and never send larger frames.
FRAME_BYTES_MAX: Final = 16384
#: The size of a stream's dependency and weight, in PRIORITY and HEADERS.
PRIORITY_SIZE: Final = 5

DATA: Final = 0
HEADERS: Final = 1
PRIORITY: Final = 2
RST_STREAM: Final = 3
SETTINGS: Final = 4
PUSH_PROMISE: Final = 5
PING: Final = 6
GOAWAY: Final = 7
WINDOW_UPDATE: Final = 8
CONTINUATION: Final = 9

END_STREAM: Final = 0x1
ACK: Final = 0x1
END_HEADERS: Final = 0x4
PADDED: Final = 0x8
PRIORITISED: Final = 0x20

HEADER_TABLE_SIZE: Final = 1
ENABLE_PUSH: Final = 2
MAX_CONCURRENT_STREAMS: Final = 3
INITIAL_WINDOW_SIZE: Final = 4
MAX_FRAME_SIZE: Final = 5
MAX_HEADER_LIST_SIZE: Final = 6

NO_ERROR: Final = 0
PROTOCOL_ERROR: Final = 1
INTERNAL_ERROR: Final = 2
FLOW_CONTROL_ERROR: Final = 3
STREAM_CLOSED: Final = 5
FRAME_SIZE_ERROR: Final = 6
REFUSED_STREAM: Final = 7
CANCEL: Final = 8
COMPRESSION_ERROR: Final = 9
ENHANCE_YOUR_CALM: Final = 11

WINDOW_MAX: Final = 2**31 - 1
WINDOW_DEFAULT: Final = 65535
TABLE_BYTES_DEFAULT: Final = 4096

#: Stream ID 0, which refers to the connection itself.
NO_STREAM: Final = b"\x00\x00\x00\x00"
#: The highest possible stream ID.
LAST_STREAM: Final = b"\x7f\xff\xff\xff"
#: The header of the frame that acknowledges a ping.
PING_ACK: Final = b"\x00\x00\x08\x06\x01\x00\x00\x00\x00"


class Http2ConnectionError(Exception):
    """An HTTP/2 connection error: the peer violated the protocol, and the connection must close."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code = code
        self.text = text


def frame(kind: int, flags: int, stream: bytes, payload: bytes) -> bytes:
    """Encode a frame; `stream` is the stream ID as four bytes."""
    size_kind_flags = (len(payload) << 16) | (kind << 8) | flags
    return b"".join([size_kind_flags.to_bytes(5, "big"), stream, payload])


def headers(flags: int, stream: bytes, block: bytes) -> bytes:
    """Encode a header block as HEADERS and CONTINUATION frames; `flags` go on the first."""
    kind = HEADERS
    before = b""
    while len(block) > FRAME_BYTES_MAX:
        before += frame(kind, flags, stream, block[:FRAME_BYTES_MAX])
        kind = CONTINUATION
        flags = 0
        block = block[FRAME_BYTES_MAX:]
    return before + frame(kind, flags | END_HEADERS, stream, block)


def window_update(stream: bytes, size: int) -> bytes:
    """Encode a WINDOW_UPDATE frame that allows `size` more bytes."""
    return frame(WINDOW_UPDATE, 0, stream, size.to_bytes(4, "big"))


def reset(stream: bytes, code: int) -> bytes:
    """Encode a RST_STREAM frame."""
    return frame(RST_STREAM, 0, stream, code.to_bytes(4, "big"))


def settings(values: dict[int, int]) -> bytes:
    """Encode a SETTINGS frame."""
    pairs = [key.to_bytes(2, "big") + value.to_bytes(4, "big") for key, value in values.items()]
    return frame(SETTINGS, 0, NO_STREAM, b"".join(pairs))


def goaway(last: bytes, code: int, text: str) -> bytes:
    """Encode a GOAWAY frame; streams after `last` will not be processed."""
    return frame(GOAWAY, 0, NO_STREAM, last + code.to_bytes(4, "big") + text.encode())


def unpad(payload: bytes) -> bytes:
    """Return the payload of a padded frame without its padding.

    Raises: Http2ConnectionError.
    """
    if not payload or payload[0] >= len(payload):
        raise Http2ConnectionError(PROTOCOL_ERROR, "padding exceeds the frame length")
    return payload[1 : len(payload) - payload[0]]


def check_ignored(kind: int, stream: bytes, payload: bytes) -> None:
    """Reject a malformed frame of a type that has no effect here. Raises: Http2ConnectionError."""
    if kind == PRIORITY and stream == NO_STREAM:
        raise Http2ConnectionError(PROTOCOL_ERROR, "PRIORITY without a stream ID")
    if kind == PRIORITY and len(payload) != PRIORITY_SIZE:
        raise Http2ConnectionError(FRAME_SIZE_ERROR, "invalid PRIORITY length")
    if kind == GOAWAY and stream != NO_STREAM:
        raise Http2ConnectionError(PROTOCOL_ERROR, "GOAWAY with a stream ID")


def check_setting(key: int, value: int) -> None:
    """Reject an invalid value of a setting that has no effect here.

    Raises: Http2ConnectionError.
    """
    if key == ENABLE_PUSH and value > 1:
        raise Http2ConnectionError(PROTOCOL_ERROR, "ENABLE_PUSH must be 0 or 1")
    if key == MAX_FRAME_SIZE and not FRAME_BYTES_MAX <= value < 2**24:
        raise Http2ConnectionError(PROTOCOL_ERROR, "MAX_FRAME_SIZE is out of range")
