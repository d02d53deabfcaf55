"""Trailers: the fields that say how a call has ended."""

from etcdpy.http.http2.hpack import literal


def status_block(code: int, text: str) -> bytes:
    """Return the fields that end a call."""
    status = literal(b"grpc-status", b"%d" % code)
    return status + literal(b"grpc-message", escape(text)) if text else status


def escape(text: str) -> bytes:
    """Return a status message as gRPC sends it: printable ASCII, all else as %XX."""
    data = text.encode("utf-8", "replace")
    if data.isascii() and text.isprintable() and b"%" not in data:
        return data
    return b"".join(
        b"%c" % byte if 0x20 <= byte <= 0x7E and byte != 0x25 else b"%%%02X" % byte for byte in data
    )
