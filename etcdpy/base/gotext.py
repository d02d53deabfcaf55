"""Text between double quotes as Go shows it with `%q`, in messages that are etcd's."""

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
    """Return `text` quoted; bytes that are no UTF-8 are in it as Python carries them."""
    return '"' + "".join(map(_escaped, text)) + '"'


def go_quote_bytes(text: bytes) -> bytes:
    """Return `text` quoted, whatever it is."""
    return go_quote(text.decode("utf-8", "surrogateescape")).encode()


def go_strings(texts: Iterable[str]) -> str:
    """Return a list of texts, each quoted: `["a" "b"]`."""
    return f"[{' '.join(map(go_quote, texts))}]"


def _escaped(char: str) -> str:
    if char in _ESCAPES:
        return _ESCAPES[char]
    if char.isprintable():
        return char
    code = ord(char)
    if 0xDC80 <= code <= 0xDCFF:  # a byte that was no UTF-8
        return f"\\x{code - 0xDC00:02x}"
    if code < 0x80:
        return f"\\x{code:02x}"
    return f"\\u{code:04x}" if code < 0x10000 else f"\\U{code:08x}"
