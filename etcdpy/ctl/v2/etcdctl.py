"""A command line for the v2 API: finds what was typed, runs it, and gives the exit code.

Source: spec/v2/etcdctl2.md sections 1 and 2.
"""

import sys
from collections.abc import Sequence
from importlib import import_module

from etcdpy.ctl.errors import FAILED, CtlError
from etcdpy.ctl.parsing.command import Command
from etcdpy.ctl.parsing.flags import FlagError
from etcdpy.ctl.runner import code_of
from etcdpy.ctl.v2.client import RequestError
from etcdpy.ctl.v2.command_table import HELP, ROOT, find_next
from etcdpy.ctl.v2.flags import in_order, parse
from etcdpy.ctl.v2.invocation import Call

_UNKNOWN = 3


def main() -> int:
    """Run what was typed; return the exit code."""
    return code_of(run)


def run(words: Sequence[str]) -> int:
    """Run a command line; return the exit code."""
    try:
        return _run(words)
    except CtlError as error:
        sys.stdout.flush()
        if str(error):
            print(error, file=sys.stderr)
        return error.code
    except RequestError as error:
        sys.stdout.flush()
        print("Error: ", error, file=sys.stderr)
        if error.detail:
            print(error.detail, file=sys.stderr)
        return error.code


def _run(words: Sequence[str]) -> int:
    """Raises: CtlError, RequestError."""
    try:
        settings, rest = parse(words, ROOT.flags)
    except FlagError as error:
        return _refuse(ROOT, f"Incorrect Usage. {error}", error)
    if settings.is_on("version"):
        import_module("etcdpy.ctl.v2.help").show_version()
        return 0
    command = ROOT
    while rest and not settings.is_on("help") and not command.run:
        if command is not ROOT and rest[0] in ("-h", "--help", "-help", "help", "h"):
            break
        found = find_next(command, rest[0])
        if found is None:
            raise CtlError(f"No help topic for '{rest[0]}'", _UNKNOWN)
        command, rest = found, rest[1:]
    if not command.run:
        return _show_help(command)
    flags = (*command.flags, HELP)
    try:
        options, arguments = parse(in_order(rest, flags), flags)
    except FlagError as error:
        return _refuse(command, f"Incorrect Usage: {error}", error)
    if options.is_on("help"):
        return _show_help(command)
    file, _, name = command.run.partition(".")
    function = getattr(import_module(f"etcdpy.ctl.v2.{file}"), name)
    code: int | None = function(Call(settings, options, arguments))
    return code or 0


def _show_help(command: Command) -> int:
    import_module("etcdpy.ctl.v2.help").show(command)
    return 0


def _refuse(command: Command, text: str, error: FlagError) -> int:
    print(f"{text}\n")
    _show_help(command)
    print(error, file=sys.stderr)
    return FAILED
