"""Reads the times that operators type or paste. A restore must not guess, so doubt is an error."""

import re
from datetime import UTC, datetime, timedelta, tzinfo
from typing import Final, NamedTuple

from etcdpy.base.go.durations import NS_PER_MS, NS_PER_S, parse_duration_ns
from etcdpy.server.restore.continuous.calendar_text import localize, parse_calendar_text, unusable
from etcdpy.server.restore.continuous.times import EPOCH, format_time
from etcdpy.server.restore.continuous.zone_text import NamedZone, offset_of

_TIME: Final = re.compile(
    r"(\d{4})[-/](\d\d)[-/](\d\d)(?:[T _] *(\d\d?):(\d\d)(?::(\d\d)(?:[.,](\d{1,9}))?)?)?"
    r" *(?:(Z|UTC|GMT)|([-+])(\d\d)(?::?([0-5]\d))?(?: +([A-Z]{3,5}))?)?",
    re.ASCII | re.IGNORECASE,
)
#: Seconds with decimals, or milli-, micro- or nanoseconds. A shorter number could be a date.
_UNIX_TIME: Final = re.compile(r"@?(\d{10})(?:\.(\d{1,9})|((?:\d{3}){1,3}))?", re.ASCII)
#: A script may print an age as a float. Its decimals after the ninth are dropped.
_AMOUNT: Final = re.compile(r" *(\d+(?:\.\d+)?) *([a-z]+) *", re.ASCII)
_UNITS_S: Final = {
    **dict.fromkeys(("s", "sec", "secs", "second", "seconds"), 1),
    **dict.fromkeys(("m", "min", "mins", "minute", "minutes"), 60),
    **dict.fromkeys(("h", "hr", "hrs", "hour", "hours"), 3600),
    **dict.fromkeys(("d", "day", "days"), 86_400),
    **dict.fromkeys(("w", "week", "weeks"), 7 * 86_400),
}
_QUOTES: Final = ('""', "''", "``", "\u201c\u201d", "\u2018\u2019")
#: As in Kibana and Grafana, where `M` is a month.
_BEFORE_NOW: Final = re.compile(r"now ?- ?(.*)", re.IGNORECASE)
_OUT_OF_RANGE: Final = "the date is out of range"


class ParsedTime(NamedTuple):
    """A time since the epoch. `note` says how it was understood."""

    time_ns: int
    note: str


def parse_time(text: str, now_ns: int) -> ParsedTime:
    """Parse a time or an age. Without a zone, it is local time. Raises: ValueError."""
    text = " ".join(text.split())
    if text[:1] + text[-1:] in _QUOTES:
        text = text[1:-1].strip()
    try:
        time_ns, zone = _parse(text, now_ns)
        if time_ns < 0:
            raise ValueError(_OUT_OF_RANGE)
        shown = (EPOCH + timedelta(seconds=time_ns // NS_PER_S)).astimezone(zone)
    except (OverflowError, OSError) as error:
        raise ValueError(_OUT_OF_RANGE) from error
    name = f"{shown:%Z}, local time" if zone is None else f"{shown:%Z}"
    note = f'"{text}" is read as {shown:%a %Y-%m-%d %H:%M:%S %z} ({name}): {format_time(time_ns)}'
    return ParsedTime(time_ns, note)


def _parse(text: str, now_ns: int) -> tuple[int, tzinfo | None]:
    """Return the time, and the zone that the text names, if any."""
    lower = text.lower()
    if match := _BEFORE_NOW.fullmatch(text):
        lower = "-" + re.sub(r"M\b", "month", match[1]).lower()
    if match := _TIME.fullmatch(text):
        return _parse_date(match)
    if match := _UNIX_TIME.fullmatch(text):
        seconds, decimals, further_digits = match.groups()
        fraction = decimals or further_digits or ""
        return int(seconds + fraction.ljust(9, "0")), UTC
    if lower.endswith("ago") or lower.startswith("-"):
        age = lower.removesuffix("ago") if lower.endswith("ago") else lower.removeprefix("-")
        age_ns = _parse_age_ns(age)
        return now_ns - now_ns % NS_PER_MS - age_ns, None
    if lower == "now":
        raise ValueError("omit --to-time to restore the newest state")
    now = EPOCH + timedelta(microseconds=now_ns // 1000)
    moment, nanoseconds, zone = parse_calendar_text(text, now)
    return (moment - EPOCH) // timedelta(seconds=1) * NS_PER_S + nanoseconds, zone


def _parse_date(match: re.Match[str]) -> tuple[int, tzinfo | None]:
    """Read RFC 3339 and its variants, where a date alone is its midnight."""
    year, month, day, hour, minute, second = (int(part or 0) for part in match.groups()[:6])
    decimals, utc, sign, zone_hours, zone_minutes, name = match.groups()[6:]
    zone: tzinfo | None = None
    if sign:
        zone = offset_of(sign, zone_hours, zone_minutes)
    elif utc:
        zone = UTC
    try:
        wall = datetime(year, month, day, hour, minute, second)
    except ValueError as error:
        raise ValueError(f'cannot use "{match[0]}": {error}') from None
    moment = localize(wall, zone)
    NamedZone(None, zone, (name or "").upper()).check(moment)
    seconds = (moment - EPOCH) // timedelta(seconds=1)
    return seconds * NS_PER_S + int((decimals or "").ljust(9, "0")), zone


def _parse_age_ns(text: str) -> int:
    """Parse one or more amounts with units, such as `1h30m` or `2 days`. Raises: ValueError."""
    if re.search("month|year", text):
        raise ValueError("months and years differ in length; give the age in days or weeks")
    text = re.sub(",? and |, ", " ", text)
    text = re.sub(r"\ban? ", "1 ", text)  # as in "an hour"
    amounts = _AMOUNT.findall(text)
    rest = _AMOUNT.sub(lambda match: " " if match[2] in _UNITS_S else match[0], text).strip()
    if rest or not amounts:
        raise unusable(rest)
    return sum(parse_duration_ns(f"{number}s") * _UNITS_S[unit] for number, unit in amounts)
