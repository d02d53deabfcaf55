"""Parse and format Go durations such as `1h30m`, as used in flags, logs and responses."""

from typing import Final

from etcdpy.base.go.gotext import go_quote
from etcdpy.base.go.strconv import INT64_MAX

NS_PER_MS: Final = 1_000_000
NS_PER_S: Final = 1_000_000_000

_UNITS_NS: Final = {
    "ns": 1,
    "us": 1_000,
    "\u00b5s": 1_000,
    "\u03bcs": 1_000,
    "ms": NS_PER_MS,
    "s": NS_PER_S,
    "m": 60 * NS_PER_S,
    "h": 3600 * NS_PER_S,
}
_PERIOD_UNITS_NS: Final = {**_UNITS_NS, "d": 86_400 * NS_PER_S, "w": 7 * 86_400 * NS_PER_S}
_DIGITS: Final = "0123456789"
#: More digits than this overflow before the decimal point and are insignificant after it.
_DIGITS_MAX: Final = 20


def parse_duration_ns(text: str) -> int:
    """Parse a duration into nanoseconds. Raises: ValueError with Go's message."""
    return _parse_ns(text, _UNITS_NS)


def parse_period_ns(text: str) -> int:
    """Parse a duration that may have days and weeks, which Go lacks. Raises: ValueError."""
    try:
        return _parse_ns(text, _PERIOD_UNITS_NS)
    except ValueError:
        raise ValueError("expected a duration such as 7d, 36h or 90m") from None


def _parse_ns(text: str, units_ns: dict[str, int]) -> int:
    invalid = ValueError(f"time: invalid duration {go_quote(text)}")
    rest = text[1:] if text[:1] in ("-", "+") else text
    if not rest:
        raise invalid
    if rest == "0":
        return 0
    total_ns = 0
    while rest:
        whole, rest = _take_digits(rest)
        fraction, rest = _take_digits(rest[1:]) if rest.startswith(".") else ("", rest)
        end = next((at for at, char in enumerate(rest) if char in f".{_DIGITS}"), len(rest))
        unit = rest[:end]
        rest = rest[end:]
        if not (whole or fraction) or len(whole.lstrip("0")) > _DIGITS_MAX:
            raise invalid
        if not unit:
            raise ValueError(f"time: missing unit in duration {go_quote(text)}")
        if unit not in units_ns:
            raise ValueError(f"time: unknown unit {go_quote(unit)} in duration {go_quote(text)}")
        # Compute in fixed point, with `_DIGITS_MAX` decimal places, so that no precision is lost.
        digits = whole[-_DIGITS_MAX:] + fraction[:_DIGITS_MAX].ljust(_DIGITS_MAX, "0")
        total_ns += int(digits) * units_ns[unit] // 10**_DIGITS_MAX
    if total_ns > INT64_MAX:
        raise invalid
    return -total_ns if text.startswith("-") else total_ns


def parse_duration_s(text: str) -> float:
    """Parse a duration into seconds. Raises: ValueError with Go's message."""
    return parse_duration_ns(text) / NS_PER_S


def _take_digits(text: str) -> tuple[str, str]:
    """Return the digits that `text` begins with, and the rest."""
    rest = text.lstrip(_DIGITS)
    return text[: len(text) - len(rest)], rest


def format_duration(ns: int) -> str:
    """Format a duration as Go's time.Duration does: `347.0852ms`, `1.472462918s`, `2m3.5s`."""
    if ns == 0:
        return "0s"
    sign, ns = ("-", -ns) if ns < 0 else ("", ns)
    for unit, unit_ns in (("ns", 1), ("µs", 1000), ("ms", NS_PER_MS)):
        if ns < unit_ns * 1000:
            return sign + _decimal(ns, unit_ns) + unit
    minutes, rest_ns = divmod(ns, 60 * NS_PER_S)
    hours, minutes = divmod(minutes, 60)
    text = _decimal(rest_ns, NS_PER_S) + "s"
    if hours:
        text = f"{hours}h{minutes}m{text}"
    elif minutes:
        text = f"{minutes}m{text}"
    return sign + text


def _decimal(ns: int, unit_ns: int) -> str:
    """Format `ns` as a decimal number of units, without trailing zeros."""
    whole, rest = divmod(ns, unit_ns)
    if not rest:
        return str(whole)
    digits = len(str(unit_ns)) - 1
    return f"{whole}.{rest:0{digits}d}".rstrip("0")
