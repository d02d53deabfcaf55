"""Encodes the request headers and decodes the response headers of one client connection.

Nearly all calls repeat the same few header blocks, so both directions are cached.

Source: gRPC over HTTP/2.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.trailers import unescape
from etcdpy.http.http2.hpack import Field, HpackDecoder, literal

_CACHED_BLOCKS_MAX: Final = 64
#: Longer blocks are not cached. This leaves room for a JWT.
_CACHED_BYTES_MAX: Final = 2048

_GRPC: Final = literal(b"content-type", b"application/grpc") + literal(b"te", b"trailers")
_CODES_BY_HTTP: Final = {
    400: Code.INTERNAL,
    401: Code.UNAUTHENTICATED,
    403: Code.PERMISSION_DENIED,
    404: Code.UNIMPLEMENTED,
    429: Code.UNAVAILABLE,
    502: Code.UNAVAILABLE,
    503: Code.UNAVAILABLE,
    504: Code.UNAVAILABLE,
}


class ResponseHead(NamedTuple):
    """The headers or trailers of a response; `code` is None if they have no gRPC status."""

    http_status: int
    is_gzip: bool
    code: int | None
    text: str

    def outcome(self, http_status: int) -> tuple[int, str]:
        """Return the gRPC status code and text, or derive them from the call's HTTP status."""
        if self.code is not None:
            return self.code, self.text
        text = f"unexpected HTTP status code received from server: {http_status}"
        return _CODES_BY_HTTP.get(http_status, Code.UNKNOWN), text


class HeaderCodec:
    """The header blocks of one connection. Responses must be decoded in order."""

    def __init__(self, authority: str, *, is_tls: bool) -> None:
        self._fixed = literal(b":method", b"POST")
        self._fixed += literal(b":scheme", b"https" if is_tls else b"http")
        self._fixed += literal(b":authority", authority.encode())
        self._decoder = HpackDecoder()
        self._requests: dict[tuple[object, ...], bytes] = {}
        self._responses: dict[bytes, ResponseHead] = {}

    def encode(self, path: str, metadata: Sequence[Field], timeout_s: float | None) -> bytes:
        """Return the header block of a request."""
        key = (path, timeout_s, *metadata)
        if block := self._requests.get(key):
            return block
        block = self._fixed + literal(b":path", path.encode()) + _GRPC
        if timeout_s is not None:
            block += literal(b"grpc-timeout", _timeout(timeout_s))
        block += b"".join([literal(name, value) for name, value in metadata])
        if len(self._requests) >= _CACHED_BLOCKS_MAX:
            self._requests.clear()
        if len(block) <= _CACHED_BYTES_MAX:
            self._requests[key] = block
        return block

    def decode(self, block: bytes) -> ResponseHead | None:
        """Return a response's headers, or None if they are too large.

        Raises: Http2ConnectionError.
        """
        if head := self._responses.get(block):
            return head
        self._decoder.is_changed = False
        fields = self._decoder.read(block)
        head = None if fields is None else _interpret(dict(fields))
        # A block keeps its meaning only until the HPACK table changes.
        if self._decoder.is_changed or len(self._responses) >= _CACHED_BLOCKS_MAX:
            self._responses.clear()
        elif head is not None and len(block) <= _CACHED_BYTES_MAX:
            self._responses[block] = head
        return head


def _interpret(fields: dict[bytes, bytes]) -> ResponseHead:
    status = fields.get(b":status", b"")
    code = fields.get(b"grpc-status", b"")
    return ResponseHead(
        int(status) if status.isdigit() else 0,
        fields.get(b"grpc-encoding") == b"gzip",
        int(code) if code.isdigit() else None,
        unescape(fields.get(b"grpc-message", b"")),
    )


def _timeout(timeout_s: float) -> bytes:
    """Encode a grpc-timeout header: at most eight digits and a unit."""
    for unit, per_s in ((b"u", 1e6), (b"m", 1e3), (b"S", 1.0)):
        if timeout_s * per_s < 100_000_000:
            return b"%d" % max(0, int(timeout_s * per_s)) + unit
    return b"99999999S"
