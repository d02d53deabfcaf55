"""Text is quoted as by Go's `%q`."""

import pytest

from etcdpy.base.go.gotext import escape_unprintable, go_quote_bytes


@pytest.mark.parametrize(
    ("text", "quoted"),
    [
        (b"", '""'),
        ("plain é世".encode(), '"plain é世"'),
        (b'a"b', r'"a\"b"'),
        (b"a\\n", r'"a\\n"'),
        (b'\a\b\f\n\r\t\v\\"', r'"\a\b\f\n\r\t\v\\\""'),
        (b"\0\x7f\xff\\\xff", r'"\x00\x7f\xff\\\xff"'),
        ("\xa0é\u2028\U000e0001".encode(), r'"\u00a0é\u2028\U000e0001"'),
    ],
)
def test_quoting(text: bytes, quoted: str) -> None:
    assert go_quote_bytes(text) == quoted.encode()


def test_only_unprintable_characters_are_escaped_unless_they_are_kept() -> None:
    assert escape_unprintable('a\\"\n\t\x1b\n', kept="\t") == 'a\\"\\n\t\\x1b\\n'
