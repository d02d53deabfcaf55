"""Quote text as Go's `%q` does, for messages that must match etcd's."""

from collections.abc import Iterable

_ESCAPES = {
    "\a": "\\a",
    "\b": "\\b",
    "\f": "\\f",
    "\n": "\\n",
    "\r": "\\r",
    "\t": "\\t",
    "\v": "\\v",
    "\\": "\\\\",
    '"': '\\"',
}


def go_quote(text: str) -> str:
    """Return `text` quoted. Invalid UTF-8 bytes are expected as `surrogateescape` characters."""
    return '"' + "".join(map(_escaped, text)) + '"'


def go_quote_bytes(text: bytes) -> bytes:
    """Return `text` quoted. It need not be valid UTF-8."""
    return go_quote(text.decode("utf-8", "surrogateescape")).encode()


def go_strings(texts: Iterable[str]) -> str:
    """Format a list of quoted strings: `["a" "b"]`."""
    return f"[{' '.join(map(go_quote, texts))}]"


def _escaped(char: str) -> str:
    if char in _ESCAPES:
        return _ESCAPES[char]
    if char.isprintable():
        return char
    code = ord(char)
    if 0xDC80 <= code <= 0xDCFF:  # an invalid UTF-8 byte
        return f"\\x{code - 0xDC00:02x}"
    if code < 0x80:
        return f"\\x{code:02x}"
    return f"\\u{code:04x}" if code < 0x10000 else f"\\U{code:08x}"
