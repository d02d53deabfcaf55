"""The command line of the offline commands: their arguments, their own flags and a member's flags.

Signals keep their default action. A command that is killed needs no clean-up, because the directory
that it creates is marked as incomplete until the last step. The exception is a temporary copy of a
backup, which is not encrypted: `interrupts` lets a command remove it.
"""

import sys
import textwrap
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, NamedTuple

from etcdpy.base.errors import ConfigError, FatalError
from etcdpy.base.go.flag_syntax import FlagError
from etcdpy.base.go.os_errors import describe_error
from etcdpy.base.progress import printable
from etcdpy.cli.common import member_flags
from etcdpy.cli.common.flags import Flag, Options, parser_of
from etcdpy.server.settings.config import Config
from etcdpy.server.settings.sources import CommandLine, HelpRequested, UsageError, read_command_line

_HELP_WORDS: Final = frozenset({"-h", "-help", "--help"})
_MEMBER_FLAGS_HELP: Final = (
    "It also accepts a member's flags, such as --name, --data-dir and --initial-cluster, their\n"
    "ETCD_* variables, and --config-file. See etcdpy --help."
)

LoadConfig = Callable[[CommandLine], Config]


class Invocation(NamedTuple):
    """A parsed command line. `values` has every flag of the command, by name."""

    argument: str
    values: Mapping[str, Any]
    #: Loads the new member's settings. Raises: ConfigError.
    load_config: Callable[[], Config]
    more_arguments: Sequence[str] = ()


class Command(NamedTuple):
    """A command. `run` returns the exit code, or raises ConfigError or FatalError."""

    name: str  # one or two words
    argument_name: str  # one word for each argument; a last "[NAME...]" stands for any number
    about: str
    example: str  # the words after the name
    flags: Sequence[Flag]  # shorthands are only for commands that do not take a member's flags
    run: Callable[[Invocation], int]
    takes_member_flags: bool = False
    failure_code: int = 1
    is_read_only: bool = False  # if not, none of `flags` may be empty or have two values


def run(command: Command, words: Sequence[str], load: LoadConfig) -> int:
    """Run a command and return its exit code. `words` begins with the command's name."""
    try:
        return command.run(_parse(command, list(words), load))
    except HelpRequested:
        print(render_help(command))
        return 0
    except UsageError as error:
        print(f"Error: {printable(str(error))}\nSee etcdpy {command.name} --help.", file=sys.stderr)
        return error.exit_code
    except (ConfigError, FatalError) as error:
        print(f"Error: {printable(str(error))}", file=sys.stderr)
        return command.failure_code
    except OSError as error:
        cause = printable(describe_error(error))
        print(f"Error: {cause}; correct that, and try again", file=sys.stderr)
        return command.failure_code


def render_help(command: Command) -> str:
    """Return the text for `--help`."""
    words = " ".join(filter(None, (command.name, command.argument_name)))
    lines = [f"Usage:\n  etcdpy {words} [flags]\n", command.about]
    lines.append("\nFlags:")
    for flag in command.flags:
        short = f"-{flag.shorthand}, " if flag.shorthand else ""
        lines.append(f"  {short}--{flag.name} {flag.value_name}".rstrip())
        lines += textwrap.wrap(flag.help, 100, initial_indent="    ", subsequent_indent="    ")
    if command.takes_member_flags:
        lines.append(f"\n{_MEMBER_FLAGS_HELP}")
    lines.append(f"\nExample:\n  etcdpy {command.name} {command.example}")
    return "\n".join(lines)


def _parse(command: Command, words: list[str], load: LoadConfig) -> Invocation:
    """Raises: UsageError, HelpRequested."""
    if not _HELP_WORDS.isdisjoint(words):
        raise HelpRequested
    name = command.name.split()
    if words[: len(name)] != name:
        raise UsageError(f"expected: etcdpy {command.name} {command.argument_name}")
    options = Options(command.flags)
    parser = parser_of(command.flags)
    rest = words[len(name) :]
    line = CommandLine()
    try:
        if command.takes_member_flags:
            arguments, line = _read_member_flags(list(parser.extract(rest, options.store)))
        else:
            arguments = parser.parse(rest, options.store)
    except FlagError as error:
        raise UsageError(str(error)) from None
    if not command.is_read_only and (mistake := options.find_mistake(command.flags)):
        raise UsageError(mistake)
    count = len(command.argument_name.split())
    if command.argument_name.endswith("...]"):
        count = max(count - 1, len(arguments))
    if not count and arguments:
        raise UsageError(f"{command.name} takes no argument, but got {' '.join(arguments)}")
    if len(arguments) != count or not all(arguments):
        needed = "one argument" if count == 1 else f"{count} arguments"
        if len(arguments) == count:
            detail = ", but an empty one was given"
        elif len(arguments) > 1:
            detail = f", but got {len(arguments)}: {' '.join(arguments)}"
        else:
            detail = ""
        raise UsageError(f"{command.name} needs {needed}, {command.argument_name}{detail}")
    values = {flag.name: options.value(flag.name) for flag in command.flags}
    first_argument = arguments[0] if arguments else ""
    return Invocation(first_argument, values, lambda: load(line), arguments[1:])


def _read_member_flags(words: list[str]) -> tuple[list[str], CommandLine]:
    """Return the arguments and a member's flags, which may come before and after them."""
    arguments = []
    while (line := read_command_line(words)).extra:
        # Parsing stops at the first argument, so `extra` begins with it. Take it out and retry.
        arguments.append(words.pop(-len(line.extra)))
    member_flags.check(line)
    return arguments, line
