"""Numbers are parsed exactly as Go's strconv parses them."""

import pytest

from etcdpy.base.go.strconv import StrconvError, parse_int, parse_uint


@pytest.mark.parametrize(
    ("text", "base", "value"),
    [
        ("-8000000000000000", 16, -(2**63)),
        ("+7fffFFFFffffFFFF", 16, 2**63 - 1),
        ("0b1", 16, 0xB1),
        ("010", 10, 10),
        ("-010", 0, -8),
        ("0X_1_f", 0, 31),
        ("1_000", 0, 1000),
        pytest.param("0" * 5000 + "7", 10, 7, id="thousands of zeros"),
    ],
)
def test_a_number_is_read_in_its_base(text: str, base: int, value: int) -> None:
    assert parse_int(text, base) == value


@pytest.mark.parametrize(
    ("base", "texts"),
    [
        (10, ["", "1_0", " 1", "1 1", "+", "+-1", "-+1", "१", "1a"]),
        (16, ["0x10", "g"]),
        (0, ["0x", "0x_", "0_x1", "0x0x1", "0o8", "09", "_1", "1_", "1__0"]),
    ],
)
def test_python_only_syntax_is_rejected(base: int, texts: list[str]) -> None:
    for text in texts:
        with pytest.raises(StrconvError) as refused:
            parse_int(text, base)
        assert str(refused.value) == f'strconv.ParseInt: parsing "{text}": invalid syntax'


def test_numbers_out_of_range_are_rejected() -> None:
    assert parse_uint("ffffffffffffffff", 16) == 2**64 - 1
    for text, base in (("8000000000000000", 16), ("9223372036854775808", 10), ("9" * 5000, 10)):
        with pytest.raises(StrconvError, match=r"value out of range$"):
            parse_int(text, base)
    with pytest.raises(StrconvError, match=r'^strconv.ParseUint: parsing "256": value out of'):
        parse_uint("256", value_max=255)
