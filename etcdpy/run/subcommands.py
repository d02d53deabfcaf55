"""Subcommands: how the words behind `etcdpy gateway` and `etcdpy grpc-proxy` are read.

These flags follow other rules than a member's: etcd uses another library for them.  A flag has two
dashes, words that are no flags are passed over, lists add up, and nothing comes from the
environment.
Source: spec/v2/cluster.md section 10.
"""

import csv
import re
import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, fields
from typing import Any

from etcdpy.base.durations import parse_duration_s
from etcdpy.base.flag_syntax import FlagError, PflagParser, UnknownFlagError
from etcdpy.base.strconv import parse_bool, parse_int
from etcdpy.settings.kinds import parse_uint32
from etcdpy.settings.sources import HelpWanted, UsageError

_HELP = frozenset({"-h", "--help"})
#: A line of the help: a flag's name, and its type unless it is a switch.
_SHOWN_FLAG = re.compile(r"^ +--(\S+) (\w*)", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class Flag:
    """How the text of a flag is read; `parse` raises ValueError with the reason."""

    field: str
    parse: Callable[[str], object]


def flags_of(shown: str, settings: type[Any]) -> dict[str, Flag]:
    """Return the flags that a help shows, by name; `settings` has a field named after each."""
    named = {one.name.removesuffix("_s").replace("_", "-"): one.name for one in fields(settings)}
    return {name: Flag(named[name], _PARSERS[kind]) for name, kind in _SHOWN_FLAG.findall(shown)}


@dataclass(frozen=True, slots=True)
class Subcommand:
    """A word that has one command, `start`; `flags` are those of the latter, by name."""

    name: str
    about: str
    start_about: str
    start_flags: str  # as the help shows them
    flags: Mapping[str, Flag]

    def run(self, arguments: Sequence[str], start: Callable[[dict[str, Any]], int]) -> int:
        """Read the words behind the name, have `start` run their values; return the exit code."""
        words = list(arguments)
        is_start = _take_start(words)
        usage = self._usage(is_start)
        try:
            values = parse_flags(words, self.flags if is_start else {})
            if is_start:
                return start(values)
        except HelpWanted:
            pass
        except UsageError as refusal:
            print(f"Error: {refusal}\n{usage}\n{refusal}", end="", file=sys.stderr)
            return 1
        print(f"{self.start_about if is_start else self.about}\n\n{usage}", end="")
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


def _take_start(words: list[str]) -> bool:
    """Remove the first positional argument, and return whether it is `start`."""
    position = next(PflagParser({}, {}).argument_positions(words), None)
    return position is not None and words.pop(position) == "start"


def parse_flags(words: Sequence[str], flags: Mapping[str, Flag]) -> dict[str, Any]:
    """Return the flag values by settings field. Raises: UsageError, HelpWanted."""
    values: dict[str, Any] = {}

    def store(name: str, text: str) -> None:
        flag = flags[name]
        value = flag.parse(text)
        if isinstance(value, tuple):  # a repeated list flag accumulates
            value = values.get(flag.field, ()) + value
        values[flag.field] = value

    is_boolean = {name: flag.parse is parse_bool for name, flag in flags.items()}
    try:
        PflagParser(is_boolean, {}).parse(words, store)
    except FlagError as error:
        if isinstance(error, UnknownFlagError) and error.word in _HELP:
            raise HelpWanted from None
        raise UsageError(str(error)) from None
    return values


# Kinds of values


def parse_list(text: str) -> tuple[str, ...]:
    """Read a line of comma-separated values.  Raises: ValueError."""
    try:
        return tuple(next(csv.reader([text])))
    except csv.Error:
        raise ValueError("must be one line, with commas between the values") from None


def parse_seconds(text: str) -> float:
    """Read a duration.  Raises: ValueError."""
    seconds = parse_duration_s(text)
    if seconds < 0:  # etcd takes it, and never waits
        raise ValueError("must not be negative")
    return seconds


#: By the type that the help names.
_PARSERS: dict[str, Callable[[str], object]] = {
    "": parse_bool,
    "string": str,
    "strings": parse_list,
    "duration": parse_seconds,
    "int": parse_int,
    "uint": parse_uint32,
    "uint32": parse_uint32,
}
