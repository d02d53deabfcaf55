"""Command-line handling shared by `etcdpy gateway` and `etcdpy grpc-proxy`.

etcd parses these flags with Go's pflag, so the rules differ from a member's: a flag needs two
dashes, extra positional arguments are ignored, repeated list flags accumulate, and environment
variables are not read. The help is etcd's, followed by an example.

Source: spec/v2/cluster.md section 10.
"""

import csv
import re
import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, fields
from typing import Any

from etcdpy.base.go.durations import parse_duration_s
from etcdpy.base.go.flag_syntax import FlagError, PflagParser, UnknownFlagError
from etcdpy.base.go.strconv import parse_bool, parse_int
from etcdpy.base.system.journal import print_failure
from etcdpy.cli.common.flags import Flag, Options, parser_of
from etcdpy.cli.common.unknown_commands import describe_unknown
from etcdpy.server.settings.definitions import parse_uint32
from etcdpy.server.settings.sources import HelpRequested, UsageError

_HELP = frozenset({"-h", "--help"})
#: Matches a flag in the help text: its name and, unless it is a boolean, its type.
_SHOWN_FLAG = re.compile(r"^ +--(\S+) (\w*)", re.MULTILINE)


def flags_of(shown: str, settings: type[Any]) -> dict[str, Flag]:
    """Return the flags in the help text `shown`, by name. `settings` has a field for each."""
    named = {
        setting.name.removesuffix("_s").replace("_", "-"): setting.name
        for setting in fields(settings)
    }
    return {
        name: Flag(name, _DEFAULTS.get(kind), "", parser=_PARSERS[kind], field=named[name])
        for name, kind in _SHOWN_FLAG.findall(shown)
    }


@dataclass(frozen=True, slots=True)
class Subcommand:
    """A command whose only subcommand is `start`. `flags` holds the flags of `start`, by name."""

    name: str
    about: str
    start_about: str
    start_flags: str  # the flags section of the help
    flags: Mapping[str, Flag]
    example_flags: str  # the flags of the example in the help

    @property
    def example(self) -> str:
        """The paragraph that ends the help. etcd's help does not have it."""
        return f"\nExample:\n  etcdpy {self.name} start {self.example_flags}\n"

    def run(self, arguments: Sequence[str], start: Callable[[dict[str, Any]], int]) -> int:
        """Parse the arguments after the command's name, call `start` and return the exit code."""
        words = list(arguments)
        word = _take_subcommand(words)
        is_start = word == "start"
        usage = self._usage(is_start)
        try:
            values = parse_flags(words, self.flags if is_start else {})
            if is_start:
                return start(values)
            if word is not None and word != "help":
                raise UsageError(describe_unknown(f"etcdpy {self.name}", word, ["start"]))
        except HelpRequested:
            pass
        except UsageError as error:
            print_failure(f"Error: {error}", sys.stderr)
            print(f"{usage}\n{error}", end="", file=sys.stderr)
            return 1
        print(f"{self.start_about if is_start else self.about}\n\n{usage}{self.example}", end="")
        return 0

    def _usage(self, is_start: bool) -> str:
        if is_start:
            return f"Usage:\n  etcdpy {self.name} start [flags]\n\nFlags:\n{self.start_flags}"
        return f"""Usage:
  etcdpy {self.name} [command]

Available Commands:
  start       {self.start_about}

Flags:
  -h, --help   help for {self.name}

Use "etcdpy {self.name} [command] --help" for more information about a command.
"""


def _take_subcommand(words: list[str]) -> str | None:
    """Remove and return the first positional argument, if there is one."""
    position = next(PflagParser({}, {}).argument_positions(words), None)
    return None if position is None else words.pop(position)


def parse_flags(words: Sequence[str], flags: Mapping[str, Flag]) -> dict[str, Any]:
    """Return the flag values by settings field. Raises: UsageError, HelpRequested."""
    table = list(flags.values())
    options = Options(table)
    try:
        parser_of(table).parse(words, options.store)
    except FlagError as error:
        if isinstance(error, UnknownFlagError) and error.word in _HELP:
            raise HelpRequested from None
        raise UsageError(str(error)) from None
    return {flags[name].field: value for name, value in options.given.items()}


# Value parsers


def parse_list(text: str) -> tuple[str, ...]:
    """Parse one line of comma-separated values. Raises: ValueError."""
    try:
        return tuple(next(csv.reader([text])))
    except csv.Error:
        raise ValueError("must be one line, with commas between the values") from None


def parse_seconds(text: str) -> float:
    """Parse a duration and return it in seconds. Raises: ValueError."""
    seconds = parse_duration_s(text)
    if seconds < 0:  # etcd accepts this and then never waits
        raise ValueError("must not be negative")
    return seconds


#: The defaults that make a flag a boolean or a list. The real defaults are in the settings.
_DEFAULTS: dict[str, object] = {"": False, "strings": ()}
#: The parser for each type name in the help text.
_PARSERS: dict[str, Callable[[str], object]] = {
    "": parse_bool,
    "string": str,
    "strings": parse_list,
    "duration": parse_seconds,
    "int": parse_int,
    "uint": parse_uint32,
    "uint32": parse_uint32,
}
