"""Parses the input of an HTTP/1 connection into events: heads, body parts and rejections.

It is a state machine without I/O that accepts bytes in portions of any size. It returns one event
at a time, so a malformed request does not affect the pipelined requests before it.

Source: RFC 9112.
"""

from typing import NamedTuple

from etcdpy.base.http_defaults import HEADER_BYTES_MAX
from etcdpy.http.http1.chunks import TRUNCATED, ChunkReader
from etcdpy.http.messages import wire
from etcdpy.http.messages.request_head import CHUNKED, Head, HeadReader, head_end_offset

# Up to this many CR and LF bytes are skipped after the body of a POST, for very old clients.
_STRAY_BYTES_MAX = 4


class BodyPart(NamedTuple):
    """A part of the current request's body. A non-empty `error_text` ends the body early."""

    data: bytes
    is_last: bool
    error_text: bytes = b""


class Rejection(NamedTuple):
    """The input is not a valid request. Send `data`, which may be empty, and close."""

    data: bytes
    is_too_long: bool = False


Event = Head | BodyPart | Rejection


class Receiver:
    """The parser of one connection. Call `feed`, then `next_event` until it returns None."""

    __slots__ = (
        "_chunks",
        "_data",
        "_head",
        "_head_bytes_max",
        "_heads",
        "_is_first",
        "_is_line_seen",
        "_is_over",
        "_position",
        "_remaining_bytes",
        "_stray_bytes",
    )

    def __init__(self, heads: HeadReader, head_bytes_max: int = HEADER_BYTES_MAX) -> None:
        self._heads = heads
        self._head_bytes_max = head_bytes_max
        self._is_first = True  # no request has been read
        self._is_over = False  # after an error, the start of the next request is unknown
        self._data = b""
        self._position = 0  # the first unparsed byte of `_data`
        self._head = bytearray()  # an incomplete head
        self._is_line_seen = False  # the first line of `_head` has been validated
        self._stray_bytes = 0  # CR and LF bytes that may still be skipped
        self._remaining_bytes = 0  # bytes of the body that have not arrived
        self._chunks: ChunkReader | None = None

    @property
    def has_begun_head(self) -> bool:
        """Whether an incomplete head is buffered."""
        return bool(self._head)

    @property
    def is_idle(self) -> bool:
        """Whether there are no unparsed bytes and no incomplete head."""
        return self._position >= len(self._data) and not self._head

    @property
    def unread_bytes(self) -> int:
        """The number of received bytes that have not been parsed yet."""
        return 0 if self._is_over else len(self._data) - self._position

    @property
    def truncation(self) -> bytes:
        """Go's error text for a body that is truncated at this point."""
        return TRUNCATED if self._chunks is None else self._chunks.truncation

    def has_unread_suffix(self, suffix: bytes) -> bool:
        """Return whether the bytes that have not been parsed yet end with `suffix`."""
        return self._data.endswith(suffix, self._position)

    def feed(self, data: bytes) -> None:
        """Add received bytes."""
        if self._position < len(self._data):
            data = self._data[self._position :] + data
        self._data = data
        self._position = 0

    def end(self) -> Rejection | None:
        """Handle EOF; return the rejection if a head is incomplete."""
        if self._is_over or not self._head:
            return None
        line = bytes(self._head).partition(b"\n")[0]
        rejection = self._heads.check_line(line, is_first=self._is_first)
        return self._reject(wire.rejection(400) if rejection is None else rejection)

    def next_event(self) -> Event | None:
        """Return the next event, or None if more bytes are needed."""
        if self._is_over or self._position >= len(self._data):
            return None
        if self._chunks is not None:
            return self._next_chunks(self._chunks)
        if self._remaining_bytes:
            part = self._data[self._position : self._position + self._remaining_bytes]
            self._position += len(part)
            self._remaining_bytes -= len(part)
            if self._position == len(self._data):  # an idle connection must not keep a long read
                self._data = b""
                self._position = 0
            return BodyPart(part, not self._remaining_bytes)
        return self._next_head()

    def take_whole_body(self) -> bytes | None:
        """Return the body for the head that was just returned, or None if it is incomplete."""
        end = self._position + self._remaining_bytes
        if end > len(self._data) or self._chunks is not None:
            return None
        body = self._data[self._position : end]
        self._position = end
        self._remaining_bytes = 0
        return body

    def _next_chunks(self, chunks: ChunkReader) -> BodyPart | None:
        parts, self._data = chunks.feed(self._data[self._position :])
        self._position = 0
        if chunks.is_done:
            self._chunks = None
            self._is_over = bool(chunks.error_text)
        elif not parts:
            return None
        return BodyPart(b"".join(parts), chunks.is_done, chunks.error_text)

    # Heads

    def _next_head(self) -> Head | Rejection | None:
        if self._stray_bytes:
            self._skip_stray_bytes()
        if self._head:
            whole = self._continue_head()
        else:
            end = head_end_offset(self._data, self._position)
            if end < 0:
                whole = None
                self._head += self._data[self._position :]
                self._position = len(self._data)
            else:
                whole = self._data[self._position : end]
                self._position = end
        head_bytes = len(self._head) if whole is None else len(whole)
        if head_bytes > self._head_bytes_max:
            return self._reject(wire.rejection(431), is_too_long=True)
        if whole is None:
            return self._wait()
        return self._begin(whole)

    def _skip_stray_bytes(self) -> None:
        while self._stray_bytes and self._data[self._position : self._position + 1] in b"\r\n":
            self._position += 1
            self._stray_bytes -= 1
            if self._position == len(self._data):
                return
        self._stray_bytes = 0

    def _continue_head(self) -> bytes | None:
        """Add the received bytes to the incomplete head; return the head once it is complete."""
        searched = max(0, len(self._head) - 2)
        self._head += self._data[self._position :]
        self._position = len(self._data)
        end = head_end_offset(self._head, searched)
        if end < 0:
            return None
        whole = bytes(self._head[:end])
        self._data = bytes(self._head[end:])
        self._position = 0
        self._head = bytearray()
        return whole

    def _wait(self) -> Rejection | None:
        """Validate the first line of an incomplete head as soon as that line has arrived."""
        if self._is_line_seen or not self._head:
            return None
        newline = self._head.find(b"\n")
        if newline < 0:
            return None
        self._is_line_seen = True
        line = bytes(self._head[:newline])
        rejection = self._heads.check_line(line, is_first=self._is_first)
        return None if rejection is None else self._reject(rejection)

    def _begin(self, whole: bytes) -> Head | Rejection:
        head = self._heads.read(whole, is_first=self._is_first)
        self._is_line_seen = False
        if isinstance(head, bytes):
            return self._reject(head)
        self._is_first = False
        self._stray_bytes = _STRAY_BYTES_MAX if head.method == "POST" else 0
        size = head.fields.body_size
        if size == CHUNKED:
            self._chunks = ChunkReader()
        elif size:
            self._remaining_bytes = size
        return head

    def _reject(self, data: bytes, *, is_too_long: bool = False) -> Rejection:
        self._is_over = True
        self._head.clear()
        return Rejection(data, is_too_long)
