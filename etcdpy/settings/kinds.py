"""How one setting is described and read: from a flag or the environment (text) or from YAML.

A leaf below `flags`, which lists the settings: here is what they have in common.  A kind knows
how its text is parsed and which type the YAML value must have; a setting adds name, unit, bound
and help.  The refusals are those of Go's `flag` and `encoding/json`, as scripts know them.
Source: spec/v2/config.md sections 1 and 3.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass
from decimal import Decimal
from typing import Any, Generic, NoReturn, TypeVar

from etcdpy.base.gotext import go_quote
from etcdpy.base.urls import parse_listen_url, parse_urls

T_co = TypeVar("T_co", covariant=True)

UINT64_MAX = 2**64 - 1
INT64_MAX = 2**63 - 1
UINT32_MAX = 2**32 - 1

# The sections of help and documentation.
MEMBER = "Member"
CLUSTERING = "Clustering"
PROXY = "Proxy"
SECURITY = "Security"
MONITORING = "Monitoring"
LOGGING = "Logging"
LIMITS = "Limits (not etcd's)"
UNSAFE = "Unsafe"
DEPRECATED = "Deprecated"

_TRUE = frozenset({"1", "t", "T", "TRUE", "true", "True"})
_FALSE = frozenset({"0", "f", "F", "FALSE", "false", "False"})
#: Go's integer literals: base prefixes, and `_` between digits.
_GO_NUMBER = re.compile(
    r"0[xX](?:_?[0-9a-fA-F])+|0[bB](?:_?[01])+|0[oO]?(?:_?[0-7])+|0|[1-9][0-9]*(?:_[0-9]+)*"
)
#: One part of a duration: a number, and all up to the next one.
_DURATION_PART = re.compile(r"(?!\Z)([0-9]*\.?[0-9]*)([^.0-9]*)")
_UNITS_NS = {
    "ns": 1,
    "us": 1_000,
    "\u00b5s": 1_000,
    "\u03bcs": 1_000,
    "ms": 1_000_000,
    "s": 1_000_000_000,
    "m": 60_000_000_000,
    "h": 3_600_000_000_000,
}


@dataclass(frozen=True)
class Kind(Generic[T_co]):
    """A type of setting.  `parse` raises ValueError with the reason that a refusal quotes."""

    name: str  # as the documentation says it
    yaml_type: str  # as etcd's decoder says it
    parse: Callable[[str], T_co]


class Setting(Generic[T_co]):
    """What one setting is called and what it means, and in a `Config` its value.

    It is a field of a class whose `section` it is shown in.  The flag has the field's name, without
    the unit if that is `_ms` or `_s`, where no other one is given.  Without a `kind` it takes any
    text, boolean or unsigned number, whichever its default is.
    """

    def __init__(
        self,
        default: T_co,
        help: str,
        kind: Kind[T_co] | None = None,
        *,
        flag: str = "",
        unit: str = "",
        bound: str = "",
        yaml: str = "",
    ) -> None:
        """`yaml` is its key in the file, `map.key` in a map; the flag's name if empty."""
        self.default = default
        self.kind: Kind[T_co] = kind or _PLAIN_KINDS[type(default)]
        self.help = help
        self.flag = flag
        self.unit = unit
        self.bound = bound
        self.key = yaml

    def __set_name__(self, owner: type[Any], name: str) -> None:
        self.name = name
        self.section: str = owner.section
        stem, _, last = name.rpartition("_")
        if last in ("ms", "s"):
            self.unit, name = last, stem
        self.flag = self.flag or name.replace("_", "-")
        self.key = self.key or self.flag

    def __get__(self, config: object, owner: type[Any]) -> T_co:
        value: T_co = vars(config)[self.name]
        return value

    def __set__(self, config: object, value: object) -> NoReturn:
        raise AttributeError(f"{self.name} is settled")


def settings_of(part: type) -> list[Setting[object]]:
    """Return the settings that are fields of this class itself."""
    return [row for row in vars(part).values() if isinstance(row, Setting)]


def flag_to_env(flag: str) -> str:
    """Return the name of the environment variable that stands for `flag`."""
    return "ETCD_" + flag.upper().replace("-", "_")


def parse_bool(text: str) -> bool:
    """Read a boolean as Go does.  Raises: ValueError."""
    if text in _TRUE:
        return True
    if text in _FALSE:
        return False
    raise ValueError("parse error")


