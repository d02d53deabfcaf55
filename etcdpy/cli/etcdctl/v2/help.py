"""Generates the help output for the v2 API from the command table."""

from collections.abc import Iterable, Sequence

from etcdpy.cli.common.flags import Flag
from etcdpy.cli.etcdctl.commands.shell.examples import indent
from etcdpy.cli.etcdctl.commands.shell.version import VERSION
from etcdpy.cli.etcdctl.errors import CtlError
from etcdpy.cli.etcdctl.parsing.command import Command
from etcdpy.cli.etcdctl.v2.command_table import (
    CLUSTER_COMMANDS,
    ROOT,
    find_subcommand,
    subcommands_of,
)
from etcdpy.cli.etcdctl.v2.examples import DESCRIPTIONS, EXAMPLES
from etcdpy.cli.etcdctl.v2.invocation import Invocation

NO_TOPIC_CODE = 3


def show(command: Command) -> None:
    """Print the help of a command."""
    print("\n".join(_lines(command)))


def show_version() -> None:
    """Print the version of etcdctl."""
    print(f"etcdctl version: {VERSION}\nAPI version: 2")


def help_on(invocation: Invocation) -> None:
    """Print the help of the command that the arguments name. Raises: CtlError."""
    command = ROOT
    for word in invocation.arguments:
        subcommand = find_subcommand(command, word)
        if subcommand is None:
            raise CtlError(f"No help topic for '{word}'", NO_TOPIC_CODE)
        command = subcommand
    show(command)


def _lines(command: Command) -> list[str]:
    name = f"etcdctl {command.name}".rstrip()
    usage = f"{name} [options] {command.arguments}".rstrip()
    if not command.handler:
        usage = (
            f"{name} {'[global options] ' if command is ROOT else ''}command [options] [args...]"
        )
    lines = ["NAME:", f"   {name} - {command.summary}", "", "USAGE:", f"   {usage}", ""]
    if command is ROOT:
        lines += ["VERSION:", f"   {VERSION}", ""]
    if not command.handler:
        inner = subcommands_of(command)
        lines += [
            "COMMANDS:",
            *_columns([(subcommand.last_word, subcommand.summary) for subcommand in inner]),
            "",
        ]
    if command is ROOT:
        lines += ["COMMANDS FOR THE CLUSTER, AS IN V3:", f"   {', '.join(CLUSTER_COMMANDS)}", ""]
    for title, texts in (("DESCRIPTION:", DESCRIPTIONS), ("EXAMPLES:", EXAMPLES)):
        if command.name in texts:
            lines += [title, *indent(texts[command.name], "   "), ""]
    if command.flags:
        title = "GLOBAL OPTIONS:" if command is ROOT else "OPTIONS:"
        lines += [title, *_flag_lines(command.flags)]
    return lines


def _flag_lines(flags: Iterable[Flag]) -> list[str]:
    rows = []
    for flag in flags:
        names = [f"--{flag.name}" if len(flag.name) > 1 else f"-{flag.name}"]
        if flag.shorthand:
            names.append(
                f"-{flag.shorthand}" if len(flag.shorthand) == 1 else f"--{flag.shorthand}"
            )
        value = "" if flag.is_boolean else " value"
        shown = "" if flag.default in (False, "", 0, ()) else f" (default: {_default(flag)})"
        rows.append((", ".join(name + value for name in names), flag.help + shown))
    return _columns(rows)


def _default(flag: Flag) -> str:
    return flag.show(flag.default)


def _columns(rows: Sequence[tuple[str, str]]) -> list[str]:
    width = max(len(first) for first, _ in rows)
    return [f"   {first:{width}}  {second}" for first, second in rows]
