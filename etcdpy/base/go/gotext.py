"""Quotes and escapes text as Go's `%q` does, for etcd's messages and for the terminal."""

from collections.abc import Iterable

#: The backslash comes first, because the other escapes contain one.
_ESCAPES = {
    "\\": "\\\\",
    "\a": "\\a",
    "\b": "\\b",
    "\f": "\\f",
    "\n": "\\n",
    "\r": "\\r",
    "\t": "\\t",
    "\v": "\\v",
    '"': '\\"',
}


def go_quote(text: str) -> str:
    """Return `text` quoted. Invalid UTF-8 bytes are expected as `surrogateescape` characters."""
    if '"' in text or "\\" in text or not text.isprintable():
        for char, escape in _ESCAPES.items():
            text = text.replace(char, escape)
        text = escape_unprintable(text)
    return f'"{text}"'


def go_quote_bytes(text: bytes) -> bytes:
    """Return `text` quoted. It need not be valid UTF-8."""
    return go_quote(text.decode("utf-8", "surrogateescape")).encode()


def go_value(value: object) -> str:
    """Format a key, a name or any decoded value for a message, without Python's notation."""
    if isinstance(value, bytes):
        return go_quote(value.decode("utf-8", "surrogateescape"))
    if isinstance(value, str):
        return go_quote(value)
    if isinstance(value, list | tuple):
        return f"[{' '.join(map(go_value, value))}]"
    if isinstance(value, dict):
        return "map" + go_value(list(value.items()))
    return str(value).lower() if isinstance(value, int | float) else "<nil>"


def go_strings(texts: Iterable[str]) -> str:
    """Format a list of quoted strings: `["a" "b"]`."""
    return f"[{' '.join(map(go_quote, texts))}]"


def escape_unprintable(text: str, kept: str = "") -> str:
    r"""Replace unprintable characters with escapes such as `\x1b`, except for those in `kept`."""
    if text.isprintable():
        return text
    table = {ord(c): c if c.isprintable() or c in kept else _escaped(c) for c in set(text)}
    return text.translate(table)


def _escaped(char: str) -> str:
    return _ESCAPES.get(char) or escape_by_number(char)


def escape_by_number(char: str) -> str:
    r"""Return a printable character as it is, and any other as `\xNN`, `\uNNNN` or `\UNNNNNNNN`."""
    if char.isprintable():
        return char
    code = ord(char)
    if 0xDC80 <= code <= 0xDCFF:  # an invalid UTF-8 byte
        return f"\\x{code - 0xDC00:02x}"
    if code < 0x80:
        return f"\\x{code:02x}"
    return f"\\u{code:04x}" if code < 0x10000 else f"\\U{code:08x}"
