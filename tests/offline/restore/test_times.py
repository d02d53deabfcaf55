"""The times that `--to-time` accepts."""

import os
import time
from collections.abc import Iterator
from contextlib import suppress
from random import Random

import pytest

from etcdpy.offline.restore.times import format_time, parse_time

NOW_NS = 1_772_375_400 * 10**9  # 2026-03-01T14:30:00Z


@pytest.fixture
def in_berlin() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(os.environ, "TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
        time.tzset()
        yield
    time.tzset()


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("2026-03-01T14:30:00Z", "2026-03-01T14:30:00Z"),
        ("2026-03-01 14:30 UTC", "2026-03-01T14:30:00Z"),
        ("2026-03-01t14:30:00.25z", "2026-03-01T14:30:00.250Z"),
        ("2026-03-01T14:30:00.123456789+01:00", "2026-03-01T13:30:00.123456789Z"),
        ("2026-03-01 14:30:00,5-0530", "2026-03-01T20:00:00.500Z"),
        ("2026-03-01 14:30:00 +0100 CET", "2026-03-01T13:30:00Z"),
        ("10m ago", "2026-03-01T14:20:00Z"),
        ("1h30m ago", "2026-03-01T13:00:00Z"),
        ("2 days 1.5 hours ago", "2026-02-27T13:00:00Z"),
        ("-90s", "2026-03-01T14:28:30Z"),
    ],
)
def test_times_are_read_as_people_write_them(text: str, expected: str) -> None:
    time_ns = parse_time(text, NOW_NS).time_ns
    assert format_time(time_ns) == expected
    assert parse_time(expected, 0) == (time_ns, "")


@pytest.mark.usefixtures("in_berlin")
def test_a_time_without_a_zone_is_local_and_the_note_says_so() -> None:
    time_ns, note = parse_time("2026-07-01 14:30", NOW_NS)
    assert format_time(time_ns) == "2026-07-01T12:30:00Z"
    assert note.endswith("read as local time (CEST, +0200): 2026-07-01T12:30:00Z")


@pytest.mark.usefixtures("in_berlin")
@pytest.mark.parametrize("text", ["2026-10-25 02:30", "2026-03-29 02:30"])
def test_a_local_time_that_came_twice_or_never_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="ambiguous"):
        parse_time(text, NOW_NS)


@pytest.mark.parametrize(
    "text",
    ["", "ago", "10m", "10 ago", "3 months ago", "2026-02-30", "2026-03-01 14:30 CET", "14:30"],
)
def test_other_text_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match=r"expected a time|day"):
        parse_time(text, NOW_NS)


def test_mutated_times_raise_nothing_but_value_errors() -> None:
    random, accepted = Random(1), 0
    samples = ["9999-12-31T23:59:59.5-23:00", "0001-01-01 0:00", "2026-03-01 9:30", "99999d ago"]
    for _ in range(3000):
        text = list(random.choice(samples))
        for _ in range(random.randrange(3)):
            text[random.randrange(len(text))] = random.choice("0199-+:. Zd")
        with suppress(ValueError):
            time_ns = parse_time("".join(text), NOW_NS).time_ns
            assert parse_time(format_time(time_ns), 0).time_ns == time_ns
            accepted += 1
    assert accepted > 100
