"""Durations are formatted and parsed as in Go."""

import pytest

from etcdpy.base.go.durations import format_duration, parse_duration_ns


@pytest.mark.parametrize(
    ("ns", "text"),
    [
        (0, "0s"),
        (1, "1ns"),
        (1_100, "1.1µs"),
        (347_085_200, "347.0852ms"),
        (999_999_999, "999.999999ms"),
        (1_000_000_000, "1s"),
        (1_472_462_918, "1.472462918s"),
        (123_500_000_000, "2m3.5s"),
        (60_000_000_000, "1m0s"),
        (3_600_000_000_000, "1h0m0s"),
        (90_061_000_000_001, "25h1m1.000000001s"),
        (-1_500_000, "-1.5ms"),
    ],
)
def test_durations_are_printed_as_go_prints_them(ns: int, text: str) -> None:
    assert format_duration(ns) == text


@pytest.mark.parametrize(
    ("text", "nanoseconds"),
    [
        ("0", 0),
        ("-0", 0),
        ("1ns", 1),
        ("1.5h30m", 7_200_000_000_000),
        ("+2us3\u00b5s4\u03bcs", 9_000),
        ("3\u00b5s", 3_000),
        ("-1s", -1_000_000_000),
        ("1h2m", 3_720_000_000_000),
        pytest.param("0" * 5000 + "1." + "3" * 5000 + "s", 1_333_333_333, id="thousands of digits"),
        (".5s", 500_000_000),
        ("5.s", 5_000_000_000),
        ("-1m", -60_000_000_000),
        ("2562047h47m16.854775807s", 2**63 - 1),
    ],
)
def test_durations_are_parsed_as_go_parses_them(text: str, nanoseconds: int) -> None:
    assert parse_duration_ns(text) == nanoseconds


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("", "invalid duration {}"),
        ("-", "invalid duration {}"),
        ("abc", "invalid duration {}"),
        (".s", "invalid duration {}"),
        ("1s ", 'unknown unit "s " in duration {}'),
        ("90", "missing unit in duration {}"),
        ("1m30", "missing unit in duration {}"),
        ("5x", 'unknown unit "x" in duration {}'),
        ("1.2.3s", "missing unit in duration {}"),
        ("1.5.h", "missing unit in duration {}"),
        ("1d5s", 'unknown unit "d" in duration {}'),
        pytest.param("9" * 5000 + "s", "invalid duration {}", id="thousands of digits"),
        ("2562048h", "invalid duration {}"),
    ],
)
def test_an_invalid_duration_gets_the_same_error_as_in_go(text: str, reason: str) -> None:
    with pytest.raises(ValueError, match=r"^time: ") as refused:
        parse_duration_ns(text)
    assert str(refused.value) == f"time: {reason}".format(f'"{text}"')
