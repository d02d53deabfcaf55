"""Splits the bytes of a stream into gRPC messages, and encodes messages.

The server and the client share this code. The size limit is checked twice: when a message's prefix
arrives, and during decompression.

Source: spec/v3/rpc.md sections 2 to 4.
"""

import zlib
from struct import Struct
from typing import Final

from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.errors import RpcError

#: The prefix of each message: a compressed flag and the length.
PREFIX_BYTES: Final = 5
#: Decodes the prefix at an offset into the flag and the length.
unpack_prefix: Final = Struct(">BI").unpack_from
_GZIP_BITS: Final = 31
_GZIP_HEAD_BYTES: Final = 10


class MessageReader:
    """Call `feed`, then `next` until it returns None. `unread_bytes` counts the buffered bytes."""

    __slots__ = ("_at", "_data", "_is_gzip", "_later", "_size_max", "needed_bytes", "unread_bytes")

    def __init__(self, size_max: int, *, is_gzip: bool) -> None:
        """`is_gzip` is true if the peer has declared gzip as its grpc-encoding."""
        self._size_max = size_max
        self._is_gzip = is_gzip
        self._data = b""
        self._at = 0  # the first unread byte of `_data`
        self._later: list[bytes] = []  # received after `_data`
        # The size of the next message with its prefix, or of the prefix alone until that is read.
        self.needed_bytes = PREFIX_BYTES
        self.unread_bytes = 0

    def feed(self, data: bytes) -> None:
        """Add received bytes."""
        self._later.append(data)
        self.unread_bytes += len(data)

    @property
    def missing_bytes(self) -> int:
        """The bytes known to be missing from the next message, after `is_whole` returned False."""
        return self.needed_bytes - self.unread_bytes

    def next(self) -> bytes | None:
        """Return the next message, or None if it is incomplete. Raises: RpcError."""
        return self.pop() if self.is_whole() else None

    def is_whole(self) -> bool:
        """Return whether the next message has arrived completely. Raises: RpcError."""
        if self.unread_bytes < self.needed_bytes:
            return False
        if len(self._data) - self._at < self.needed_bytes:
            self._data = b"".join([self._data[self._at :], *self._later])
            self._later.clear()
            self._at = 0
        data = self._data
        at = self._at
        flag, size = unpack_prefix(data, at)
        if size > self._size_max:
            text = f"grpc: received message larger than max ({size} vs. {self._size_max})"
            raise RpcError(Code.RESOURCE_EXHAUSTED, text)
        if flag > 1:
            raise RpcError(Code.INTERNAL, f"grpc: received unexpected payload format {flag}")
        if flag and not self._is_gzip:
            text = "grpc: compressed flag set with identity or empty encoding"
            raise RpcError(Code.INTERNAL, text)
        self.needed_bytes = size + PREFIX_BYTES
        if self.unread_bytes < self.needed_bytes:
            return False
        # If the rest of the message is in `_later`, the second call joins it to `_data`.
        return len(data) - at >= self.needed_bytes or self.is_whole()

    def pop(self) -> bytes:
        """Return the next message, after `is_whole` has returned True. Raises: RpcError."""
        data = self._data
        at = self._at
        message = data[at + PREFIX_BYTES : at + self.needed_bytes]
        self._at += self.needed_bytes
        self.unread_bytes -= self.needed_bytes
        self.needed_bytes = PREFIX_BYTES
        if self._at == len(data):
            self._data = b""
            self._at = 0
        # The first byte of the prefix is the compressed flag.
        return _unpack(message, self._size_max) if data[at] else message


def _unpack(message: bytes, size_max: int) -> bytes:
    """Decompress a gzip message. Raises: RpcError."""
    unpacker = zlib.decompressobj(_GZIP_BITS)
    try:
        data = unpacker.decompress(message, size_max + 1)
    except zlib.error as error:
        is_short = len(message) < _GZIP_HEAD_BYTES
        raise _broken("unexpected EOF" if is_short else _describe_error(error)) from None
    if len(data) > size_max:
        text = (
            "grpc: received message after decompression larger than max"
            f" ({len(data)} vs. {size_max})"
        )
        raise RpcError(Code.RESOURCE_EXHAUSTED, text)
    if not unpacker.eof:
        raise _broken("unexpected EOF" if message else "EOF")
    return data


def _broken(cause: str) -> RpcError:
    return RpcError(Code.INTERNAL, f"grpc: failed to decompress the received message: {cause}")


def _describe_error(error: zlib.error) -> str:
    """Return Go's text for a zlib error, if there is an equivalent."""
    text = str(error)
    if "header check" in text:
        return "gzip: invalid header"
    return "gzip: invalid checksum" if "data check" in text else text


def pack(message: bytes, *, is_gzip: bool = False) -> bytes:
    """Return a message with its prefix."""
    if is_gzip:
        packer = zlib.compressobj(wbits=_GZIP_BITS)
        message = packer.compress(message) + packer.flush()
        return b"\x01" + len(message).to_bytes(4, "big") + message
    # The length fits four bytes, so the first byte, the compressed flag, is 0.
    return len(message).to_bytes(PREFIX_BYTES, "big") + message
