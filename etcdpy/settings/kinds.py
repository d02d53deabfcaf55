"""How one setting is described and read: from a flag or the environment (text) or from YAML.

A leaf below `flags`, which lists the settings: here is what they have in common.  A kind knows
how its text is parsed and which type the YAML value must have; a setting adds name, unit, bound
and help.  The refusals are those of Go's `flag` and `encoding/json`, as scripts know them.
Source: spec/v2/config.md sections 1 and 3.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Generic, NoReturn, TypeVar

from etcdpy.base.durations import parse_duration_ns
from etcdpy.base.strconv import UINT32_MAX, StrconvError, parse_bool, parse_int, parse_uint
from etcdpy.base.urls import parse_listen_url, parse_urls

T_co = TypeVar("T_co", covariant=True)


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


def briefly(parse: Callable[[str], T_co]) -> Callable[[str], T_co]:
    """Return a parser that refuses what one of `strconv` does, in the words of Go's `flag`."""

    def read(text: str) -> T_co:
        try:
            return parse(text)
        except StrconvError as refusal:
            raise ValueError(refusal.brief) from None

    return read


def parse_uint32(text: str) -> int:
    """Read an unsigned number of 32 bits.  Raises: StrconvError."""
    return parse_uint(text, value_max=UINT32_MAX)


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
SIGNED64 = Kind("number", "int64", briefly(parse_int))
SIGNED = Kind("number", "int", briefly(parse_int))
BOOLEAN = Kind("boolean", "bool", briefly(parse_bool))
MEMBERS = Kind("text", "string", parse_members)
NUMBER = Kind("number", "uint", briefly(parse_uint))
UINT32 = Kind("number", "uint32", parse_uint32)
NUMBER64 = Kind("number", "uint64", briefly(parse_uint))
DURATION = Kind("duration", "time.Duration", parse_duration)
URLS = Kind("URL list", "string", parse_url_list)
TEXTS = Kind("list", "[]string", lambda text: tuple(text.split(",")))
HOSTS = Kind("list of hosts", "string", lambda text: tuple(sorted(set(text.split(",")))))
ORIGINS = Kind("URL list or `*`", "string", parse_origins)
#: Lists that are one text with commas, in a file as well.
LISTS_IN_TEXT = (URLS, HOSTS, ORIGINS)
_PLAIN_KINDS: dict[type, Kind[Any]] = {str: TEXT, bool: BOOLEAN, int: NUMBER}
