"""Values are read from text as Go's `flag` reads them, and from YAML without coercion."""

import pytest

from etcdpy.server.settings.definitions import BOOLEAN, UINT, choice, flag_to_env


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("0", 0),
        ("10", 10),
        ("0x10", 16),
        ("0b101", 5),
        ("0o17", 15),
        ("017", 15),
        ("0_7", 7),
        ("00", 0),
        ("1_000", 1000),
        ("18446744073709551615", 2**64 - 1),
    ],
)
def test_numbers_follow_go_syntax(text: str, value: int) -> None:
    assert UINT.parse(text) == value


@pytest.mark.parametrize("text", ["", "abc", "-1", "+1", "1.5", "09", "1__0", "_1", " 1", "٣"])
def test_an_invalid_number_is_a_parse_error(text: str) -> None:
    with pytest.raises(ValueError, match=r"^parse error$"):
        UINT.parse(text)


def test_a_number_of_more_than_64_bits_is_out_of_range() -> None:
    with pytest.raises(ValueError, match=r"^value out of range$"):
        UINT.parse("18446744073709551616")


def test_booleans_follow_go_syntax() -> None:
    assert [BOOLEAN.parse(text) for text in ("1", "t", "T", "true", "True", "TRUE")] == [True] * 6
    assert [BOOLEAN.parse(text) for text in ("0", "f", "F", "false", "False", "FALSE")] == [
        False
    ] * 6
    with pytest.raises(ValueError, match="parse error"):
        BOOLEAN.parse("yes")


def test_a_choice_accepts_only_its_listed_values() -> None:
    assert choice("new", "existing").parse("existing") == "existing"
    with pytest.raises(ValueError, match=r"^invalid value$"):
        choice("new", "existing").parse("Existing")


def test_the_variable_is_the_flag_in_capitals() -> None:
    assert flag_to_env("initial-cluster-state") == "ETCD_INITIAL_CLUSTER_STATE"
