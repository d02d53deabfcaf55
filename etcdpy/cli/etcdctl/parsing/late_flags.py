"""Finds the flags that follow the command of `lock` without a `--` before them.

As in etcd's etcdctl, such flags are etcdctl's own, and scripts rely on that. But the user may have
meant them for the command, so an error that they can have caused says to add `--`.
"""

from collections.abc import Sequence
from typing import Final

from etcdpy.base.go.flag_syntax import PflagParser
from etcdpy.cli.common.flags import Flag, parser_of

ADVICE: Final = "put -- before the command, as in: etcdctl lock NAME -- COMMAND ARGUMENTS"


def find_late_flags(words: Sequence[str], flags: Sequence[Flag]) -> dict[str, str]:
    """Return the values of the flags after the command's first word. The line must be valid.

    A shorthand appears as typed, such as `-d`, and any other flag by its name.
    """
    is_boolean = {flag.name: flag.is_boolean for flag in flags}
    shorthands = {}
    for flag in flags:
        if flag.shorthand:
            shorthands[flag.shorthand] = f"-{flag.shorthand}"
            is_boolean[f"-{flag.shorthand}"] = flag.is_boolean
    values: dict[str, str] = {}
    parser = PflagParser(is_boolean, shorthands)
    parser.parse(find_late_words(words, flags), values.__setitem__)
    return values


def find_late_words(words: Sequence[str], flags: Sequence[Flag]) -> Sequence[str]:
    """Return the words after the command's first word, or none if `--` precedes the command."""
    positions = list(parser_of(flags).argument_positions(words))
    if len(positions) < 2:  # the first argument is the lock's name
        return []
    return words[positions[1] + 1 :]
