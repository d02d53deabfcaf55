"""The times that `--to-time` accepts."""

import os
import re
import time
from collections.abc import Iterator
from contextlib import suppress
from random import Random

import pytest

from etcdpy.server.restore.continuous.time_parsing import parse_time
from etcdpy.server.restore.continuous.times import format_time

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
        (f"{0.1 + 0.2}s ago", "2026-03-01T14:29:59.700Z"),  # as a script prints a float
    ],
)
def test_times_are_read_as_people_write_them(text: str, expected: str) -> None:
    time_ns = parse_time(text, NOW_NS).time_ns
    assert format_time(time_ns) == expected
    assert parse_time(expected, 0).time_ns == time_ns


@pytest.mark.usefixtures("in_berlin")
def test_a_time_without_a_zone_is_local_and_the_note_says_so() -> None:
    time_ns, note = parse_time("2026-07-01 14:30", NOW_NS)
    assert format_time(time_ns) == "2026-07-01T12:30:00Z"
    assert note.endswith("2026-07-01 14:30:00 +0200 (CEST, local time): 2026-07-01T12:30:00Z")


@pytest.mark.usefixtures("in_berlin")
@pytest.mark.parametrize("text", ["2026-10-25 02:30", "2026-03-29 02:30"])
def test_an_ambiguous_or_nonexistent_local_time_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="ambiguous"):
        parse_time(text, NOW_NS)


@pytest.mark.parametrize(
    "text",
    ["", "ago", "10m", "10 ago", "2026-02-30", "14.02", "soon"],
)
def test_other_text_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match=r"expected a time|day"):
        parse_time(text, NOW_NS)


@pytest.mark.usefixtures("in_berlin")
@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("14:02", "2026-03-01T13:02:00Z"),
        ("14:02:03.5 UTC", "2026-03-01T14:02:03.500Z"),
        ("2pm", "2026-03-01T13:00:00Z"),
        ("yesterday 3.30pm", "2026-02-28T14:30:00Z"),
        ("Feb 27 3.30.15 PM", "2026-02-27T14:30:15Z"),
        ("Feb 27 14:02:03.123456789", "2026-02-27T13:02:03.123456789Z"),
        ("yesterday 14:02", "2026-02-28T13:02:00Z"),
        ("Yesterday at 11:30 PM", "2026-02-28T22:30:00Z"),
        ("00:10 +10:00", "2026-03-01T14:10:00Z"),  # it is the next day there
        ("Friday 14:02", "2026-02-27T13:02:00Z"),
        ("Sun Mar  1 14:02:03 CET 2026", "2026-03-01T13:02:03Z"),
        ("Sun 01 Mar 2026 02:02:03\u202fPM UTC", "2026-03-01T14:02:03Z"),
        ("Sun Mar  1 09:02:03 -03 2026", "2026-03-01T12:02:03Z"),
        ("Sun 2026-03-01 14:02:03 CET", "2026-03-01T13:02:03Z"),
        ("Feb 27 14:02:03.123456", "2026-02-27T13:02:03.123456Z"),
        ("Dec 31 23:00:00", "2025-12-31T22:00:00Z"),
        ("2025-10-26 02:30 CEST", "2025-10-26T00:30:00Z"),
        ("2025-10-26 02:30 CET", "2025-10-26T01:30:00Z"),
        ("2026-03-01 14:02 GMT+1", "2026-03-01T13:02:00Z"),
        ("2026-03-01 08:02 America/New_York", "2026-03-01T13:02:00Z"),
        ("27.02.2026 14:02", "2026-02-27T13:02:00Z"),
        ("20260301T140203Z", "2026-03-01T14:02:03Z"),
        ("1772370000", "2026-03-01T13:00:00Z"),
        ("@1772370000.25", "2026-03-01T13:00:00.250Z"),
        ("1772370000250", "2026-03-01T13:00:00.250Z"),
        ("15:30 UTC +01:00", "2026-03-01T14:30:00Z"),
        ("15:30 CET+01:00", "2026-03-01T14:30:00Z"),
        ("2026-03-01 15:30 utc+1", "2026-03-01T14:30:00Z"),
        ("08:02 America/New_York -05:00", "2026-03-01T13:02:00Z"),
        ("'2026-03-01T14:02:03Z'", "2026-03-01T14:02:03Z"),
        ("\u201c10m ago\u201d", "2026-03-01T14:20:00Z"),
        ("now-1h", "2026-03-01T13:30:00Z"),
        ("Mar 1, 2026 @ 14:02:03.123", "2026-03-01T13:02:03.123Z"),
        ("Sun Mar 01 2026 08:02:03 GMT-0500 (Eastern Standard Time)", "2026-03-01T13:02:03Z"),
        ("2/27/2026, 2:02:03 PM", "2026-02-27T13:02:03Z"),
        ("27-FEB-2026 14:02:03-0100", "2026-02-27T15:02:03Z"),
        ("1 week ago", "2026-02-22T14:30:00Z"),
        ("an hour and 5 minutes ago", "2026-03-01T13:25:00Z"),
    ],
)
def test_typed_and_pasted_times_are_read_and_explained(text: str, expected: str) -> None:
    time_ns, note = parse_time(text, NOW_NS)
    assert format_time(time_ns) == expected
    assert note.endswith(f": {expected}")


