"""JSON as Go's encoding/json writes it, on bytes.

Clients' recorded answers hold us to each byte, and no library escapes as Go does: it escapes `<`,
`>`, `&`, U+2028 and U+2029, writes every byte that is not UTF-8 as `\\ufffd`, and prints floats in
its own form.  Nothing here knows what the values mean.
Source: spec/v2/keys.md section 8, spec/v2/observability.md section 0.
"""

import json
import math
import time
from collections.abc import Mapping
from typing import Any

from etcdpy.base.durations import NS_PER_S

# Bytes that a string literal cannot simply contain; from 0x80 on they need a look (invalid, or
# U+2028/9).  To replace them is the fastest test: deleting them builds a table for each call.
_SPECIAL_BYTES = bytes(range(0x20)) + b'"\\<>&' + bytes(range(0x80, 0x100))
_MARK_SPECIAL = bytes.maketrans(_SPECIAL_BYTES, b"?" * len(_SPECIAL_BYTES))


# Every code point that is not written as it is.
_ESCAPES = {
    **{code: f"\\u{code:04x}" for code in (*range(0x20), *b"<>&", 0x2028, 0x2029)},
    **{code: "\\" + letter for code, letter in zip(b'\b\f\n\r\t"\\', 'bfnrt"\\', strict=True)},
    # What `surrogateescape` makes of an invalid byte; one replacement for each, as Go does it.
    **{0xDC00 + byte: "\\ufffd" for byte in range(0x80, 0x100)},
}
# Escapes control characters, quotes and backslashes as Go does.
_ENCODER = json.JSONEncoder(ensure_ascii=False)


def is_plain(text: bytes) -> bool:
    """Tell whether a JSON string literal shows `text` as it is."""
    return text.translate(_MARK_SPECIAL) == text


def quote(text: bytes) -> bytes:
    """Return `text` as a JSON string literal, quotes included."""
    if is_plain(text):
        return b'"%b"' % text
    try:
        characters = text.decode()
    except UnicodeDecodeError:
        escaped = text.decode("utf-8", "surrogateescape").translate(_ESCAPES)
        return b'"%b"' % escaped.encode()
    # `translate` would hold the event loop for 60 ms per megabyte, ten times as long as this.
    literal = _ENCODER.encode(characters)
    for character in "<>&\u2028\u2029":
        literal = literal.replace(character, _ESCAPES[ord(character)])
    return literal.encode()


def format_time(unix_ns: int) -> str:
    """Return the instant as Go's RFC3339Nano in UTC: 1 to 9 fraction digits, none when zero."""
    seconds, nanoseconds = divmod(unix_ns, NS_PER_S)
    year, month, day, hour, minute, second, *_ = time.gmtime(seconds)
    text = f"{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}"
    if nanoseconds:
        text += f".{nanoseconds:09d}".rstrip("0")
    return text + "Z"


def _float(value: float) -> str:
    """Return a float as Go prints it: shortest digits, exponent below 1e-6 and from 1e21 on."""
    if not math.isfinite(value):
        raise ValueError(f"no JSON for {value}")
    mantissa, _, exponent = repr(abs(value)).partition("e")
    if not exponent or not 1e-6 <= abs(value) < 1e21:
        return repr(value).removesuffix(".0").replace("e-0", "e-")
    # Python has an exponent sooner: below 1e-4, and from 1e16 on, where no fraction is left.
    digits, power = mantissa.replace(".", ""), int(exponent)
    plain = digits.ljust(power + 1, "0") if power > 0 else "0." + "0" * (-power - 1) + digits
    return "-" + plain if value < 0 else plain


def dumps(value: Any) -> bytes:
    """Return a small, shallow value (no tree of keys) as compact JSON, mappings in their order.

    Raises: TypeError for a type that JSON does not have, ValueError for a float that it does not.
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
    raise TypeError(f"no JSON for {type(value).__name__}")
