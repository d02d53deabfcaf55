"""Reads the times that operators type, and prints times so that they can be typed again."""

import re
from datetime import UTC, datetime, timedelta, timezone
from typing import Final, NamedTuple

from etcdpy.base.durations import NS_PER_MS, NS_PER_S, parse_duration_ns

_TIME: Final = re.compile(
    r"(\d{4})[-/](\d\d)[-/](\d\d)(?:[T _] *(\d\d?):(\d\d)(?::(\d\d)(?:[.,](\d{1,9}))?)?)?"
    r" *(?:(Z|UTC|GMT)|([-+])(\d\d)(?::?([0-5]\d))?(?: +[A-Z]{3,5})?)?",
    re.ASCII | re.IGNORECASE,
)
_AMOUNT: Final = re.compile(r" *(\d+(?:\.\d+)?) *([a-z]+) *", re.ASCII)
_UNITS_S: Final = {
    **dict.fromkeys(("s", "sec", "secs", "second", "seconds"), 1),
    **dict.fromkeys(("m", "min", "mins", "minute", "minutes"), 60),
    **dict.fromkeys(("h", "hour", "hours"), 3600),
    **dict.fromkeys(("d", "day", "days"), 86_400),
}
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
#: The end of the year 9999. Only a damaged object name has a later time.
_TIME_MS_MAX: Final = 253_402_300_799_999
_FORMS: Final = 'expected a time such as 2026-03-01T14:30:00Z, "2026-03-01 14:30" or "10m ago"'


class ParsedTime(NamedTuple):
    """A time since the epoch. `note` says how it was understood, if the text left that open."""

    time_ns: int
    note: str


def parse_time(text: str, now_ns: int) -> ParsedTime:
    """Parse a date and time, or an age. Without a zone, it is local time. Raises: ValueError."""
    text = text.strip()
    if match := _TIME.fullmatch(text):
        try:
            return _parse_date(match)
        except (OverflowError, OSError) as error:
            raise ValueError("the date is out of range") from error
    if text.lower().endswith("ago"):
        time_ns = now_ns - _parse_age_ns(text.lower().removesuffix("ago"))
    elif text.startswith("-"):
        time_ns = now_ns - _parse_age_ns(text[1:].lower())
    else:
        raise ValueError(_FORMS)
    if time_ns < 0:
        raise ValueError("the date is out of range")
    time_ns -= time_ns % NS_PER_MS
    return ParsedTime(time_ns, f'"{text}" is {format_time(time_ns)}')


def format_time(time_ns: int) -> str:
    """Format a time in RFC 3339 and UTC, with as many groups of decimals as it needs."""
    seconds, rest_ns = divmod(time_ns, NS_PER_S)
    decimals = f".{rest_ns:09d}".removesuffix("000").removesuffix("000").removesuffix(".000")
    return f"{_EPOCH + timedelta(seconds=seconds):%Y-%m-%dT%H:%M:%S}{decimals}Z"


def format_time_ms(time_ms: int) -> str:
    """Like `format_time`, for the times in a backup."""
    return format_time(min(time_ms, _TIME_MS_MAX) * NS_PER_MS)


def _parse_date(match: re.Match[str]) -> ParsedTime:
    year, month, day, hour, minute, second = (int(part or 0) for part in match.groups()[:6])
    decimals, utc, sign, zone_hours, zone_minutes = match.groups()[6:]
    zone = UTC if utc else None
    if sign:
        offset = timedelta(hours=int(zone_hours), minutes=int(zone_minutes or 0))
        if offset >= timedelta(days=1):
            raise ValueError("the zone offset is out of range")
        zone = timezone(-offset if sign == "-" else offset)
    moment = datetime(year, month, day, hour, minute, second, tzinfo=zone)
    if zone is None:
        if moment.timestamp() != moment.replace(fold=1).timestamp():
            raise ValueError(
                "the local clock changed then, so the time is ambiguous; add an offset such as"
                " +01:00"
            )
        moment = moment.astimezone()
    seconds = (moment.astimezone(UTC) - _EPOCH) // timedelta(seconds=1)
    if seconds < 0:
        raise ValueError("the date is out of range")
    time_ns = seconds * NS_PER_S + int((decimals or "").ljust(9, "0"))
    if zone is not None:
        return ParsedTime(time_ns, "")
    note = f'"{match[0]}" has no time zone, so it is read as local time ({moment:%Z, %z})'
    return ParsedTime(time_ns, f"{note}: {format_time(time_ns)}")


def _parse_age_ns(text: str) -> int:
    """Parse one or more amounts with units, such as `1h30m` or `2 days`. Raises: ValueError."""
    amounts = _AMOUNT.findall(text)
    if not amounts or _AMOUNT.sub("", text) or any(unit not in _UNITS_S for _, unit in amounts):
        raise ValueError(_FORMS)
    return sum(parse_duration_ns(f"{number}s") * _UNITS_S[unit] for number, unit in amounts)
