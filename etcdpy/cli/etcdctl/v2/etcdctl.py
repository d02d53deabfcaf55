"""etcdctl for the v2 API: parses the command line, runs the command and returns its exit code.

Source: spec/v2/etcdctl2.md sections 1 and 2.
"""

import sys
from collections.abc import Callable, Sequence

from etcdpy.base.go.flag_syntax import FlagError
from etcdpy.cli.etcdctl.errors import FAILED, CtlError
from etcdpy.cli.etcdctl.parsing import mistakes
from etcdpy.cli.etcdctl.parsing.command import Command
from etcdpy.cli.etcdctl.runner import run_main
from etcdpy.cli.etcdctl.v2.client import RequestError
from etcdpy.cli.etcdctl.v2.command_table import (
    CLUSTER_COMMANDS,
    HELP,
    ROOT,
    find_subcommand,
    subcommands_of,
)
from etcdpy.cli.etcdctl.v2.flags import in_order, parse
from etcdpy.cli.etcdctl.v2.invocation import Invocation

_UNKNOWN = 3
_V2_EQUIVALENTS = {"del": "; in v2: rm", "put": "; in v2: set"}


def main() -> int:
    """Run the command in `sys.argv` and return its exit code."""
    return run_main(run)


def run(words: Sequence[str]) -> int:
    """Run a command line; return the exit code. Raises: CtlError of a command for the cluster."""
    if any(word in CLUSTER_COMMANDS for word in words):  # other commands skip the slow import
        from etcdpy.cli.etcdctl.v2 import cluster_commands

        if v3_words := cluster_commands.translate(words):
            return cluster_commands.run(v3_words)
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
    """Parse the command line and call the handler. Raises: CtlError, RequestError."""
    try:
        settings, rest = parse(words, ROOT.flags)
    except FlagError as error:
        return _usage_error(ROOT, f"Incorrect Usage. {error}", error)
    if settings.is_on("version"):
        from etcdpy.cli.etcdctl.v2 import help

        help.show_version()
        return 0
    command = ROOT
    while rest and not settings.is_on("help") and not command.handler:
        if command is not ROOT and rest[0] in ("-h", "--help", "-help", "help", "h"):
            break
        subcommand = find_subcommand(command, rest[0])
        if subcommand is None:
            hint = _v3_hint(rest[0]) if command is ROOT else ""
            hint = hint or _suggest(command, rest[0])
            raise CtlError(f"No help topic for '{rest[0]}'{hint}", _UNKNOWN)
        command = subcommand
        rest = rest[1:]
    if not command.handler:
        return _show_help(command)
    flags = (*command.flags, HELP)
    try:
        ordered = in_order(rest, flags, runs_command=command.name == "exec-watch")
        options, arguments = parse(ordered, flags)
    except FlagError as error:
        return _usage_error(command, f"Incorrect Usage: {error}", error)
    if options.is_on("help"):
        return _show_help(command)
    mistakes.check(command, options, arguments, api=2)
    code = load_handler(command.handler)(Invocation(settings, options, arguments))
    return code or 0


def _suggest(group: Command, word: str) -> str:
    """Return further lines for the error, with the commands that `word` may stand for."""
    from etcdpy.cli.common.unknown_commands import describe_unknown

    names = [command.last_word for command in subcommands_of(group)]
    if group is ROOT:
        names += CLUSTER_COMMANDS
    return "\n" + describe_unknown(f"etcdctl {group.name}".rstrip(), word, names)


def _v3_hint(word: str) -> str:
    """Return a further line for the error if `word` is a command of the v3 API, or else ""."""
    from etcdpy.cli.etcdctl.parsing.command_table import COMMANDS

    if all(command.name != word for command in COMMANDS):
        return ""
    return f"\netcdctl: {word} belongs to the v3 API (ETCDCTL_API=3){_V2_EQUIVALENTS.get(word, '')}"


def load_handler(name: str) -> Callable[[Invocation], int | None]:
    """Return the function that a row of the command table names, importing only its module."""
    module_name, _, function = name.partition(".")
    match module_name:
        case "help":
            from etcdpy.cli.etcdctl.v2 import help

            module: object = help
        case "importing":
            from etcdpy.cli.etcdctl.v2 import importing

            module = importing
        case "keys":
            from etcdpy.cli.etcdctl.v2 import keys

            module = keys
        case "members":
            from etcdpy.cli.etcdctl.v2 import members

            module = members
        case "restoring":
            from etcdpy.cli.etcdctl.v2 import restoring

            module = restoring
        case "trees":
            from etcdpy.cli.etcdctl.v2 import trees

            module = trees
        case "users":
            from etcdpy.cli.etcdctl.v2 import users

            module = users
        case "watch":
            from etcdpy.cli.etcdctl.v2 import watch

            module = watch
        case _:
            raise AssertionError(f"no module for the handler {name}")
    handler: Callable[[Invocation], int | None] = getattr(module, function)
    return handler


def _show_help(command: Command) -> int:
    from etcdpy.cli.etcdctl.v2 import help

    help.show(command)
    return 0


def _usage_error(command: Command, text: str, error: FlagError) -> int:
    print(f"{text}\n")
    _show_help(command)
    print(error, file=sys.stderr)
    return FAILED
