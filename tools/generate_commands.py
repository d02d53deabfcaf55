"""Writes docs/reference/commands.md from the tables that `--help` uses.

Run `make schema` after changing a command or a flag. The page leaves out the examples, and shows a
program's global flags only once.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from importlib import import_module
from pathlib import Path

from etcdpy.cli.common import command as offline
from etcdpy.cli.common.flags import Flag
from etcdpy.cli.common.subcommands import Subcommand
from etcdpy.cli.etcdctl import etcdutl
from etcdpy.cli.etcdctl.commands.shell import examples as v3_examples
from etcdpy.cli.etcdctl.parsing import command_table as v3
from etcdpy.cli.etcdctl.parsing.command import Command
from etcdpy.cli.etcdctl.v2 import command_table as v2
from etcdpy.cli.etcdctl.v2 import examples as v2_examples
from etcdpy.cli.main import OFFLINE_COMMANDS, SNAPSHOT_USAGE
from etcdpy.cli.play import command as play
from etcdpy.cli.serve import grpc_proxy_command, tcp_gateway

PAGE = Path(__file__).resolve().parents[1] / "docs/reference/commands.md"
_INTRODUCTION = """\
<!-- Generated from the command tables by `make schema`. -->
# Commands

This page lists the commands and flags of [etcdctl for v2](#etcdctl-for-v2) and
[for v3](#etcdctl-for-v3), [etcdutl](#etcdutl) and [etcdpy](#etcdpy). `COMMAND --help` also prints
an example, and [Use etcdctl](../guides/etcdctl.md) shows the everyday jobs. To turn off a flag that
is true by default, write `=false` after it."""
_V2_INTRODUCTION = (
    "These commands need `ETCDCTL_API=2`. The [v3 commands](#etcdctl-for-v3) for the cluster also"
    f" work with it: {', '.join(f'`{name}`' for name in v2.CLUSTER_COMMANDS)}."
    " The global flags go before the command:"
)
_V3_INTRODUCTION = (
    "Each global flag can also be set in the environment, such as `ETCDCTL_ENDPOINTS` for"
    " `--endpoints`:"
)
_ETCDUTL_INTRODUCTION = "etcdutl works offline, on files. Every command accepts these flags:"
_ETCDPY_INTRODUCTION = "Without a command, `etcdpy` starts a [member](configuration.md)."
_MEMBER_FLAGS = "It also accepts [a member's flags](configuration.md)."

#: A command that shares more flags than this with an earlier one refers to that command.
_REPEATED_FLAGS_MAX = 2
#: A line in the help of a proxy: the flag and its description, with the type between them.
_PROXY_FLAG = re.compile(r"^ +(--\S+) \w* +(.+)$", re.MULTILINE)
_CODE = re.compile(r"(`[^`]*`)")


def _prose(text: str) -> str:
    """Return a help text as one paragraph, in which Markdown finds no tags and no emphasis."""
    parts = _CODE.split(" ".join(text.split()))
    return "".join(
        part if _CODE.fullmatch(part) else part.replace("<", "&lt;").replace("*", r"\*")
        for part in parts
    )


def _text_block(text: str) -> str:
    return f"```text\n{text}\n```"


def _title(*words: str) -> str:
    usage = " ".join(words).replace("[options]", "")
    return f"**`{' '.join(usage.split())}`**"


def _typed(flag_name: str) -> str:
    return f"-{flag_name}" if len(flag_name) == 1 else f"--{flag_name}"


def _flag_item(flag: Flag) -> str:
    names = [_typed(name) for name in (flag.name, flag.shorthand) if name]
    names[0] = f"{names[0]} {flag.value_name}".rstrip()
    item = f"- {', '.join(f'`{name}`' for name in names)}: {_prose(flag.help)}"
    # The help of a flag with its own parser gives the default in the form that a user types.
    if not flag.default or flag.parser:
        return item
    default = ",".join(flag.default) if isinstance(flag.default, tuple) else flag.show(flag.default)
    return f"{item} (default `{default}`)"


def _flag_list(flags: Iterable[Flag]) -> str:
    return "\n".join(_flag_item(flag) for flag in flags if flag.name != "help")


def _describe_flags(command: Command, first_users: dict[Flag, str]) -> Iterator[str]:
    """Yield the items of a command's flags, and record in `first_users` which ones are new."""
    repeated: dict[str, list[Flag]] = {}
    for flag in command.flags:
        if flag in first_users:
            repeated.setdefault(first_users[flag], []).append(flag)
        else:
            first_users[flag] = command.name
            yield _flag_item(flag)
    for first_user, flags in repeated.items():
        if len(flags) <= _REPEATED_FLAGS_MAX:
            yield from map(_flag_item, flags)
        else:
            names = ", ".join(f"`{_typed(flag.name)}`" for flag in flags)
            yield f"- {names}: as for `{first_user}`"


def _describe_table(
    commands: Sequence[Command], descriptions: Mapping[str, str], first_users: dict[Flag, str]
) -> Iterator[str]:
    for command in sorted(commands, key=lambda command: command.name.split()):
        title = f"{_title(command.name, command.arguments)}: {_prose(command.summary)}."
        if command.handler:
            yield title
            if command.name in descriptions:
                yield _text_block(descriptions[command.name])
            yield "\n".join(_describe_flags(command, first_users))
        elif command.shared_flags:
            yield f"{title} Every subcommand accepts these flags:"
            yield _flag_list(command.shared_flags)


def _describe_offline(command: offline.Command) -> Iterator[str]:
    yield f"### etcdpy {command.name}"
    yield f"{_title(command.name, command.argument_name)}: {_prose(command.about)}"
    yield _flag_list(command.flags)
    if command.takes_member_flags:
        yield _MEMBER_FLAGS


def _describe_proxy(command: Subcommand) -> Iterator[str]:
    yield f"### etcdpy {command.name} start"
    yield "The [page on proxies](proxies.md) explains this command."
    flags = _PROXY_FLAG.findall(command.start_flags)
    yield "\n".join(f"- `{name}`: {_prose(text)}" for name, text in flags)


def _offline_commands() -> list[offline.Command]:
    """Return those of etcdpy's commands that have a table of flags."""
    places = (place.split(":") for place in OFFLINE_COMMANDS.values())
    return [getattr(import_module(f"etcdpy.cli.{module}"), name) for module, name in places]


def _describe_all() -> Iterator[str]:
    yield from (_INTRODUCTION, "## etcdctl for v2", _V2_INTRODUCTION, _flag_list(v2.GLOBAL_FLAGS))
    yield from _describe_table(v2.COMMANDS, v2_examples.DESCRIPTIONS, first_users={})
    yield from ("## etcdctl for v3", _V3_INTRODUCTION, _flag_list(v3.GLOBAL_FLAGS))
    first_users: dict[Flag, str] = {}
    yield from _describe_table(v3.COMMANDS, v3_examples.DESCRIPTIONS, first_users)
    yield from ("## etcdutl", _ETCDUTL_INTRODUCTION, _flag_list(etcdutl.ROOT.shared_flags))
    in_etcdctl = {flag: f"etcdctl {name}" for flag, name in first_users.items()}
    yield from _describe_table(etcdutl.COMMANDS, {}, first_users=in_etcdctl)
    yield from ("## etcdpy", _ETCDPY_INTRODUCTION)
    for command in _offline_commands():
        yield from _describe_offline(command)
    yield from ("### etcdpy snapshot restore", _text_block(SNAPSHOT_USAGE))
    yield from ("### etcdpy play", _text_block(play.HELP))
    for proxy in (tcp_gateway.COMMAND, grpc_proxy_command.COMMAND):
        yield from _describe_proxy(proxy)


def generate() -> str:
    """Return the text of the page."""
    return "\n\n".join(filter(None, _describe_all())) + "\n"


if __name__ == "__main__":
    PAGE.write_text(generate())
