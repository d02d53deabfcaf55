"""Flag definitions and typed flag values for all command tables.

`base/go/flag_syntax.py` implements the syntax. Source: spec/v3/etcdctl3.md section 1.
"""

from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple

from etcdpy.base.go.durations import format_duration, parse_duration_ns
from etcdpy.base.go.flag_syntax import PflagParser
from etcdpy.base.go.strconv import parse_bool, parse_int

Value = bool | int | str | tuple[str, ...]
#: Follows the name of a flag or an argument in an error.
EMPTY: Final = "is empty, as it is if a variable is not set"


class Flag(NamedTuple):
    """A flag definition. Without a `parser`, the default determines the type.

    A flag whose default is a bool needs no value, and one whose default is a tuple accumulates the
    tuples of its repetitions. A default of None is for a string, or a value of the `parser`.
    """

    name: str
    default: Any
    help: str
    shorthand: str = ""
    is_duration: bool = False  # the value is an int of nanoseconds
    parser: Callable[[str], Any] | None = None  # raises ValueError with the reason
    value_name: str = ""  # stands for the value in the help of an offline command
    field: str = ""  # of a proxy's settings, which receives the value
    #: Whether an empty value means "none", as for a password. If not, it is a mistake.
    may_be_empty: bool = False

    @property
    def is_boolean(self) -> bool:
        """Whether the flag can be given without a value."""
        return isinstance(self.default, bool)

    def parse(self, text: str) -> Any:
        """Parse a value of this flag. Raises: ValueError with Go's error text, or the parser's."""
        if self.parser is not None:
            return self.parser(text)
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
        self.given: dict[str, Any] = {}
        self._mistakes: dict[str, str] = {}  # by flag

    def set(self, flag: Flag, text: str) -> None:
        """Set a flag from a variable or a context. Raises: FlagError."""
        parser_of([flag]).set(flag.name, text, self.store)

    def store(self, name: str, text: str) -> None:
        """Parse and store a flag's value; a list flag accumulates. Raises: ValueError."""
        self.add(name, text, self.flags[name].parse(text))

    def add(self, name: str, text: str, value: Any) -> None:
        """Store the value that the caller has parsed from `text`."""
        flag = self.flags[name]
        if isinstance(flag.default, tuple):
            value = (*self.given.get(name, ()), *value)
        elif self.given.get(name, value) != value:
            self._mistakes[name] = "is given twice, with different values"
        if not text and not flag.may_be_empty:
            self._mistakes[name] = EMPTY
        self.given[name] = value

    def find_mistake(self, flags: Sequence[Flag]) -> str:
        """Describe the first of `flags` that was empty or had two values, or return "".

        Global flags do not belong in `flags`: an alias often has them, and the user overrides them.
        """
        for flag in flags:
            if flag.name in self._mistakes:
                return f"--{flag.name} {self._mistakes[flag.name]}"
        return ""

    def value(self, name: str) -> Any:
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
    options = Options(flags)
    return options, parser_of(flags).parse(words, options.store)


def strip_flags(words: Sequence[str], flags: Sequence[Flag]) -> list[str]:
    """Return the words that could name a command, skipping flags and their values."""
    arguments = (words[position] for position in parser_of(flags).argument_positions(words))
    return [word for word in arguments if word not in ("", "-")]


def parser_of(flags: Sequence[Flag]) -> PflagParser:
    """Return the parser for a command line with these flags."""
    return PflagParser(
        {flag.name: flag.is_boolean for flag in flags},
        {flag.shorthand: flag.name for flag in flags if flag.shorthand},
    )
