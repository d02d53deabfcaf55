"""Parse numbers and booleans as Go's strconv does, with the same error messages.

Python's `int` is more lenient: it accepts spaces, non-ASCII digits, and a prefix with an explicit
base. `etcdctl` imports this module on every start, so it avoids regular expressions.
"""

from typing import Final

from etcdpy.base.go.gotext import go_quote

INT32_MAX: Final = 2**31 - 1
UINT32_MAX: Final = 2**32 - 1
INT64_MAX: Final = 2**63 - 1
UINT64_MAX: Final = 2**64 - 1

BOOLEANS: Final = {
    **dict.fromkeys(("1", "t", "T", "TRUE", "true", "True"), True),
    **dict.fromkeys(("0", "f", "F", "FALSE", "false", "False"), False),
}
_DIGITS: Final = "0123456789abcdef"
_BASES: Final = {"0b": 2, "0o": 8, "0x": 16}
#: More digits than this are out of range in any base, and `int` rejects very long strings.
_DIGITS_MAX: Final = 64


class StrconvError(ValueError):
    """A value could not be parsed. `brief` is the shorter message of Go's `flag` package."""

    def __init__(self, function: str, text: str, *, is_out_of_range: bool = False) -> None:
        self.reason = "value out of range" if is_out_of_range else "invalid syntax"
        self.brief = self.reason if is_out_of_range else "parse error"
        super().__init__(f"strconv.{function}: parsing {go_quote(text)}: {self.reason}")


def parse_bool(text: str) -> bool:
    """Parse a boolean. Raises: StrconvError."""
    if text not in BOOLEANS:
        raise StrconvError("ParseBool", text)
    return BOOLEANS[text]


def parse_uint(text: str, base: int = 0, value_max: int = UINT64_MAX) -> int:
    """Parse an unsigned integer. Base 0 allows base prefixes and `_`. Raises: StrconvError."""
    value = _parse_digits(text, base)
    if value is None or value > value_max:
        raise StrconvError("ParseUint", text, is_out_of_range=value is not None)
    return value


def parse_int(text: str, base: int = 0) -> int:
    """Parse a signed 64-bit integer, with `base` as in `parse_uint`. Raises: StrconvError."""
    is_negative = text.startswith("-")
    value = _parse_digits(text[1:] if is_negative else text.removeprefix("+"), base)
    magnitude_max = INT64_MAX + 1 if is_negative else INT64_MAX
    if value is None or value > magnitude_max:
        raise StrconvError("ParseInt", text, is_out_of_range=value is not None)
    return -value if is_negative else value


def _parse_digits(text: str, base: int) -> int | None:
    """Return the value of `text`, or None if it is invalid. Huge values are only approximate."""
    digits = text.lower() if text.isascii() else ""
    if not base:
        if "" in digits.split("_"):  # `_` is allowed only between digits or after a prefix
            return None
        if digits[:2] in _BASES:
            base = _BASES[digits[:2]]
            digits = digits[2:]
        else:
            base = 8 if digits.startswith("0") else 10
        digits = digits.replace("_", "")
    # `strip` leaves something only if a character is not a digit of this base.
    if not digits or digits.strip(_DIGITS[:base]):
        return None
    return int(digits.lstrip("0")[: _DIGITS_MAX + 1] or "0", base)
