"""`etcdutl`: offline tools for snapshot files and data directories.

Most handlers are in `commands/storage/` and are shared with etcdctl. Flags and help follow cobra.
Unlike etcdctl, etcdutl reads no environment variables.
Source: spec/v3/etcdctl3.md section 12.
"""

import sys
from collections.abc import Callable, Sequence
from functools import cached_property
from typing import Final

from etcdpy.base.go.durations import NS_PER_S
from etcdpy.base.go.flag_syntax import FlagError
from etcdpy.base.go.gotext import go_quote
from etcdpy.cli.common.flags import Flag, parse_flags, strip_flags
from etcdpy.cli.common.unknown_commands import describe_unknown, find_similar, format_suggestions
from etcdpy.cli.etcdctl.commands.dispatch import load_handler
from etcdpy.cli.etcdctl.commands.shell.examples import ETCDUTL_EXAMPLES, indent
from etcdpy.cli.etcdctl.commands.shell.version import API_VERSION, VERSION
from etcdpy.cli.etcdctl.commands.storage.file_lock import lock_timeout_s
from etcdpy.cli.etcdctl.errors import ArgumentsError, CtlError
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.cli.etcdctl.output.formats import Output
from etcdpy.cli.etcdctl.parsing import mistakes
from etcdpy.cli.etcdctl.parsing.command import Command
from etcdpy.cli.etcdctl.parsing.command_table import COMMANDS as CTL_COMMANDS
from etcdpy.cli.etcdctl.parsing.command_table import HELP
from etcdpy.cli.etcdctl.runner import run_main

_CTL_COMMANDS_BY_NAME: Final = {command.name: command for command in CTL_COMMANDS}
_FORMAT: Final = Flag("write-out", "simple", "output format: fields, json, simple or table", "w")
_DATA_DIR: Final = Flag("data-dir", "", "data directory of a stopped member")
_WAL_DIR: Final = Flag(
    "wal-dir", "", "WAL directory, if outside the data directory", may_be_empty=True
)
_TIMEOUT: Final = Flag(
    "timeout", 10 * NS_PER_S, "time to wait for a file lock; 0 means no limit", is_duration=True
)

COMMANDS: Final = (
    Command("backup", "", "Copy the data directory of a stopped member", "etcdutl.backup", (
        Flag("backup-dir", "", "destination directory of the backup"),
        Flag("backup-wal-dir", "", "destination of the WAL, if outside the backup directory",
             may_be_empty=True),
        _DATA_DIR,
        _WAL_DIR,
        Flag("with-v3", True, "has no effect: the backup always includes the v3 data"),
    )),
    Command("check", "", "Check properties of a data directory"),
    Command("check v2store", "", "Fail if the v2 store holds keys, users or roles",
            "storage.v2_store_check.check", (_DATA_DIR, _WAL_DIR), is_read_only=True),
    *(
        command._replace(handler="etcdutl.complete" if command.handler else "")
        for command in CTL_COMMANDS
        if command.name == "completion" or command.handler == "shell.completion.write"
    ),
    Command("defrag", "", "Do nothing: an etcdpy data directory needs no defragmentation",
            "etcdutl.defragment", (_DATA_DIR,)),
    Command("hashkv", "<filename>", "Print the hash of the key-value history in a snapshot",
            "storage.snapshot_hash.hashkv", (
        Flag("rev", 0, "last revision to hash; 0 means the latest"),
    ), is_read_only=True),
    Command("migrate", "", "Explain why etcdpy data needs no migration", "etcdutl.migrate", (
        _DATA_DIR,
        Flag("force", False, "has no effect: there is no storage version to override"),
        Flag("target-version", "", "the etcd version to migrate to, as X.Y"),
    )),
    Command("snapshot", "", "Inspect and restore snapshot files"),
    _CTL_COMMANDS_BY_NAME["snapshot restore"]._replace(handler="etcdutl.restore"),
    Command("snapshot save", "<filename>", "Not available here: use `etcdctl snapshot save`",
            "etcdutl.reject_save", is_read_only=True),
    _CTL_COMMANDS_BY_NAME["snapshot status"]._replace(handler="storage.snapshot.show_status"),
    Command("version", "", "Print the version of etcdutl", "etcdutl.show_version",
            is_read_only=True),
)  # fmt: skip
ROOT: Final = Command(
    "",
    "",
    "Offline tools for snapshot files and data directories",
    shared_flags=(HELP, _FORMAT, _TIMEOUT),
)
_NAME: Final = "etcdutl"
_SAVE_HINT: Final = "Use `etcdctl snapshot save` to download snapshot"
#: The required flags, by command.
_REQUIRED: Final = {
    "check v2store": ("data-dir",),
    "defrag": ("data-dir",),
    "migrate": ("data-dir", "target-version"),
}


class OfflineInvocation(Invocation):
    """One run of an etcdutl command."""

    @cached_property
    def output(self) -> Output:
        """The writer for results. Raises: CtlError."""
        return Output(self.options.text("write-out"), is_hex=False)


def main() -> int:
    """Run the command in `sys.argv` and return its exit code."""
    return run_main(run)


