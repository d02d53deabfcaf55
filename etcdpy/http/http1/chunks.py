"""A parser for chunked request bodies, with Go's error texts.

It is a small state machine without I/O. Clients see its error texts in the `cause` field of the v2
error INVALID_FORM.

Source: spec/v2/errors.md section 4; RFC 9112 section 7.1.
"""

import re
from enum import Enum

from etcdpy.http.messages import request_head
from etcdpy.http.messages.request_head import FieldError

TRUNCATED = b"unexpected EOF"
_TRUNCATED_TRAILER = b"http: unexpected EOF reading trailer"
_NO_DIGITS = b"empty hex number for chunk length"
_BAD_DIGIT = b"invalid byte in chunk length"
_TOO_LARGE = b"http chunk length too large"
_TOO_LONG = b"header line too long"
_MALFORMED = b"malformed chunked encoding"
_BARE_LF = b"chunked line ends with bare LF"
_STRAY_CR = b"invalid CR in chunked line"
_LONG_TRAILER = b"http: suspiciously long trailer after chunked body"

# The size of Go's read buffer. A chunk size line, and the whole trailer, must fit into it.
LINE_BYTES_MAX = 4096
_DIGITS_MAX = 16
_HEX = re.compile(rb"[0-9a-fA-F]*")
_PLAIN_SIZE = re.compile(rb"([0-9a-fA-F]{1,8})\r\n")
_SPACE = b" \t\r\n"


class _Part(Enum):
    """The element that the parser expects next."""

    SIZE = 1
    DATA = 2
    DATA_END = 3
    TRAILER = 4
    NOTHING = 5


class ChunkReader:
    """The parser for one chunked body.

    `is_done` becomes true when the body is complete or malformed. If it is malformed, `error_text`
    holds the error, and the start of the next request is unknown.
    """

    __slots__ = ("_part", "_remaining_bytes", "_rest", "_steps", "error_text")

    def __init__(self) -> None:
        self.error_text = b""
        self._part = _Part.SIZE
        self._remaining_bytes = 0  # bytes of the current chunk that have not arrived
        self._rest = b""  # an incomplete line or trailer, below LINE_BYTES_MAX
        self._steps = {
            _Part.SIZE: self._read_size,
            _Part.DATA_END: self._read_data_end,
            _Part.TRAILER: self._read_trailer,
        }

    @property
    def is_done(self) -> bool:
        """Whether the body has ended."""
        return self._part is _Part.NOTHING

    @property
    def truncation(self) -> bytes:
        """Go's error text if the connection ended at this point."""
        if self._part is not _Part.TRAILER:
            return TRUNCATED
        return _TRUNCATED_TRAILER if len(self._rest) < len(b"\r\n") else _LONG_TRAILER

    def feed(self, data: bytes) -> tuple[list[bytes], bytes]:
        """Parse received bytes; return the body parts, and the bytes after the end of the body."""
        parts: list[bytes] = []
        if self._rest:
            data = self._rest + data
            self._rest = b""
        position = 0
        size = len(data)
        while position < size and not self.is_done:
            if self._part is _Part.SIZE:
                position = self._take_whole(data, position, parts)
                if position == size:
                    break
            if self._part is _Part.DATA:
                part = data[position : position + self._remaining_bytes]
                parts.append(part)
                position += len(part)
                self._remaining_bytes -= len(part)
                if not self._remaining_bytes:
                    self._part = _Part.DATA_END
                continue
            end = self._steps[self._part](data, position)
            if end < 0:
                self._rest = data[position:]
                return parts, b""
            position = end
        return parts, data[position:]

    @staticmethod
    def _take_whole(data: bytes, position: int, parts: list[bytes]) -> int:
        """Parse complete chunks without extensions; return the position after the last one.

        A client can send millions of small chunks, so this path must be cheap.
        """
        match = _PLAIN_SIZE.match
        while (size_line := match(data, position)) is not None:
            begin = size_line.end()
            end = begin + int(size_line[1], 16)
            if end == begin or data[end : end + 2] != b"\r\n":
                break
            parts.append(data[begin:end])
            position = end + 2
        return position

    # Each of these parses one element and returns the position after it, or -1 if it is incomplete.

    def _read_size(self, data: bytes, position: int) -> int:
        newline = data.find(b"\n", position, position + LINE_BYTES_MAX - 1)
        if newline < 0:
            return self._need(data, position, _TOO_LONG)
        # Reject a bare LF or a stray CR. A proxy in front of this server may split such a line
        # differently, which allows request smuggling.
        carriage_return = data.find(b"\r", position, newline)
        if carriage_return != newline - 1 or carriage_return < 0:
            return self._fail(_BARE_LF if carriage_return < 0 else _STRAY_CR)
        digits = data[position:newline].rstrip(_SPACE).partition(b";")[0]
        if not digits:
            return self._fail(_NO_DIGITS)
        if not _HEX.fullmatch(digits[: _DIGITS_MAX + 1]):
            return self._fail(_BAD_DIGIT)
        if len(digits) > _DIGITS_MAX:
            return self._fail(_TOO_LARGE)
        self._remaining_bytes = int(digits, 16)
        self._part = _Part.DATA if self._remaining_bytes else _Part.TRAILER
        return newline + 1

    def _read_data_end(self, data: bytes, position: int) -> int:
        end = data[position : position + 2]
        if len(end) < 2:
            return -1
        if end != b"\r\n":
            return self._fail(_MALFORMED)
        self._part = _Part.SIZE
        return position + 2

    def _read_trailer(self, data: bytes, position: int) -> int:
        start = data[position : position + 2]
        if len(start) < 2:
            return -1
        if start == b"\r\n":
            self._part = _Part.NOTHING
            return position + 2
        if data.find(b"\r\n\r\n", position, position + LINE_BYTES_MAX) < 0:
            return self._need(data, position, _LONG_TRAILER)
        end = request_head.head_end_offset(data, position)
        try:
            list(request_head.split_fields(data[position:end]))
        except FieldError as error:
            return self._fail(error.cause)
        self._part = _Part.NOTHING
        return end

    def _need(self, data: bytes, position: int, complaint: bytes) -> int:
        """Return -1 to wait for the rest of a line or trailer, or fail if it is too long."""
        if len(data) - position < LINE_BYTES_MAX:
            return -1
        return self._fail(complaint)

    def _fail(self, error_text: bytes) -> int:
        self.error_text = error_text
        self._part = _Part.NOTHING
        return 0
