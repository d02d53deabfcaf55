"""Splits interactive input into words, with support for quotes and Go's escape sequences."""

import os
import re
from typing import Final

_WORD: Final = re.compile(r""""(?:\\.|[^"\\])*"|'[^']*'|\S+""")
_ESCAPE: Final = re.compile(
    rb"\\(?:x([0-9a-fA-F]{2})|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|([0-7]{3})|(.))", re.DOTALL
)
_LETTERS: Final = {
    b"a": b"\a",
    b"b": b"\b",
    b"f": b"\f",
    b"n": b"\n",
    b"r": b"\r",
    b"t": b"\t",
    b"v": b"\v",
}


def split_words(line: str) -> list[bytes]:
    """Return the words of a line."""
    return [unquote(word) for word in _WORD.findall(line)]


def unquote(word: str) -> bytes:
    """Return a word's bytes, removing its quotes and decoding escapes in double quotes."""
    data = os.fsencode(word)
    if len(data) < 2 or data[:1] != data[-1:] or data[:1] not in (b'"', b"'"):
        return data
    return data[1:-1] if data[:1] == b"'" else _ESCAPE.sub(_unescape, data[1:-1])


def _unescape(match: re.Match[bytes]) -> bytes:
    byte, short, long, octal, letter = match.groups()
    if letter:
        return _LETTERS.get(letter, letter)
    if short or long:
        return chr(int(short or long, 16)).encode("utf-8", "replace")
    code = int(byte, 16) if byte else int(octal, 8) & 0xFF
    return bytes([code])