def run(words: Sequence[str]) -> int:
    """Run a command line. Raises: CtlError."""
    command = ROOT
    left = list(words)
    if left[:1] == ["help"]:
        left = [*left[1:], "--help"]
    while not command.handler and (typed := strip_flags(left, _flags_of(command))):
        subcommand = _find_subcommand(command, typed[0])
        if subcommand is None and command is ROOT:
            text = f"unknown command {go_quote(typed[0])} for {go_quote(_NAME)}"
            names = [subcommand.name for subcommand in _subcommands_of(ROOT)]
            if similar := find_similar(typed[0], names):
                text += format_suggestions(similar)
            print(f"Error: {text}\nRun '{_NAME} --help' for usage.", file=sys.stderr)
            raise CtlError(text)
        if subcommand is None:
            break
        left.remove(typed[0])
        command = subcommand
    try:
        options, arguments = parse_flags(left, _flags_of(command))
    except FlagError as error:
        raise _usage_error(command, str(error)) from None
    if not command.handler and arguments and arguments[0] != "help":
        names = [subcommand.last_word for subcommand in _subcommands_of(command)]
        raise CtlError(describe_unknown(f"{_NAME} {command.name}".rstrip(), arguments[0], names))
    if options.is_on("help") or not command.handler:
        print(f"{command.summary}\n\n{_usage(command)}")
        return 0
    if missing := [name for name in _REQUIRED.get(command.name, ()) if name not in options.given]:
        raise _usage_error(command, f"required flag(s) {', '.join(map(go_quote, missing))} not set")
    mistakes.check(command, options, arguments)
    _load_handler(command.handler)(OfflineInvocation(command, options, arguments, left))
    return 0


def _load_handler(name: str) -> Callable[[Invocation], object]:
    """Return the function that a row of the command table names."""
    module, _, function = name.rpartition(".")
    if module == "etcdutl":
        handler: Callable[[Invocation], object] = globals()[function]
        return handler
    return load_handler(name)


def _subcommands_of(group: Command) -> list[Command]:
    return [candidate for candidate in COMMANDS if candidate.name.rpartition(" ")[0] == group.name]


def _find_subcommand(group: Command, word: str) -> Command | None:
    """Return the subcommand that `word` names or uniquely abbreviates; no name begins another."""
    matches = [command for command in _subcommands_of(group) if command.last_word.startswith(word)]
    return matches[0] if len(matches) == 1 else None


def _flags_of(command: Command) -> tuple[Flag, ...]:
    return (*command.flags, *ROOT.shared_flags)


def _usage_error(command: Command, text: str) -> CtlError:
    """Print the error with the usage, and return it. As in etcd, the text is printed twice."""
    print(f"Error: {text}\n{_usage(command)}\n", file=sys.stderr)
    return CtlError(text)


def _usage(command: Command) -> str:
    name = f"{_NAME} {command.name}".rstrip()
    inner = _subcommands_of(command) if not command.handler else []
    words = [command.arguments, "[flags]"] if command.handler else ["[command]"]
    lines = ["Usage:", " ".join(["  " + name, *filter(None, words)]), ""]
    if command.name in ETCDUTL_EXAMPLES:
        lines += ["Examples:", *indent(ETCDUTL_EXAMPLES[command.name], "  "), ""]
    if inner:
        width = max(len(subcommand.last_word) for subcommand in inner)
        lines.append("Available Commands:")
        lines += [f"  {subcommand.last_word:{width}}  {subcommand.summary}" for subcommand in inner]
        lines.append("")
    flags = sorted(_flags_of(command))
    names: list[str] = []
    for flag in flags:
        shorthand = f"-{flag.shorthand}, " if flag.shorthand else "    "
        names.append(f"{shorthand}--{flag.name}{_kind(flag)}")
    width = max(map(len, names))
    lines.append("Flags:")
    lines += [f"  {text:{width}}  {flag.help}" for text, flag in zip(names, flags, strict=True)]
    return "\n".join(lines)


def _kind(flag: Flag) -> str:
    if flag.is_duration:
        return " duration"
    if flag.is_boolean:
        return ""
    return " uint" if isinstance(flag.default, int) else " string"


def backup(invocation: Invocation) -> None:
    """Copy a data directory."""
    from etcdpy.cli.etcdctl.commands.storage import data_dir

    data_dir.backup(invocation.options, lock_timeout_s(invocation.options))


def defragment(invocation: Invocation) -> None:
    """Report that a data directory needs no defragmentation."""
    from etcdpy.cli.etcdctl.commands.storage import data_dir

    data_dir.defragment(invocation.options.text("data-dir"), lock_timeout_s(invocation.options))


def migrate(invocation: Invocation) -> None:
    """Explain why a data directory cannot be migrated. Raises: CtlError, always."""
    options = invocation.options
    from etcdpy.cli.etcdctl.commands.storage import data_dir

    data_dir.migrate(
        options.text("data-dir"), options.text("target-version"), is_forced=options.is_on("force")
    )


def restore(invocation: Invocation) -> None:
    """Restore a snapshot. As for a server, the default initial cluster follows `--name`."""
    from etcdpy.cli.etcdctl.commands.storage import snapshot

    options = invocation.options
    # A member with its own peer URL may be one of several, which must not each found a cluster.
    if not options.given.keys() & {"initial-cluster", "initial-advertise-peer-urls"}:
        url = options.text("initial-advertise-peer-urls")
        options.store("initial-cluster", f"{options.text('name')}={url}")
    snapshot.restore_data_dir(invocation)


def complete(invocation: Invocation) -> None:
    """Print a shell completion script."""
    from etcdpy.cli.etcdctl.commands.shell import completion

    program = completion.Program(_NAME, ROOT, COMMANDS, _subcommands_of, _flags_of)
    completion.write(invocation, program)


def reject_save(invocation: Invocation) -> None:
    """Point to `etcdctl snapshot save`. Raises: ArgumentsError, always."""
    print(f'Command "save" is deprecated, {_SAVE_HINT}', file=sys.stderr)
    raise ArgumentsError("In order to download snapshot use: `etcdctl snapshot save ...`")


def show_version(invocation: Invocation) -> None:
    """Print the version of etcdutl."""
    print(f"{_NAME} version: {VERSION}\nAPI version: {API_VERSION}")
