"""Parsers for Go's two command-line grammars, with Go's error texts.

`flag`, from the standard library, is used by the server and by etcdctl for the v2 API. `-name` and
`--name` are equivalent, and parsing stops at the first word that is not a flag.

`pflag`, from cobra, is used by etcdctl, etcdutl, `gateway` and `grpc-proxy`. Names take two dashes,
one-letter shorthands take one, and flags may appear anywhere.

In both, `--` ends the flags. A value follows `=` or is the next word, even if that word starts with
a dash. A boolean takes a value only after `=`. argparse cannot be configured to follow these rules.

The parsers handle only the syntax. The caller's `store` function converts and keeps each value.
Source: spec/v2/config.md section 1, spec/v3/etcdctl3.md section 1.
"""

from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence

from etcdpy.base.go.gotext import go_quote

#: Receives a flag's name and value. Raises ValueError with the reason if the value is invalid.
Store = Callable[[str, str], None]


class FlagError(Exception):
    """The command line is invalid. The message matches Go's."""


class UnknownFlagError(FlagError):
    """The flag `name` is not defined. `word` is the whole argument as it was typed."""

    def __init__(self, message: str, name: str, word: str) -> None:
        super().__init__(message)
        self.name = name
        self.word = word


def parse_goflags(words: Sequence[str], is_boolean: Mapping[str, bool], store: Store) -> list[str]:
    """Parse with the grammar of `flag`, and return the words from the first non-flag on.

    `is_boolean` has an entry for every defined flag. Raises: FlagError at the first invalid flag.
    """
    rest = deque(words)
    while rest and rest[0].startswith("-") and rest[0] != "-":
        word = rest.popleft()
        if word == "--":
            break
        name, equals, text = word[1:].removeprefix("-").partition("=")
        if not name or name.startswith("-"):
            raise FlagError(f"bad flag syntax: {word}")
        if name not in is_boolean:
            raise UnknownFlagError(f"flag provided but not defined: -{name}", name, word)
        if not equals:
            text = "true" if is_boolean[name] else _pop_value(rest, f"-{name}")
        try:
            store(name, text)
        except ValueError as reason:
            value = go_quote(text)
            what = f"boolean value {value} for" if is_boolean[name] else f"value {value} for flag"
            raise FlagError(f"invalid {what} -{name}: {reason}") from None
    return list(rest)


class PflagParser:
    """Parses with the grammar of `pflag`."""

    def __init__(self, is_boolean: Mapping[str, bool], shorthands: Mapping[str, str]) -> None:
        """`is_boolean` has an entry for every defined flag; `shorthands` maps letters to names."""
        self._is_boolean = is_boolean
        self._shorthands = shorthands

    def parse(self, words: Sequence[str], store: Store) -> list[str]:
        """Return the positional arguments. Raises: FlagError at the first invalid flag."""
        arguments = list[str]()
        rest = deque(words)
        while rest and (word := rest.popleft()) != "--":
            if word.startswith("--"):
                self.set(*self._parse_long(word, rest), store)
            elif word.startswith("-") and word != "-":
                for name, text in self._parse_shorthands(word, rest):
                    self.set(name, text, store)
            else:
                arguments.append(word)
        return [*arguments, *rest]

    def extract(self, words: Sequence[str], store: Store) -> Iterator[str]:
        """Store the defined `--name` flags, and yield all other words for a second parser.

        Only that parser knows the other flags, so their values and `--` get no special treatment.

        Raises: FlagError at the first invalid flag.
        """
        rest = deque(words)
        while rest:
            word = rest.popleft()
            if word.startswith("--") and word[2:].partition("=")[0] in self._is_boolean:
                self.set(*self._parse_long(word, rest), store)
            else:
                yield word

    def set(self, name: str, text: str, store: Store) -> None:
        """Store one value, which need not come from the command line. Raises: FlagError."""
        try:
            store(name, text)
        except ValueError as reason:
            letters = [f"-{letter}" for letter, full in self._shorthands.items() if full == name]
            flag = go_quote(", ".join([*letters, f"--{name}"]))
            raise FlagError(
                f"invalid argument {go_quote(text)} for {flag} flag: {reason}"
            ) from None

    def argument_positions(self, words: Sequence[str]) -> Iterator[int]:
        """Yield the positions before `--` that hold neither a flag nor a flag's value.

        This is how cobra finds a subcommand before it knows that subcommand's flags: an unknown
        flag is assumed to take a value.
        """
        position = 0
        while position < len(words) and (word := words[position]) != "--":
            if not word.startswith("-") or word == "-":
                yield position
            elif "=" not in word and (word.startswith("--") or len(word) == 2):
                name = word[2:] or self._shorthands.get(word[1], "")
                if not self._is_boolean.get(name):
                    position += 1
            position += 1

    def _parse_long(self, word: str, rest: deque[str]) -> tuple[str, str]:
        name, equals, text = word[2:].partition("=")
        if not name or name.startswith("-"):
            raise FlagError(f"bad flag syntax: {word}")
        if name not in self._is_boolean:
            raise UnknownFlagError(f"unknown flag: --{name}", name, word)
        if not equals:
            text = "true" if self._is_boolean[name] else _pop_value(rest, f"--{name}")
        return name, text

    def _parse_shorthands(self, word: str, rest: deque[str]) -> Iterator[tuple[str, str]]:
        """Yield the names and values in `-x`, `-xvalue`, `-x=value` or a group of booleans."""
        for position, letter in enumerate(word[1:], 1):
            where = f"'{letter}' in -{word[position:]}"
            attached = word[position + 1 :]
            name = self._shorthands.get(letter)
            if name is None:
                raise UnknownFlagError(f"unknown shorthand flag: {where}", letter, word)
            if self._is_boolean[name] and not attached.startswith("="):
                yield name, "true"
            else:
                yield name, attached.removeprefix("=") if attached else _pop_value(rest, where)
                return


def _pop_value(rest: deque[str], flag: str) -> str:
    if not rest:
        raise FlagError(f"flag needs an argument: {flag}")
    return rest.popleft()
