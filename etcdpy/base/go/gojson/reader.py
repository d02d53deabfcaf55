"""A JSON parser that accepts the same input as Go's encoding/json and gives the same errors.

Clients see the error messages, which name the invalid byte and its context, and no Python library
words them as Go does. As in Go, the whole text is validated before any of it is used, truncated
text is treated as if a space followed, and invalid UTF-8 is replaced rather than rejected.
Source: spec/v2/members.md section 3.1.
"""

import json
import re
from dataclasses import dataclass, field
from typing import NamedTuple

from etcdpy.base.go.gotext import go_quote

#: Go's nesting limit. This parser could go deeper, but would then accept input that Go rejects.
DEPTH_MAX = 10_000

_SPACE = re.compile(rb"[ \t\r\n]*+")
# Plain bytes come last because Debian 12's Python does not backtrack out of a last alternative that
# fails halfway.
_IN_STRING = re.compile(rb'(?:\\(?:["\\/bfnrt]|u[0-9A-Fa-f]{4})|[^"\\\x00-\x1f]++)*+')
_DIGITS = re.compile(rb"[0-9]*+")
_HEX = re.compile(rb"[0-9A-Fa-f]*+")
_SURROGATE = re.compile("[\ud800-\udfff]")

_LITERALS: dict[bytes, tuple[bytes, bool | None]] = {
    b"t": (b"true", True),
    b"f": (b"false", False),
    b"n": (b"null", None),
}


class JsonError(ValueError):
    """The text is not valid JSON. The message matches Go's."""


class Number(NamedTuple):
    """A number in its original spelling."""

    text: bytes


@dataclass(slots=True)
class Object:
    """An object with its fields in their original order. Names may repeat."""

    names: list[str] = field(default_factory=list)
    values: list["Value"] = field(default_factory=list)


Value = str | bool | Number | list["Value"] | Object | None


def parse(data: bytes) -> Value:
    """Parse `data` as a single JSON value. Raises: JsonError."""
    return _Reader(data).read()


def parse_first(data: bytes) -> Value:
    """Parse the first value in `data` and ignore the rest. Raises: JsonError."""
    return _Reader(data).read(is_all=False)


def parse_prefix(data: bytes) -> tuple[Value, int]:
    """Parse the first value in `data` and return it with its end offset. Raises: JsonError."""
    reader = _Reader(data)
    return reader.read(is_all=False), reader.offset


def kind_of(value: Value) -> str:
    """Return Go's name for the JSON type of a value."""
    kinds = {bool: "bool", list: "array", str: "string", Number: "number", Object: "object"}
    return "null" if value is None else kinds[type(value)]


def decode(data: bytes) -> str:
    """Decode UTF-8, replacing each invalid byte with U+FFFD."""
    return _SURROGATE.sub("\ufffd", data.decode("utf-8", "surrogateescape"))