def parse_number(text: str, value_max: int = UINT64_MAX) -> int:
    """Read an unsigned number, decimal or with a base prefix.  Raises: ValueError."""
    if not _GO_NUMBER.fullmatch(text):
        raise ValueError("parse error")
    is_bare_octal = (text[0] == "0" and text[1:2].isdigit()) or text[:2] == "0_"
    value = int(text.replace("_", ""), 8 if is_bare_octal else 0)
    if value > value_max:
        raise ValueError("value out of range")
    return value


def parse_signed(text: str) -> int:
    """Read a 64-bit number that may be negative.  Raises: ValueError."""
    if text.startswith("-"):
        return -parse_number(text[1:], INT64_MAX + 1)
    return parse_number(text.removeprefix("+"), INT64_MAX)


def in_strconv_words(function: str, parse: Callable[[str], T_co]) -> Callable[[str], T_co]:
    """Return a parser that refuses what `parse` does, as that function of Go's strconv says it."""

    def read(text: str) -> T_co:
        try:
            return parse(text)
        except ValueError as reason:
            words = "value out of range" if "range" in str(reason) else "invalid syntax"
            raise ValueError(f"strconv.{function}: parsing {go_quote(text)}: {words}") from None

    return read


parse_uint32 = in_strconv_words("ParseUint", lambda text: parse_number(text, UINT32_MAX))


def parse_duration_ns(text: str) -> int:
    """Read a duration as Go writes it, `1h30m`.  Raises: ValueError with Go's reason."""
    whole = text[1:] if text[:1] in ("-", "+") else text
    if whole == "0":
        return 0
    total = Decimal(0)
    for number, unit in _DURATION_PART.findall(whole) or [("", "")]:
        if not number.strip("."):
            raise ValueError(f"time: invalid duration {go_quote(text)}")
        if not unit:
            raise ValueError(f"time: missing unit in duration {go_quote(text)}")
        if unit not in _UNITS_NS:
            raise ValueError(f"time: unknown unit {go_quote(unit)} in duration {go_quote(text)}")
        total += Decimal(number) * _UNITS_NS[unit]
    if total > INT64_MAX:
        raise ValueError(f"time: invalid duration {go_quote(text)}")
    return -int(total) if text.startswith("-") else int(total)


def parse_duration(text: str) -> str:
    """Return a duration as Go writes it, `1h30m`, as it is.  Raises: ValueError."""
    try:
        parse_duration_ns(text)
    except ValueError:
        raise ValueError("parse error") from None
    return text


def parse_url_list(text: str) -> tuple[str, ...]:
    """Read a comma-separated list of URLs.  Raises: ValueError."""
    return tuple(sorted(str(parse_listen_url(url)) for url in text.split(",")))


def parse_members(text: str) -> str:
    """Return `name=url,...` without blanks between two members, which would belong to a name."""
    return ",".join(part.strip() for part in text.split(","))


def parse_origins(text: str) -> tuple[str, ...]:
    """Read `*` or a comma-separated list of URLs.  Raises: ValueError."""
    return ("*",) if text == "*" else parse_urls(text.split(","))


def choice(*allowed: str) -> Kind[str]:
    """Return the kind that takes the given words only."""

    def parse(text: str) -> str:
        if text not in allowed:
            raise ValueError("invalid value")
        return text

    *others, last = (f"`{word}`" for word in allowed)
    return Kind(f"{', '.join(others)} or {last}", "string", parse)


TEXT = Kind("text", "string", str)
SIGNED64 = Kind("number", "int64", parse_signed)
BOOLEAN = Kind("boolean", "bool", parse_bool)
MEMBERS = Kind("text", "string", parse_members)
NUMBER = Kind("number", "uint", parse_number)
UINT32 = Kind("number", "uint32", parse_uint32)
NUMBER64 = Kind("number", "uint64", parse_number)
DURATION = Kind("duration", "time.Duration", parse_duration)
URLS = Kind("URL list", "string", parse_url_list)
TEXTS = Kind("list", "[]string", lambda text: tuple(text.split(",")))
HOSTS = Kind("list of hosts", "string", lambda text: tuple(sorted(set(text.split(",")))))
ORIGINS = Kind("URL list or `*`", "string", parse_origins)
#: Lists that are one text with commas, in a file as well.
LISTS_IN_TEXT = (URLS, HOSTS, ORIGINS)
_PLAIN_KINDS: dict[type, Kind[Any]] = {str: TEXT, bool: BOOLEAN, int: NUMBER}
