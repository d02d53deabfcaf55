"""Generates the help output from the command table."""

import sys
from collections.abc import Iterable, Sequence

from etcdpy.base.go.gotext import go_quote
from etcdpy.cli.common.flags import Flag
from etcdpy.cli.etcdctl.commands.shell.examples import DESCRIPTIONS, EXAMPLES, indent
from etcdpy.cli.etcdctl.commands.shell.version import API_VERSION, VERSION
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.cli.etcdctl.parsing.command import Command
from etcdpy.cli.etcdctl.parsing.command_table import (
    COMMANDS,
    CONTEXT,
    EXTENSION_FLAGS,
    GLOBAL_FLAGS,
    HELP,
    ROOT,
    find_subcommand,
    group_of,
    subcommands_of,
)


def show(command: Command) -> None:
    """Print the help of a command."""
    print("\n".join(_lines(command)))


def help_on(invocation: Invocation) -> None:
    """Print the help of the command that the arguments name."""
    command = ROOT
    for word in invocation.arguments:
        subcommand = find_subcommand(command, word)
        if subcommand is None:
            topics = " ".join(f"`{word}`" for word in invocation.arguments)
            print(f"Unknown help topic [{topics}]", file=sys.stderr)
            command = ROOT
            break
        command = subcommand
    show(command)


def show_options(invocation: Invocation) -> None:
    """Print the flags that every command accepts."""
    invocation.require_arguments(0, 0, "options command does not accept any arguments")
    flags = [flag for flag in GLOBAL_FLAGS if flag is not HELP]
    print("The following options can be passed to any command:\n", *_flag_lines(flags), sep="\n")


def usage(command: Command) -> str:
    """Return the short usage text that accompanies an error."""
    own = "\n".join(_flag_lines(_own_flags(command)))
    return f"Usage:\n  {command.name} {command.arguments}\n\nFlags:\n{own}\n"


def _lines(command: Command) -> list[str]:
    name = command.name or "etcdctl"
    words = " ".join(part for part in ("etcdctl", command.name, command.arguments) if part)
    lines = ["NAME:", f"\t{name} - {command.summary}", "", "USAGE:", f"\t{words} [flags]", ""]
    if command is ROOT:
        lines += ["VERSION:", f"\t{VERSION}", "", "API VERSION:", f"\t{API_VERSION}", ""]
    if not command.handler:
        shown = COMMANDS if command is ROOT else subcommands_of(command)
        rows = [
            (subcommand.name if command is ROOT else subcommand.last_word, subcommand.summary)
            for subcommand in sorted(shown, key=lambda subcommand: subcommand.name)
            if subcommand.handler
        ]
        lines += ["COMMANDS:", *_columns(rows), ""]
    for title, texts in (("DESCRIPTION:", DESCRIPTIONS), ("EXAMPLES:", EXAMPLES)):
        if command.name in texts:
            lines += [title, *indent(texts[command.name], "\t"), ""]
    lines += ["OPTIONS:", *_flag_lines(_own_flags(command))]
    if command is not ROOT:
        shared = (*group_of(command).shared_flags, *GLOBAL_FLAGS)
        distinct = {flag.name: flag for flag in shared if flag is not HELP}
        lines += ["", "GLOBAL OPTIONS:", *_flag_lines(distinct.values())]
    if command is ROOT:
        lines += ["", "CONTEXTS:", f"\tetcdctl --{CONTEXT.name} NAME …: {CONTEXT.help}"]
    elif more := EXTENSION_FLAGS.get(command.name):
        lines += ["", "ETCDPY EXTENSIONS (not in etcd's etcdctl):", *_flag_lines(more)]
    return lines


def _own_flags(command: Command) -> Iterable[Flag]:
    own = {flag.name: flag for flag in (*command.flags, *command.shared_flags, HELP)}
    more = EXTENSION_FLAGS.get(command.name, ())
    return [flag for flag in own.values() if flag not in more]


def _flag_lines(flags: Iterable[Flag]) -> list[str]:
    rows = []
    for flag in sorted(flags):
        letter = f"-{flag.shorthand}, " if flag.shorthand else "    "
        value = flag.show(flag.default)
        if isinstance(flag.default, str):
            value = go_quote(value)
        value = f"[={value}]" if flag.is_boolean else f"={value}"
        rows.append((f"{letter}--{flag.name}{value}", flag.help))
    return _columns(rows)


def _columns(rows: Sequence[tuple[str, str]]) -> list[str]:
    width = max(len(first) for first, _ in rows)
    return [f"  {first:{width}}  {second}" for first, second in rows]