class _Reader:
    """A single-pass parser. It tracks nesting in a list instead of recursing."""

    __slots__ = ("_at", "_data")

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._at = 0  # offset of the next byte

    @property
    def offset(self) -> int:
        """How many bytes have been read."""
        return self._at

    @property
    def has_more(self) -> bool:
        """Whether anything other than whitespace remains."""
        self._at = self._skip(_SPACE, self._at)
        return self._at < len(self._data)

    def read(self, *, is_all: bool = True) -> Value:
        """Parse one value, which must be the whole text if `is_all` is true. Raises: JsonError."""
        open_: list[list[Value] | Object] = []  # outermost first
        while True:
            value = self._read_value(len(open_))
            if isinstance(value, list | Object) and not self._is_closed(value, is_new=True):
                open_.append(value)
                continue
            while open_:
                container = open_[-1]
                values = container.values if isinstance(container, Object) else container
                values.append(value)
                if not self._is_closed(container, is_new=False):
                    break
                value = open_.pop()
            else:
                if is_all and self.has_more:
                    raise self._fault(self._at, "after top-level value")
                return value

    def _read_value(self, depth: int) -> Value:
        """Read a scalar, or the opening bracket of an object or array."""
        char = self._next()
        if char in b"{[":
            if depth == DEPTH_MAX:
                raise self._fault(self._at, "exceeded max depth")
            self._at += 1
            return Object() if char == b"{" else []
        if char == b'"':
            return self._read_string()
        if char in b"-0123456789":
            return self._read_number()
        if char in _LITERALS:
            return self._read_literal(*_LITERALS[char])
        raise self._fault(self._at, "looking for beginning of value")

    def _is_closed(self, container: list[Value] | Object, *, is_new: bool) -> bool:
        """Return whether the container ends here, after its opening bracket or after a value.

        Consumes either the closing bracket, or the comma and the next field name of an object.
        """
        is_object = isinstance(container, Object)
        char = self._next()
        if char == (b"}" if is_object else b"]"):
            self._at += 1
            return True
        if not is_new:
            if char != b",":
                where = "after object key:value pair" if is_object else "after array element"
                raise self._fault(self._at, where)
            self._at += 1
        if isinstance(container, Object):
            container.names.append(self._read_name())
        return False

    def _read_name(self) -> str:
        """Read the name of an object's field and its colon."""
        if self._next() != b'"':
            raise self._fault(self._at, "looking for beginning of object key string")
        name = self._read_string()
        if self._next() != b":":
            raise self._fault(self._at, "after object key")
        self._at += 1
        return name

    def _read_string(self) -> str:
        begin = self._at
        end = self._skip(_IN_STRING, begin + 1)
        char = self._data[end : end + 1]
        if char == b'"':
            self._at = end + 1
            literal = self._data[begin : end + 1].decode("utf-8", "surrogateescape")
            text: str = json.loads(literal)
            return _SURROGATE.sub("\ufffd", text)
        if not char:
            raise JsonError("unexpected end of JSON input")
        if char != b"\\":
            raise self._fault(end, "in string literal")
        if self._data[end + 1 : end + 2] != b"u":
            raise self._fault(end + 1, "in string escape code")
        raise self._fault(self._skip(_HEX, end + 2), "in \\u hexadecimal character escape")

    def _read_number(self) -> Number:
        data, begin = self._data, self._at
        at = begin + data.startswith(b"-", begin)
        if data.startswith(b"0", at):
            at += 1
        else:
            at = self._skip_digits(at, "in numeric literal")
        if data.startswith(b".", at):
            at = self._skip_digits(at + 1, "after decimal point in numeric literal")
        if data.startswith((b"e", b"E"), at):
            at += 1
            at += data.startswith((b"+", b"-"), at)
            at = self._skip_digits(at, "in exponent of numeric literal")
        self._at = at
        return Number(data[begin:at])

    def _skip_digits(self, begin: int, where: str) -> int:
        """Return the offset after a run of at least one digit."""
        end = self._skip(_DIGITS, begin)
        if end == begin:
            raise self._fault(begin, where)
        return end

    def _read_literal(self, word: bytes, value: bool | None) -> bool | None:
        for offset in range(1, len(word)):
            expected = word[offset : offset + 1]
            if not self._data.startswith(expected, self._at + offset):
                where = f"in literal {word.decode()} (expecting '{expected.decode()}')"
                raise self._fault(self._at + offset, where)
        self._at += len(word)
        return value

    def _next(self) -> bytes:
        """Skip whitespace and return the next byte. Raises: JsonError at the end of the input."""
        if not self.has_more:
            raise JsonError("unexpected end of JSON input")
        return self._data[self._at : self._at + 1]

    def _skip(self, pattern: re.Pattern[bytes], begin: int) -> int:
        """Return the end offset of the match at `begin`. The pattern must always match."""
        found = pattern.match(self._data, begin)
        assert found is not None
        return found.end()

    def _fault(self, at: int, where: str) -> JsonError:
        """Return an error that names the byte at offset `at`, or a space past the end."""
        char = chr(self._data[at]) if at < len(self._data) else " "
        shown = {"'": "\\'", '"': '"'}.get(char) or go_quote(char)[1:-1]
        return JsonError(f"invalid character '{shown}' {where}")
