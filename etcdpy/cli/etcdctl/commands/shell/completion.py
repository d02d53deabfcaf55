"""`completion`: generates shell completion scripts from a program's command table.

These static scripts list every command and flag, so no program runs when the user presses Tab. For
etcdctl in bash, fish and zsh, the scripts in `dynamic_scripts` are used instead.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from etcdpy.cli.common.flags import Flag
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.cli.etcdctl.parsing import command_table
from etcdpy.cli.etcdctl.parsing.command import Command


class Program(NamedTuple):
    """The command table of a program to complete."""

    name: str
    root: Command  # the program without a subcommand
    commands: Sequence[Command]
    subcommands_of: Callable[[Command], Sequence[Command]]
    flags_of: Callable[[Command], Iterable[Flag]]

    def words(self) -> Iterator[tuple[str, list[str]]]:
        """Yield each command's name with the subcommands and flags that can follow it."""
        for command in (self.root, *self.commands):
            inner = (
                []
                if command.handler
                else [subcommand.last_word for subcommand in self.subcommands_of(command)]
            )
            flags = sorted({f"--{flag.name}" for flag in self.flags_of(command)})
            yield command.name, inner + flags


_ETCDCTL: Final = Program(
    "etcdctl",
    command_table.ROOT,
    command_table.COMMANDS,
    command_table.subcommands_of,
    command_table.flags_of,
)


def write(invocation: Invocation, program: Program = _ETCDCTL) -> None:
    """Print the completion script for the shell that the subcommand names."""
    has_descriptions = not invocation.options.is_on("no-descriptions")
    shell = invocation.command.last_word
    if program is _ETCDCTL and shell != "powershell":
        from etcdpy.cli.etcdctl.commands.shell import dynamic_scripts

        print(dynamic_scripts.script_for(shell, has_descriptions))
    else:
        print("\n".join(_SCRIPTS[shell](program, has_descriptions)))


def _bash(program: Program, has_descriptions: bool) -> Iterator[str]:
    name = program.name
    yield f"# bash completion for {name}\n_{name}() {{\n    local words= group="
    yield '    for word in "${COMP_WORDS[@]:1:COMP_CWORD-1}"; do'
    yield '        case "$word" in -*) ;; *) group="${group:+$group }$word" ;; esac'
    yield '    done\n    case "$group" in'
    groups = ("", *(command.name for command in program.commands if not command.handler))
    for command, words in program.words():
        pattern = f'"{command}"' if command in groups else f'"{command}"*'
        yield f'        {pattern}) words="{" ".join(words)}" ;;'
    yield "    esac"
    yield '    COMPREPLY=($(compgen -W "$words" -- "${COMP_WORDS[COMP_CWORD]}"))'
    yield f"}}\ncomplete -o default -F _{name} {name}"


def _zsh(program: Program, has_descriptions: bool) -> Iterator[str]:
    """Wrap the bash script, which zsh can run through bashcompinit."""
    yield f"#compdef {program.name}\nautoload -U +X bashcompinit && bashcompinit"
    yield from _bash(program, has_descriptions)


def _fish(program: Program, has_descriptions: bool) -> Iterator[str]:
    start = f"complete -c {program.name}"
    yield f"# fish completion for {program.name}\n{start} -f"
    for command in program.commands:
        group = command.name.rpartition(" ")[0]
        where = f"__fish_seen_subcommand_from {group}" if group else "__fish_use_subcommand"
        text = _text(command.summary, has_descriptions)
        yield f"{start} -n '{where}' -a {command.last_word}{text}"
        for flag in command.flags:
            seen = f"__fish_seen_subcommand_from {command.last_word}"
            yield f"{start} -n '{seen}' -l {flag.name}{_text(flag.help, has_descriptions)}"
    for flag in program.root.shared_flags:
        yield f"{start} -l {flag.name}{_text(flag.help, has_descriptions)}"


def _text(text: str, is_wanted: bool) -> str:
    quoted = text.replace("'", "\\'")
    return f" -d '{quoted}'" if is_wanted else ""


def _powershell(program: Program, has_descriptions: bool) -> Iterator[str]:
    yield f"# powershell completion for {program.name}\n$EtcdWords = @{{"
    for command, words in program.words():
        shown = ", ".join(f"'{word}'" for word in words)
        yield f"    '{command}' = @({shown})"
    yield f"""}}
Register-ArgumentCompleter -Native -CommandName '{program.name}' -ScriptBlock {{
    param($word, $line, $position)
    $typed = $line.CommandElements | Select-Object -Skip 1 | ForEach-Object {{ "$_" }}
    $names = @($typed | Where-Object {{ $_ -notlike '-*' -and $_ -ne $word }})
    while ($names.Count -gt 0 -and -not $EtcdWords.ContainsKey($names -join ' ')) {{
        $names = @($names | Select-Object -SkipLast 1)
    }}
    $EtcdWords[$names -join ' '] | Where-Object {{ $_ -like "$word*" }}
}}"""


_SCRIPTS: Final = {"bash": _bash, "fish": _fish, "powershell": _powershell, "zsh": _zsh}
