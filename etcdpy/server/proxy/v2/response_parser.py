"""An incremental HTTP/1 response parser without I/O, for the responses of members.

It turns bytes into events: the response head, then the parts of the body. It is the client-side
counterpart of `http.http1.receiver`. Malformed responses are rejected, and all buffers are limited.
Source: RFC 9112.
"""

from typing import NamedTuple

from etcdpy.base.go.gotext import go_value
from etcdpy.http.http1.chunks import ChunkReader
from etcdpy.http.http1.receiver import BodyPart
from etcdpy.http.messages.request_head import CHUNKED, FieldError, head_end_offset, split_fields

#: No member sends a longer response head.
HEAD_BYTES_MAX = 1 << 20

_UNTIL_CLOSED = -2
_WITHOUT_BODY = frozenset((204, 304))
_LENGTH_DIGITS_MAX = 19


class ResponseHead(NamedTuple):
    """The status and headers of a response, with names and values as received.

    `is_keep_alive` is true if the connection can be reused afterwards.
    """

    status: int
    fields: tuple[tuple[bytes, bytes], ...]
    is_keep_alive: bool

    def find(self, name: bytes) -> bytes | None:
        """Return the value of the first header with this lower-case name, or None."""
        return next(
            (value for field_name, value in self.fields if field_name.lower() == name), None
        )


class BadResponseError(Exception):
    """The response is malformed, and the connection cannot be used again."""


class ResponseParser:
    """Parses one response. Call `feed`, then call `next_event` until it returns None."""

    __slots__ = ("_chunks", "_data", "_is_for_head", "_is_head_read", "_remaining_bytes", "is_done")

    def __init__(self, *, is_for_head: bool) -> None:
        """`is_for_head` is true for a HEAD request, whose response has no body."""
        self._is_for_head = is_for_head
        self._is_head_read = False
        self.is_done = False
        self._data = b""
        self._remaining_bytes = 0  # body bytes still expected, or CHUNKED, or _UNTIL_CLOSED
        self._chunks: ChunkReader | None = None

    def feed(self, data: bytes) -> None:
        """Add received bytes to the buffer."""
        self._data = self._data + data if self._data else data

    def end(self) -> bool:
        """Signal the end of the input, and return whether the response is complete."""
        if self._remaining_bytes == _UNTIL_CLOSED:
            self.is_done = True
        return self.is_done

    def next_event(self) -> ResponseHead | BodyPart | None:
        """Return the next event, or None if more bytes are needed. Raises: BadResponseError."""
        if not self._data:
            return None
        if self.is_done:
            raise BadResponseError("unexpected bytes after the end of the response")
        if not self._is_head_read:
            return self._next_head()
        if self._chunks is not None:
            return self._next_chunks(self._chunks)
        return self._next_bytes()

    def _next_head(self) -> ResponseHead | None:
        while True:
            end = head_end_offset(self._data)
            head_bytes = len(self._data) if end < 0 else end
            if head_bytes > HEAD_BYTES_MAX:
                raise BadResponseError("the response headers are too long")
            if end < 0:
                return None
            block = self._data[:end]
            self._data = self._data[end:]
            line, _, rest = block.partition(b"\n")
            status, is_http10 = _read_status_line(line.removesuffix(b"\r"))
            if status >= 200:  # informational responses are skipped
                break
        try:
            fields = tuple(split_fields(rest))
        except FieldError as error:
            raise BadResponseError(error.cause.decode("latin-1")) from error
        self._is_head_read = True
        return self._begin_body(status, fields, is_http10=is_http10)

    def _begin_body(
        self, status: int, fields: tuple[tuple[bytes, bytes], ...], *, is_http10: bool
    ) -> ResponseHead:
        self._remaining_bytes = _body_size(fields)
        if self._is_for_head or status in _WITHOUT_BODY:
            self._remaining_bytes = 0
        if self._remaining_bytes == CHUNKED:
            self._chunks = ChunkReader()
        elif self._remaining_bytes == 0:
            self.is_done = True
        options = [value.lower() for name, value in fields if name.lower() == b"connection"]
        is_closing = any(b"close" in option for option in options)
        is_keep_alive = not is_http10 and not is_closing and self._remaining_bytes != _UNTIL_CLOSED
        return ResponseHead(status, fields, is_keep_alive)

    def _next_chunks(self, chunks: ChunkReader) -> BodyPart | None:
        parts, self._data = chunks.feed(self._data)
        if chunks.error_text:
            raise BadResponseError(chunks.error_text.decode("latin-1"))
        self.is_done = chunks.is_done
        if not parts and not self.is_done:
            return None
        return BodyPart(b"".join(parts), self.is_done)

    def _next_bytes(self) -> BodyPart:
        if self._remaining_bytes == _UNTIL_CLOSED:
            part, self._data = self._data, b""
            return BodyPart(part, is_last=False)
        part = self._data[: self._remaining_bytes]
        self._data = self._data[self._remaining_bytes :]
        self._remaining_bytes -= len(part)
        self.is_done = not self._remaining_bytes
        return BodyPart(part, self.is_done)


def _read_status_line(line: bytes) -> tuple[int, bool]:
    """Return the status code and whether the version is HTTP/1.0. Raises: BadResponseError."""
    version, _, rest = line.partition(b" ")
    code = rest[:3]
    is_good = version in (b"HTTP/1.1", b"HTTP/1.0") and len(code) == 3 and code.isdigit()
    if not is_good or rest[3:4] not in (b"", b" ") or not b"100" <= code <= b"599":
        raise BadResponseError(f"malformed HTTP response {go_value(line[:60])}")
    if code == b"101":
        raise BadResponseError("unexpected 101 Switching Protocols response")
    return int(code), version == b"HTTP/1.0"


def _body_size(fields: tuple[tuple[bytes, bytes], ...]) -> int:
    """Return the body's length, CHUNKED or _UNTIL_CLOSED. Raises: BadResponseError."""
    lengths = set()
    encodings = []
    for name, value in fields:
        lowered = name.lower()
        if lowered == b"content-length":
            lengths.add(value.strip())
        elif lowered == b"transfer-encoding":
            encodings.append(value.strip().lower())
    if encodings:
        if encodings != [b"chunked"]:
            raise BadResponseError(f"unsupported transfer encoding {go_value(encodings)}")
        return CHUNKED
    if not lengths:
        return _UNTIL_CLOSED
    digits = lengths.pop()
    # Any value that is left in `lengths` contradicts this one.
    if lengths or not digits.isdigit() or len(digits) > _LENGTH_DIGITS_MAX:
        raise BadResponseError("bad Content-Length")
    return int(digits)