@pytest.mark.usefixtures("in_berlin")
@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("23:00", "in the future.*yesterday"),
        ("Mar 2 14:02:03", "in the future"),
        ("yesterday", "time of day"),
        ("now", "omit --to-time"),
        ("01/02/2026 14:02", "order of day, month and year"),
        ("26-02-27 14:02", "order of day, month and year"),
        ("Sun Mar  1 08:02:03 CST 2026", "CST is not this machine's"),
        ("Mon Mar  1 14:02:03 UTC 2026", "is a Sunday"),
        ("Sunday 14:02", "today or a week ago"),
        ("Oct 26 2025 02:30", "ambiguous"),
        ("3 months ago", "differ in length"),
        ("14:02 Mars/Olympus", "unknown"),
        ("14:02 CET+05:00", "CET does not have"),
        ("2026-03-01 14:02 +0100 UTC", "UTC does not have"),
        ("14:02 +01:00 UTC", "UTC does not have"),
        ("14:02 Asia/Tokyo +01:00", "Asia/Tokyo does not have"),
        ("14:02 +01:00 +02:00", "more than one zone"),
        ("14:02 UTC CET", "more than one zone"),
        ("14:02 +01:75", "expected a time"),
        ("14:02 -", "expected a time"),
        ("14:02 and", "expected a time"),
        ("now-1M", "differ in length"),
        ("now-1d/d", "expected a time"),
        ("14:02 15:03", "expected a time"),
        ("14:02 10m", "expected a time"),
        ("14:02 5", "expected a time"),
        ("yesterday Feb 3 14:02", "expected a time"),
        ("20260301", "expected a time"),
        ("yesterday 3.5pm", '"3.5pm"'),
        ("yesterday 3,30pm", '"3,30pm"'),
        ("yesterday 15.30", '"15.30"'),
        ("yesterday 14am", '"14am"'),
        ("yesterday 14:02.30", '"14:02.30"'),
        ("yesterday 14:02 sharp", '"sharp"'),
        ("Feb 27.5 14:02", '"5"'),
        ("1h 5 parsecs ago", '"5 parsecs"'),
        ("Mar 01 2026 02:02:03 GMT-0500 (pm)", "cannot use"),
    ],
)
def test_a_time_that_would_need_a_guess_is_rejected_with_the_cause(text: str, cause: str) -> None:
    with pytest.raises(ValueError, match=cause):
        parse_time(text, NOW_NS)


def test_mutated_times_raise_nothing_but_value_errors() -> None:
    random = Random(1)
    accepted = 0
    samples = ["9999-12-31T23:59:59.5-23:00", "0001-01-01 0:00", "2026-03-01 9:30", "99999d ago"]
    samples += ["Sun Mar  1 14:02:03 UTC 2026", "yesterday 14:02 +01:00", "@1772370000.25"]
    for _ in range(1500):
        text = list(random.choice(samples))
        for _ in range(random.randrange(3)):
            text[random.randrange(len(text))] = random.choice("0199-+:. Zd")
        with suppress(ValueError):
            time_ns = parse_time("".join(text), NOW_NS).time_ns
            assert parse_time(format_time(time_ns), 0).time_ns == time_ns
            accepted += 1
    assert accepted > 100


DATES = ["", "yesterday", "Friday", "Feb 27", "27th of February 2026", "Fri 2026-02-27", "20260227"]
DATES += ["27.02.2026", "2/27/2026,", "27-FEB-2026", "Feb 27.5", "Feb 27 2026 11"]
CLOCKS = ["3pm", "3.30pm", "3.30.15 am", "11:02", "11:02.5", "11:02.25", "11:02:03 PM", "3,10pm"]
CLOCKS += ["11:02:03.123456789", "11:02:03,1234567891", "14am", "3 10pm", "11:02 3pm", "T110203"]
ZONES = ["", "", "UTC", "CET", "+01:00", "-0530", "GMT+1", "Asia/Tokyo", "GMT+0100 (CET)"]
OTHERS = ["1h30m ago", "2 days 1.5 hours ago", "-1.0005s", "now-15m", "@1772370000.25"]
OTHERS += ["1772370000250", "2026-02-27T14:30:00.123456789+01:00"]
#: No two of these mean the same.
WORDS = ["am", "pm", "today", "monday", "jan", "dec", "weeks", "pst", "noon", "x"]


def find_time(text: str) -> int | None:
    with suppress(ValueError):
        return parse_time(text, NOW_NS).time_ns
    return None


def changes_of(text: str, random: Random) -> Iterator[str]:
    """Yield the text with each digit, and each word that has a meaning, replaced in turn."""
    for match in re.finditer(r"\d|[A-Za-z]+", text):
        if match[0] not in ("th", "of", "T"):
            choices = "0123456789" if match[0].isdigit() else WORDS
            for other in random.sample([one for one in choices if one != match[0].lower()], 2):
                yield text[: match.start()] + other + text[match.end() :]


@pytest.mark.slow
@pytest.mark.usefixtures("in_berlin")
@pytest.mark.parametrize("seed", range(3))
def test_changing_any_digit_or_word_changes_the_time_or_is_rejected(seed: int) -> None:
    random = Random(seed)
    texts = list(OTHERS)
    for _ in range(60):
        parts = random.sample([random.choice(DATES), random.choice(CLOCKS)], 2)
        texts.append(" ".join([*parts, random.choice(ZONES)]))
    accepted = {text: found for text in texts if (found := find_time(text)) is not None}
    assert len(accepted) > 25
    for text, found in accepted.items():
        for changed in changes_of(text, random):
            assert find_time(changed) != found, (text, changed)
