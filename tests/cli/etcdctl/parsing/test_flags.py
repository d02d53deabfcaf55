"""Flags are parsed and rejected as by Go's pflag, with the messages of etcdctl 3.5."""

import pytest

from etcdpy.base.go.flag_syntax import FlagError
from etcdpy.cli.common.flags import Flag, parse_flags

FLAGS = (
    Flag("rev", 0, ""),
    Flag("prefix", False, ""),
    Flag("write-out", "simple", "", "w"),
    Flag("debug", False, "", "x"),
    Flag("endpoints", ("a",), ""),
    Flag("timeout", 5 * 10**9, "", is_duration=True),
)


@pytest.mark.parametrize(
    ("args", "given", "arguments"),
    [
        ("a --rev 5 b", {"rev": 5}, ["a", "b"]),
        ("--rev=0x10 --prefix=false", {"rev": 16, "prefix": False}, []),
        ("-w json -x", {"write-out": "json", "debug": True}, []),
        ("-xwjson", {"write-out": "json", "debug": True}, []),
        ("-w=json", {"write-out": "json"}, []),
        ("--prefix -- --rev -5", {"prefix": True}, ["--rev", "-5"]),
        ("--endpoints b,c --endpoints=d", {"endpoints": ("b", "c", "d")}, []),
        ("--timeout 1m1.5s -", {"timeout": 61_500_000_000}, ["-"]),
    ],
)
def test_flags_are_accepted_in_any_position(
    args: str, given: dict[str, object], arguments: list[str]
) -> None:
    options, rest = parse_flags(args.split(), FLAGS)
    assert (options.given, rest) == (given, arguments)


@pytest.mark.parametrize(
    ("args", "text"),
    [
        ("--bogus", "unknown flag: --bogus"),
        ("-5", "unknown shorthand flag: '5' in -5"),
        ("--rev", "flag needs an argument: --rev"),
        ("-xw", "flag needs an argument: 'w' in -w"),
        ("--=5", "bad flag syntax: --=5"),
        (
            "--rev=x",
            'invalid argument "x" for "--rev" flag: strconv.ParseInt: parsing "x": invalid syntax',
        ),
        (
            "--timeout=5",
            'invalid argument "5" for "--timeout" flag: time: missing unit in duration',
        ),
    ],
)
def test_invalid_flags_are_rejected(args: str, text: str) -> None:
    with pytest.raises(FlagError) as error:
        parse_flags(args.split(), FLAGS)
    assert str(error.value).startswith(text)
