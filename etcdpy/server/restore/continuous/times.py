"""Prints times so that they can be typed again."""

from datetime import UTC, datetime, timedelta
from typing import Final

from etcdpy.base.go.durations import NS_PER_MS, NS_PER_S

EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
#: The end of the year 9999. Only a damaged object name has a later time.
_TIME_MS_MAX: Final = 253_402_300_799_999


def format_time(time_ns: int) -> str:
    """Format a time in RFC 3339 and UTC, with as many groups of decimals as it needs."""
    seconds, rest_ns = divmod(time_ns, NS_PER_S)
    decimals = f".{rest_ns:09d}".removesuffix("000").removesuffix("000").removesuffix(".000")
    return f"{EPOCH + timedelta(seconds=seconds):%Y-%m-%dT%H:%M:%S}{decimals}Z"


def format_time_ms(time_ms: int) -> str:
    """Like `format_time`, for the times in a backup."""
    return format_time(min(time_ms, _TIME_MS_MAX) * NS_PER_MS)
