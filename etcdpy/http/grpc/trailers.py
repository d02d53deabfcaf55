"""Encodes and decodes gRPC trailers, which carry the final status of a call."""

from etcdpy.http.http2.hpack import literal

_HEX = b"0123456789ABCDEFabcdef"


def status_block(code: int, text: str) -> bytes:
    """Return the header block with `grpc-status` and `grpc-message`."""
    status = literal(b"grpc-status", b"%d" % code)
    if not text:
        return status
    return status + literal(b"grpc-message", escape(text))


def escape(text: str) -> bytes:
    """Percent-encode a status message, as gRPC requires for all but printable ASCII."""
    data = text.encode("utf-8", "replace")
    if data.isascii() and text.isprintable() and b"%" not in data:
        return data
    return b"".join(
        # Printable ASCII stays as it is, except for the percent sign, 0x25.
        b"%c" % byte if 0x20 <= byte <= 0x7E and byte != 0x25 else b"%%%02X" % byte
        for byte in data
    )


def unescape(text: bytes) -> str:
    """Decode the `%XX` escapes in a status message, and leave invalid escapes unchanged."""
    first, *parts = text.split(b"%")
    out = [first]
    for part in parts:
        is_escape = len(part) >= 2 and not part[:2].strip(_HEX)
        if is_escape:
            byte = int(part[:2], 16)
            out.append(bytes((byte,)) + part[2:])
        else:
            out.append(b"%" + part)
    return b"".join(out).decode("utf-8", "replace")
