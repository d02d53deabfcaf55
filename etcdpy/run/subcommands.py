"""Subcommands: how the words behind `etcdpy gateway` and `etcdpy grpc-proxy` are read.

These flags follow other rules than a member's: etcd uses another library for them.  A flag has two
dashes, words that are no flags are passed over, lists add up, and nothing comes from the
environment.
Source: spec/v2/cluster.md section 10.
"""

import csv
import re
import sys
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, fields
from typing import Any

from etcdpy.base.durations import parse_duration_s
from etcdpy.base.gotext import go_quote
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
    """Remove the first word that is neither a flag nor the value of one; tell if it is `start`."""
    at = 0
    while at < len(words) and (word := words[at]) != "--":
        if not word.startswith("-") or word == "-":
            return words.pop(at) == "start"
        # A flag is not known here, so that what follows it counts as its value.
        is_whole = "=" in word or (not word.startswith("--") and len(word) != 2)
        at += 1 if is_whole else 2
    return False


def parse_flags(words: Sequence[str], flags: Mapping[str, Flag]) -> dict[str, Any]:
    """Return the values of flags by their fields.  Raises: UsageError, HelpWanted."""
    values: dict[str, Any] = {}
    left = deque(words)
    while left and left[0] != "--":
        word = left.popleft()
        if not word.startswith("-") or word == "-":
            continue
        name, equals, text = _split(word)
        flag = flags.get(name)
        if flag is None:
            raise UsageError(f"unknown flag: --{name}")
        if not equals and flag.parse is parse_bool:
            text = "true"
        elif not equals:
            if not left:
                raise UsageError(f"flag needs an argument: --{name}")
            text = left.popleft()
        try:
            value = flag.parse(text)
        except ValueError as reason:
            refusal = f'invalid argument {go_quote(text)} for "--{name}" flag: {reason}'
            raise UsageError(refusal) from None
        if isinstance(value, tuple):  # lists add up
            value = values.get(flag.field, ()) + value
        values[flag.field] = value
    return values


def _split(word: str) -> tuple[str, str, str]:
    """Return the name of a flag, `=` if that follows, and what follows it.

    Raises: UsageError, HelpWanted.
    """
    if word in _HELP:
        raise HelpWanted
    if not word.startswith("--"):
        raise UsageError(f"unknown shorthand flag: '{word[1]}' in {word}")
    if word[2] in "-=":
        raise UsageError(f"bad flag syntax: {word}")
    return word[2:].partition("=")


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
