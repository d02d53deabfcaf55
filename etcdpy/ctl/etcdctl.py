"""A command line: finds what was typed in the table, runs it, and gives the exit code.

How a command is found, and what is said of one that is not, is as cobra does it.
Source: spec/v3/etcdctl3.md sections 1 and 7.
"""

import os
import sys
from collections.abc import Sequence
from importlib import import_module

from etcdpy.base.gotext import go_quote
from etcdpy.ctl.errors import FAILED, NO_CONNECTION, CtlError
from etcdpy.ctl.invocation import Invocation
from etcdpy.ctl.parsing.command import Command
from etcdpy.ctl.parsing.command_table import (
    COMMANDS,
    ROOT,
    find_next,
    flags_of,
    is_etcds,
)
from etcdpy.ctl.parsing.flags import FlagError, parse_flags, without_flags
from etcdpy.ctl.runner import code_of

#: So many letters may differ from a command for it to be suggested.
_DISTANCE_MAX = 2


def main() -> int:
    """Run what was typed; return the exit code."""
    version = os.environ.get("ETCDCTL_API", "")
    if version not in ("", "3"):
        print(f"unsupported API version: {version}", file=sys.stderr)
        return FAILED
    return code_of(run)


def run(words: Sequence[str]) -> int:
    """Run a command line.  Raises: CtlError."""
    command, words = find(words)
    if command is ROOT and (typed := without_flags(words, flags_of(ROOT))):
        return _refuse_command(typed[0], words)
    try:
        options, arguments = parse_flags(words, flags_of(command))
    except FlagError as error:
        unknown = str(error).removeprefix("unknown flag: ")
        known = [flag.name for flag in flags_of(command)]
        import_module("etcdpy.ctl.parsing.v2_hints").suggest_flag(unknown, known)
        if command.name == "put":
            print("etcdctl: a value that begins with - stands behind --", file=sys.stderr)
        print(f"Error: {error}\n", file=sys.stderr, flush=True)
        _show_help(command)
        print()
        raise CtlError(str(error)) from None
    if options.is_on("help") or not command.run:
        _show_help(command)
        return 0
    file, _, name = command.run.rpartition(".")
    function = getattr(import_module(f"etcdpy.ctl.commands.{file}"), name)
    call = Invocation(command, options, arguments, list(words))
    try:
        code: int | None = function(call)
    except CtlError as error:
        if call.is_unreached:  # whatever the command makes of it
            error.code = NO_CONNECTION
        raise
    return code or 0


def find(words: Sequence[str]) -> tuple[Command, list[str]]:
    """Return the command that words name, and the words without its name."""
    command, left = ROOT, list(words)
    while not command.run:
        typed = without_flags(left, flags_of(command))
        found = find_next(command, typed[0]) if typed else None
        if found is None:
            break
        left.remove(typed[0])
        command = found
    return command, left


def _show_help(command: Command) -> None:
    import_module("etcdpy.ctl.commands.shell.help").show(command)


def _refuse_command(word: str, words: Sequence[str]) -> int:
    text = f'unknown command {go_quote(word)} for "etcdctl"'
    near = [
        one for one in COMMANDS[:-1] if " " not in one.name and _is_near(word.lower(), one.name)
    ]
    near = [one for one in near if is_etcds(one)] or near
    if near:
        text += "\n\nDid you mean this?\n" + "".join(f"\t{one.name}\n" for one in near)
    import_module("etcdpy.ctl.parsing.v2_hints").suggest_command(word, words)
    print(f"Error: {text}\nRun 'etcdctl --help' for usage.", file=sys.stderr)
    raise CtlError(text)


def _is_near(word: str, name: str) -> bool:
    # Of a name of two letters nothing would be left.
    most = min(_DISTANCE_MAX, len(name) - 1)
    return name.startswith(word) or _distance(word, name) <= most


def _distance(one: str, other: str) -> int:
    """Return how many letters have to be changed, added or left out."""
    row = list(range(len(other) + 1))
    for at, letter in enumerate(one, 1):
        last, row[0] = row[0], at
        for place, wanted in enumerate(other, 1):
            change = last + (letter != wanted)
            last = row[place]
            row[place] = min(change, last + 1, row[place - 1] + 1)
    return row[-1]
