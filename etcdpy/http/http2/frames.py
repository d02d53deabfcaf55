"""What HTTP/2 frames look like: numbers, limits, and the bytes of small frames.

Reader, writer, client and tests need the same numbers; nothing here keeps state.
Source: RFC 9113 sections 4, 6 and 7.
"""

from typing import Final

PREFACE: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
HEADER_SIZE: Final = 9
#: Nobody may send longer frames unless the other side said so, and neither side says so here.
FRAME_BYTES_MAX: Final = 16384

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

#: The connection itself, where a stream's number stands.
NO_STREAM: Final = b"\x00\x00\x00\x00"
#: Higher than any stream's.
LAST_STREAM: Final = b"\x7f\xff\xff\xff"


class ConnectionFault(Exception):
    """The other side broke a rule that ends the whole connection."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code = code
        self.text = text


def frame(kind: int, flags: int, stream: bytes, payload: bytes) -> bytes:
    """Return a whole frame; `stream` is the number's four bytes."""
    return b"".join([(len(payload) << 16 | kind << 8 | flags).to_bytes(5, "big"), stream, payload])


def headers(flags: int, stream: bytes, block: bytes) -> bytes:
    """Return a header block in as many frames as it needs; `flags` are the first one's."""
    kind, before = HEADERS, b""
    while len(block) > FRAME_BYTES_MAX:
        before += frame(kind, flags, stream, block[:FRAME_BYTES_MAX])
        kind, flags, block = CONTINUATION, 0, block[FRAME_BYTES_MAX:]
    return before + frame(kind, flags | END_HEADERS, stream, block)


def window_update(stream: bytes, size: int) -> bytes:
    """Return the frame that lets the other side send `size` bytes more."""
    return frame(WINDOW_UPDATE, 0, stream, size.to_bytes(4, "big"))


def reset(stream: bytes, code: int) -> bytes:
    """Return the frame that ends a stream at once."""
    return frame(RST_STREAM, 0, stream, code.to_bytes(4, "big"))


def settings(values: dict[int, int]) -> bytes:
    """Return the frame with one side's settings."""
    pairs = [key.to_bytes(2, "big") + value.to_bytes(4, "big") for key, value in values.items()]
    return frame(SETTINGS, 0, NO_STREAM, b"".join(pairs))


def goaway(last: bytes, code: int, text: str) -> bytes:
    """Return the frame that says that no stream after `last` is taken."""
    return frame(GOAWAY, 0, NO_STREAM, last + code.to_bytes(4, "big") + text.encode())


def unpad(payload: bytes) -> bytes:
    """Return what is between a padded frame's first byte and its padding.

    Raises: ConnectionFault.
    """
    if not payload or payload[0] >= len(payload):
        raise ConnectionFault(PROTOCOL_ERROR, "more padding than frame")
    return payload[1 : len(payload) - payload[0]]
