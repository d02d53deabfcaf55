"""A JSON encoder for bytes whose output matches Go's encoding/json.

Responses must match etcd's byte for byte, and no Python library encodes as Go does. Go escapes `<`,
`>`, `&`, U+2028 and U+2029, writes each invalid UTF-8 byte as the escape for U+FFFD, and has its
own float format.
Source: spec/v2/keys.md section 8, spec/v2/observability.md section 0.
"""

import math
import time
from collections.abc import Iterator, Mapping
from functools import lru_cache
from json.encoder import JSONEncoder, encode_basestring, encode_basestring_ascii
from typing import Any, Final

from etcdpy.base.go.durations import NS_PER_S

# Bytes that may need escaping. Those from 0x80 on may be invalid UTF-8, U+2028 or U+2029.
# To detect them, replace them with `bytes.translate` and compare. Its `delete` argument is slower,
# because it builds a table on each call.
_SPECIAL_BYTES = bytes(range(0x20)) + b'"\\<>&' + bytes(range(0x80, 0x100))
_MARK_SPECIAL: Final = bytes.maketrans(_SPECIAL_BYTES, b"?" * len(_SPECIAL_BYTES))

# As integers, because `int in bytes` is five times as fast as `bytes in bytes`.
_QUOTE: Final = 0x22
_AMPERSAND: Final = 0x26
_LESS: Final = 0x3C
_GREATER: Final = 0x3E
_DELETE: Final = 0x7F
# Expirations cluster around the present, so few distinct seconds are formatted again and again.
_CACHED_SECONDS_MAX: Final = 1024
# A value and its expiration are encoded for the write, for each read, and as the next write's
# previous node. These limits keep the caches of recent ones below 2 MB, and typically at 0.2 MB.
_CACHED_TIMES_MAX: Final = 256
_CACHED_TEXTS_MAX: Final = 256
_CACHED_TEXT_BYTES_MAX: Final = 1024
#: The size of a piece of a long text. Binary data of this size takes about a millisecond.
PIECE_BYTES: Final = 32 * 1024


def quote(text: bytes) -> bytes:
    """Return `text` as a JSON string literal, quotes included."""
    return b'"%b"' % escape(text)


def escape(text: bytes) -> bytes:
    """Return what a JSON string literal of `text` has between its quotes."""
    if _QUOTE not in text and text.translate(_MARK_SPECIAL) == text:
        return text
    return _escape_cached(text) if len(text) <= _CACHED_TEXT_BYTES_MAX else _escape(text)


def escape_in_pieces(text: bytes) -> Iterator[bytes]:
    """Yield the result of `escape` piece by piece."""
    start = 0
    while start < len(text):
        end = _find_boundary(text, start + PIECE_BYTES)
        yield escape(text[start:end])
        start = end


def _find_boundary(text: bytes, near: int) -> int:
    """Return an offset at or just before `near` that is not inside a valid UTF-8 sequence."""
    for at in range(near, near - 4, -1):
        # A continuation byte has the bits 10xxxxxx.
        if at >= len(text) or (text[at] & 0xC0) != 0x80:
            return at
    return near  # no sequence has four continuation bytes


def _escape(text: bytes) -> bytes:
    # Python's encoders escape control characters, quotes and backslashes as Go does. The one for
    # ASCII is twice as fast, but also escapes DEL.
    if text.isascii() and _DELETE not in text:
        literal = encode_basestring_ascii(text.decode()).encode()
    else:
        literal = _encode_unicode(encode_basestring(text.decode("utf-8", "surrogateescape")))
    return _escape_html(literal)[1:-1]


def _encode_unicode(chars: str) -> bytes:
    """Encode Python's JSON as UTF-8, with Go's escapes for line separators and invalid bytes."""
    chars = chars.replace("\u2028", "\\u2028").replace("\u2029", "\\u2029")
    try:
        return chars.encode()
    except UnicodeEncodeError:
        # Each invalid byte is a surrogate, which "replace" encodes as a question mark. Real ones
        # are kept apart as NULs, which have all been escaped.
        text = chars.replace("?", "\0").encode("utf-8", "replace")
        return text.replace(b"?", b"\\ufffd").replace(b"\0", b"?")


def _escape_html(text: bytes) -> bytes:
    if _AMPERSAND in text or _LESS in text or _GREATER in text:
        text = text.replace(b"&", b"\\u0026").replace(b"<", b"\\u003c")
        text = text.replace(b">", b"\\u003e")
    return text


_escape_cached: Final = lru_cache(maxsize=_CACHED_TEXTS_MAX)(_escape)


def format_time(unix_ns: int) -> str:
    """Format a time as Go's RFC3339Nano in UTC, without trailing zeros in the fraction."""
    return encode_time(unix_ns).decode()


@lru_cache(maxsize=_CACHED_TIMES_MAX)
def encode_time(unix_ns: int) -> bytes:
    """Return the text of `format_time` as bytes."""
    whole = _encode_seconds(unix_ns // NS_PER_S)
    # The leading 1 keeps the fraction's leading zeros, and is faster than `%09d`.
    fraction = (b"%d" % (unix_ns % NS_PER_S + NS_PER_S)).rstrip(b"0")[1:]
    return b"%b.%bZ" % (whole, fraction) if fraction else whole + b"Z"


@lru_cache(maxsize=_CACHED_SECONDS_MAX)
def _encode_seconds(unix_s: int) -> bytes:
    return b"%04d-%02d-%02dT%02d:%02d:%02d" % time.gmtime(unix_s)[:6]


def _float(value: float) -> str:
    """Return a float as Go prints it: shortest digits, exponent below 1e-6 and from 1e21 on."""
    if not math.isfinite(value):
        raise ValueError(f"cannot encode {value} as JSON")
    mantissa, _, exponent = repr(abs(value)).partition("e")
    if not exponent or not 1e-6 <= abs(value) < 1e21:
        return repr(value).removesuffix(".0").replace("e-0", "e-")
    # Python uses an exponent below 1e-4 and from 1e16 on, but Go does not here, so expand it.
    # Floats from 1e16 on have no fractional part.
    digits = mantissa.replace(".", "")
    power = int(exponent)
    if power > 0:
        plain = digits.ljust(power + 1, "0")
    else:
        leading_zeros = "0" * (-power - 1)
        plain = "0." + leading_zeros + digits
    return "-" + plain if value < 0 else plain


def dumps(value: Any) -> bytes:
    """Encode a small, shallow value (not a key tree) as compact JSON, keeping key order.

    Raises: TypeError for an unsupported type, ValueError for an infinite or NaN float.
    """
    if isinstance(value, str):
        return quote(value.encode("utf-8", "surrogateescape"))
    if value is None or value is True or value is False:
        return {None: b"null", True: b"true", False: b"false"}[value]
    if isinstance(value, int):
        return b"%d" % value
    if isinstance(value, float):
        return _float(value).encode()
    if isinstance(value, Mapping):
        return b"{%b}" % b",".join(b"%b:%b" % (dumps(k), dumps(v)) for k, v in value.items())
    if isinstance(value, list | tuple):
        return b"[%b]" % b",".join(map(dumps, value))
    raise TypeError(f"cannot encode {type(value).__name__} as JSON")


def dumps_without_floats(value: Any) -> bytes:
    """Return what `dumps` does, several times as fast. Floats would have Python's format."""
    encoder = JSONEncoder(ensure_ascii=False, check_circular=False, separators=(",", ":"))
    return _escape_html(_encode_unicode(encoder.encode(value)))
