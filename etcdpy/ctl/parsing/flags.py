"""Flag definitions and typed flag values for etcdctl and etcdutl.

`base/pflag.py` implements the syntax. Source: spec/v3/etcdctl3.md section 1.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from etcdpy.base.durations import format_duration, parse_duration_ns
from etcdpy.base.gotext import go_quote
from etcdpy.base.strconv import parse_bool, parse_int

Value = bool | int | str | tuple[str, ...]


class FlagError(Exception):
    """Words that are no flags of the command; the text is pflag's."""


class Flag(NamedTuple):
    """A flag definition. The default determines the type; a duration is an int of nanoseconds."""

    name: str
    default: Value
    help: str
    shorthand: str = ""
    is_duration: bool = False

    @property
    def is_boolean(self) -> bool:
        """Whether the flag can be given without a value."""
        return isinstance(self.default, bool)

    def parse(self, text: str) -> Value:
        """Parse a value of this flag. Raises: ValueError with Go's error text."""
        if self.is_duration:
            return parse_duration_ns(text)
        if isinstance(self.default, bool):
            return parse_bool(text)
        if isinstance(self.default, int):
            return parse_int(text)
        return tuple(text.split(",")) if isinstance(self.default, tuple) else text

    def show(self, value: Value) -> str:
        """Format a value as Go prints it."""
        if self.is_duration:
            return format_duration(int(str(value)))
        if isinstance(value, tuple):
            return "[" + ",".join(value) + "]"
        return str(value).lower() if isinstance(value, bool) else str(value)


class Options:
    """The values of a command's flags, and which of them were given."""

    def __init__(self, flags: Sequence[Flag]) -> None:
        self.flags = {flag.name: flag for flag in flags}
        self.given: dict[str, Value] = {}

    def set(self, flag: Flag, text: str) -> None:
        """Parse and store a flag's value; a list flag accumulates. Raises: FlagError."""
        try:
            value = flag.parse(text)
        except ValueError as error:
            shown = f"-{flag.shorthand}, --{flag.name}" if flag.shorthand else f"--{flag.name}"
            problem = f"invalid argument {go_quote(text)} for {go_quote(shown)} flag: {error}"
            raise FlagError(problem) from None
        before = self.given.get(flag.name)
        if isinstance(value, tuple) and isinstance(before, tuple):
            value = before + value
        self.given[flag.name] = value

    def value(self, name: str) -> Value:
        """Return a flag's value, or its default if it was not given."""
        return self.given.get(name, self.flags[name].default)

    def is_on(self, name: str) -> bool:
        """Return the value of a boolean flag."""
        return self.value(name) is True

    def number(self, name: str) -> int:
        """Return the value of an integer flag, or a duration in nanoseconds."""
        value = self.value(name)
        assert isinstance(value, int)
        return value

    def text(self, name: str) -> str:
        """Return the value of a string flag."""
        value = self.value(name)
        assert isinstance(value, str)
        return value


def parse_flags(words: Sequence[str], flags: Sequence[Flag]) -> tuple[Options, list[str]]:
    """Return the flag values and the positional arguments. Raises: FlagError."""
    options, arguments = Options(flags), list[str]()
    letters = {flag.shorthand: flag for flag in flags if flag.shorthand}
    rest = list(reversed(words))
    while rest:
        word = rest.pop()
        if word == "--":
            return options, arguments + rest[::-1]
        if word.startswith("--"):
            _take_long(word, options, rest)
        elif word.startswith("-") and word != "-":
            _take_letters(word, letters, options, rest)
        else:
            arguments.append(word)
    return options, arguments


def _take_long(word: str, options: Options, rest: list[str]) -> None:
    name, equals, text = word[2:].partition("=")
    if not name or name.startswith("-"):
        raise FlagError(f"bad flag syntax: {word}")
    flag = options.flags.get(name)
    if flag is None:
        raise FlagError(f"unknown flag: --{name}")
    if not equals:
        if flag.is_boolean:
            text = "true"
        elif not rest:
            raise FlagError(f"flag needs an argument: --{name}")
        else:
            text = rest.pop()
    options.set(flag, text)


def _take_letters(
    word: str, letters: Mapping[str, Flag], options: Options, rest: list[str]
) -> None:
    """Take `-x`, `-xvalue`, `-x=value`, or several switches in one word."""
    left = word[1:]
    while left:
        letter, remainder = left[0], left[1:]
        flag = letters.get(letter)
        if flag is None:
            raise FlagError(f"unknown shorthand flag: '{letter}' in -{left}")
        if remainder.startswith("="):
            options.set(flag, remainder[1:])
            return
        if flag.is_boolean:
            options.set(flag, "true")
            left = remainder
            continue
        if not remainder and not rest:
            raise FlagError(f"flag needs an argument: '{letter}' in -{left}")
        options.set(flag, remainder or rest.pop())
        return


def strip_flags(words: Sequence[str], flags: Iterable[Flag]) -> list[str]:
    """Return the words that could name a command, skipping flags and their values."""
    switches = {flag.name for flag in flags if flag.is_boolean}
    letters = {flag.shorthand for flag in flags if flag.is_boolean}
    found, rest = list[str](), list(reversed(words))
    while rest:
        word = rest.pop()
        if word == "--":
            break
        has_value = "=" not in word and (
            (word.startswith("--") and word[2:] not in switches)
            or (word.startswith("-") and len(word) == 2 and word[1:] not in letters)
        )
        if has_value:
            if len(rest) <= 1:
                break
            rest.pop()
        elif word and not word.startswith("-"):
            found.append(word)
    return found
