"""`completion`: a script for each shell, made of a program's table of commands.

A script has all words in it, so that no program runs when somebody presses the tab key; only those
for etcdctl ask it for keys, where the shell can.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from importlib import import_module
from typing import Final, NamedTuple

from etcdpy.ctl.invocation import Invocation
from etcdpy.ctl.parsing import command_table as commands
from etcdpy.ctl.parsing.command import Command
from etcdpy.ctl.parsing.flags import Flag


class Program(NamedTuple):
    """A program whose words are to be completed."""

    name: str
    root: Command  # what is typed without a command
    commands: Sequence[Command]
    commands_in: Callable[[Command], Sequence[Command]]
    flags_of: Callable[[Command], Iterable[Flag]]

    def words(self) -> Iterator[tuple[str, list[str]]]:
        """Yield each command and what may follow it."""
        for command in (self.root, *self.commands):
            inner = [] if command.run else [one.last_word for one in self.commands_in(command)]
            yield command.name, [*inner, *sorted({f"--{f.name}" for f in self.flags_of(command)})]


_ETCDCTL: Final = Program(
    "etcdctl", commands.ROOT, commands.COMMANDS, commands.commands_in, commands.flags_of
)


def write(call: Invocation, program: Program = _ETCDCTL) -> None:
    """Write the script for the shell that the command names."""
    has_text, shell = not call.options.is_on("no-descriptions"), call.command.last_word
    if program is _ETCDCTL and shell != "powershell":
        print(
            import_module("etcdpy.ctl.commands.shell.dynamic_scripts").script_for(shell, has_text)
        )
    else:
        print("\n".join(_SCRIPTS[shell](program, has_text)))


def _bash(program: Program, has_text: bool) -> Iterator[str]:
    name = program.name
    yield f"# bash completion for {name}\n_{name}() {{\n    local words= group="
    yield '    for word in "${COMP_WORDS[@]:1:COMP_CWORD-1}"; do'
    yield '        case "$word" in -*) ;; *) group="${group:+$group }$word" ;; esac'
    yield '    done\n    case "$group" in'
    groups = ("", *(command.name for command in program.commands if not command.run))
    for command, words in program.words():
        pattern = f'"{command}"' if command in groups else f'"{command}"*'
        yield f'        {pattern}) words="{" ".join(words)}" ;;'
    yield "    esac"
    yield '    COMPREPLY=($(compgen -W "$words" -- "${COMP_WORDS[COMP_CWORD]}"))'
    yield f"}}\ncomplete -o default -F _{name} {name}"


def _zsh(program: Program, has_text: bool) -> Iterator[str]:
    """Zsh can use the script for bash."""
    yield f"#compdef {program.name}\nautoload -U +X bashcompinit && bashcompinit"
    yield from _bash(program, has_text)


def _fish(program: Program, has_text: bool) -> Iterator[str]:
    start = f"complete -c {program.name}"
    yield f"# fish completion for {program.name}\n{start} -f"
    for command in program.commands:
        group = command.name.rpartition(" ")[0]
        where = f"__fish_seen_subcommand_from {group}" if group else "__fish_use_subcommand"
        text = _text(command.summary, has_text)
        yield f"{start} -n '{where}' -a {command.last_word}{text}"
        for flag in command.flags:
            seen = f"__fish_seen_subcommand_from {command.last_word}"
            yield f"{start} -n '{seen}' -l {flag.name}{_text(flag.help, has_text)}"
    for flag in program.root.shared_flags:
        yield f"{start} -l {flag.name}{_text(flag.help, has_text)}"


def _text(text: str, is_wanted: bool) -> str:
    quoted = text.replace("'", "\\'")
    return f" -d '{quoted}'" if is_wanted else ""


def _powershell(program: Program, has_text: bool) -> Iterator[str]:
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
