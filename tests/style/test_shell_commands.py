"""The manual's `sh` blocks are valid, including those that no test runs or only a soak test runs.

Bash must accept their syntax, and the real parsers must accept every command line of our programs.
`test_shell_blocks.py` runs the `sh` blocks, and `test_examples.py` runs the `console` blocks.
"""

import re
import shlex
import subprocess
from collections.abc import Iterator
from importlib import import_module
from itertools import takewhile
from pathlib import Path
from types import ModuleType

import pytest

from etcdpy.cli.common import command as offline_command
from etcdpy.cli.etcdctl import etcdctl, etcdutl
from etcdpy.cli.etcdctl.errors import CtlError
from etcdpy.cli.etcdctl.v2 import etcdctl as v2_etcdctl
from etcdpy.cli.main import OFFLINE_COMMANDS
from etcdpy.cli.play import command as play_command
from etcdpy.cli.restore import snapshot_command
from etcdpy.cli.serve import grpc_proxy_command, tcp_gateway
from etcdpy.server.settings import sources
from etcdpy.server.settings.config import Config
from tests.style.files import make_targets, name_of, prose_files

_BLOCK = re.compile(r"^```sh\n(.*?)^```", re.MULTILINE | re.DOTALL)
#: An argument or a value in single quotes, which may span lines.
_QUOTED = re.compile(r"(?<=[ =])'[^']*'")
_SUBCOMMANDS = {"gateway": tcp_gateway.COMMAND, "grpc-proxy": grpc_proxy_command.COMMAND}


def commands(block: str) -> Iterator[tuple[list[str], bool]]:
    """Yield the words of each line, and whether `ETCDCTL_API=2` is in effect for it."""
    exported = ""
    joined = _QUOTED.sub(lambda found: found[0].replace("\n", " "), block)
    for line in joined.replace("\\\n", " ").splitlines():
        match shlex.split(line, comments=True):
            case ["export", setting] if setting.startswith("ETCDCTL_API="):
                exported = setting
            case ["ETCDCTL_API=2", *words]:
                yield words, True
            case [_, *_] as words:
                yield words, exported == "ETCDCTL_API=2"


def check_block(block: str) -> None:
    subprocess.run(["bash", "-n", "-c", block], check=True)
    targets = make_targets()
    for words, is_v2 in commands(block):
        program, *arguments = takewhile(lambda word: word not in ("|", "||", "&&"), words)
        if program in ("etcd", "etcdpy"):
            check_server(arguments)
        elif program == "etcdctl":
            check_client(v2_etcdctl if is_v2 else etcdctl, "load_handler", arguments)
        elif program == "etcdutl":
            check_client(etcdutl, "_load_handler", arguments)
        elif program == "make":
            assert {word for word in arguments if "=" not in word} <= set(targets)


def check_server(arguments: list[str]) -> None:
    if arguments and arguments[0] in _SUBCOMMANDS:
        assert _SUBCOMMANDS[arguments[0]].run(arguments[1:], lambda _: 0) == 0, arguments
        return
    if arguments[:1] == ["play"]:
        play_command.parse(arguments[1:])
        return
    if arguments and arguments[0] in OFFLINE_COMMANDS:
        place = OFFLINE_COMMANDS.get(" ".join(arguments[:2]), OFFLINE_COMMANDS[arguments[0]])
        module, _, name = place.partition(":")
        parsed = getattr(import_module(f"etcdpy.cli.{module}"), name)._replace(run=lambda _: 0)
        assert offline_command.run(parsed, arguments, lambda _: Config()) == 0, arguments
        return
    line = sources.read_command_line(snapshot_command.split(arguments)[1])
    assert not line.extra, arguments
    if not {sources.VERSION_FLAG, sources.CONFIG_FILE_FLAG} & set(line.values):
        Config(**sources.values_of_command_line(line))


def check_client(program: ModuleType, loader: str, arguments: list[str]) -> None:
    """Parse a command line, with a stub in place of the handler that would execute it."""
    invocations = []
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(program, loader, lambda _: invocations.append)
        program.run(arguments)
    assert invocations, arguments


@pytest.mark.parametrize(
    "path", [path for path in prose_files() if _BLOCK.search(path.read_text())], ids=name_of
)
def test_the_commands_of_a_page_are_valid(path: Path) -> None:
    for block in _BLOCK.findall(path.read_text()):
        check_block(block)


@pytest.mark.parametrize(
    "command",
    [
        "etcdctl cluster-health",
        "ETCDCTL_API=2 etcdctl put a b",
        "etcdpy gateway start --name a",
        "etcdpy stray",
        "make nothing",
    ],
)
def test_an_invalid_command_is_detected(command: str) -> None:
    with pytest.raises((AssertionError, CtlError)):
        check_block(command)
