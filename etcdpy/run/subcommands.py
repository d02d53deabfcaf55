"""Subcommands: how the words behind `etcdpy gateway` and `etcdpy grpc-proxy` are read.

These flags follow other rules than a member's: etcd uses another library for them.  A flag has two
dashes, words that are no flags are passed over, lists add up, and nothing comes from the
environment.
Source: spec/v2/cluster.md section 10.
"""

import csv
import sys
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from etcdpy.base.gotext import go_quote
from etcdpy.settings.kinds import parse_bool, parse_duration_ns, parse_signed
from etcdpy.settings.sources import HelpWanted

_HELP = frozenset({"-h", "--help"})


class UsageError(ValueError):
    """The words cannot be read; the text is etcd's."""


@dataclass(frozen=True, slots=True)
class Flag:
    """How the text of a flag is read; `parse` raises ValueError with the reason."""

    field: str
    parse: Callable[[str], object] = str


@dataclass(frozen=True, slots=True)
class Subcommand:
    """A word that has one command, `start`; `flags` are those of the latter, by name."""

    name: str
    about: str
    start_about: str
    start_flags: str  # as the help shows them
    flags: Mapping[str, Flag]

    def read(self, arguments: Sequence[str]) -> dict[str, Any] | int:
        """Return what is to be started, by fields, or the exit code where nothing is.

        `arguments` follow the name.
        """
        words = list(arguments)
        start = _find_command(words)
        is_start = start is not None and words[start] == "start"
        if is_start:
            assert start is not None
            del words[start]
        help_text = f"{self.start_about if is_start else self.about}\n\n{self._usage(is_start)}"
        try:
            values = parse_flags(words, self.flags if is_start else {})
        except HelpWanted:
            print(help_text, end="")
            return 0
        except UsageError as refusal:
            usage = self._usage(is_start)
            print(f"Error: {refusal}\n{usage}\n{refusal}", end="", file=sys.stderr)
            return 1
        if not is_start:
            print(help_text, end="")
            return 0
        return values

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


def _find_command(words: Sequence[str]) -> int | None:
    """Return where the first word stands that is neither a flag nor the value of one."""
    at = 0
    while at < len(words):
        word = words[at]
        if word == "--":
            return None
        if not word.startswith("-") or word == "-":
            return at
        # A flag is not known here, so that what follows it counts as its value.
        is_whole = "=" in word or (not word.startswith("--") and len(word) != 2)
        at += 1 if is_whole else 2
    return None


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
        if not equals and flag.parse is parse_switch:
            text = "true"
        elif not equals:
            if not left:
                raise UsageError(f"flag needs an argument: --{name}")
            text = left.popleft()
        value = _read(name, flag, text)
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


def _read(name: str, flag: Flag, text: str) -> object:
    try:
        return flag.parse(text)
    except ValueError as reason:
        raise UsageError(
            f'invalid argument {go_quote(text)} for "--{name}" flag: {reason}'
        ) from None


# Kinds of values


def parse_list(text: str) -> tuple[str, ...]:
    """Read a line of comma-separated values."""
    return tuple(next(csv.reader([text]), ())) if text else ()


def parse_switch(text: str) -> bool:
    """Read a boolean, whose flag needs no value.  Raises: ValueError."""
    try:
        return parse_bool(text)
    except ValueError:
        reason = f"strconv.ParseBool: parsing {go_quote(text)}: invalid syntax"
        raise ValueError(reason) from None


def parse_seconds(text: str) -> float:
    """Read a duration.  Raises: ValueError."""
    nanoseconds = parse_duration_ns(text)
    if nanoseconds < 0:  # etcd takes it, and never waits
        raise ValueError("must not be negative")
    return nanoseconds / 1_000_000_000


def parse_integer(text: str) -> int:
    """Read a number of 64 bits with its sign.  Raises: ValueError."""
    try:
        return parse_signed(text)
    except ValueError as reason:
        words = "value out of range" if "range" in str(reason) else "invalid syntax"
        raise ValueError(f"strconv.ParseInt: parsing {go_quote(text)}: {words}") from None
