"""The keys that a request selects. Source: the v3 API's KV page, "Range selection"."""

import pytest

from etcdpy.pb.interval import KeyInterval

KEYS = [b"\0", b"a", b"a\0", b"ab", b"b", b"\xff", b"\xff\xff"]


@pytest.mark.parametrize(
    ("key", "range_end", "selected"),
    [
        (b"a", b"", [b"a"]),
        (b"a", b"b", [b"a", b"a\0", b"ab"]),
        (b"a", b"a\0", [b"a"]),
        (b"ab", b"\0", [b"ab", b"b", b"\xff", b"\xff\xff"]),
        (b"\0", b"\0", KEYS),
        (b"b", b"a", []),
        (b"a", b"a", []),
        (b"a", b"\0\0", []),
        (b"a", b"\0\1", []),
        (b"\xff", b"\0", [b"\xff", b"\xff\xff"]),
    ],
)
def test_an_interval_has_the_keys_that_the_api_selects(
    key: bytes, range_end: bytes, selected: list[bytes]
) -> None:
    interval = KeyInterval(key, range_end)
    assert [each for each in KEYS if each in interval] == selected
    assert interval.is_empty == (not selected)
    assert interval.is_single == (not range_end)


def test_intervals_are_equal_when_they_have_the_same_keys() -> None:
    single = KeyInterval(b"a")
    range_ = KeyInterval(b"a", b"a\0")
    assert single == range_
    assert len({single, range_, KeyInterval(b"a", b"\0")}) == 2
    assert single != b"a"
    assert repr(single) == r"KeyInterval(b'a', b'a\x00')"
