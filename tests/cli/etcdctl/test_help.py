"""Every command of the three programs has a handler, and help with examples that parse."""

import gc
import re
import shlex
import subprocess
from collections.abc import Iterator
from itertools import takewhile
from pathlib import Path

import pytest

from etcdpy import __version__
from etcdpy.cli.etcdctl import etcdctl, etcdutl
from etcdpy.cli.etcdctl.commands import dispatch
from etcdpy.cli.etcdctl.commands.shell.examples import DESCRIPTIONS, ETCDUTL_EXAMPLES, EXAMPLES
from etcdpy.cli.etcdctl.parsing import command_table
from etcdpy.cli.etcdctl.v2 import command_table as v2_table
from etcdpy.cli.etcdctl.v2 import etcdctl as v2
from etcdpy.cli.etcdctl.v2 import examples as v2_examples
from tests.cli.etcdctl.cluster import LEAVES_SOCKETS
from tests.cli.etcdctl.in_process import run
from tests.harness.process import Kind, Member

pytestmark = LEAVES_SOCKETS

#: By the start of a command line: the program's module, its commands and its examples.
PROGRAMS = {
    "etcdctl": (etcdctl, command_table.COMMANDS, EXAMPLES),
    "etcdutl": (etcdutl, etcdutl.COMMANDS, ETCDUTL_EXAMPLES),
    "ETCDCTL_API=2 etcdctl": (v2, v2_table.COMMANDS, v2_examples.EXAMPLES),
}
each_program = pytest.mark.parametrize("program", PROGRAMS)


def command_lines(example: str) -> Iterator[tuple[str, list[str]]]:
    """Yield the program and the arguments of each line, without pipes and redirections."""
    for line in re.sub(r"echo '[^']*' \| ", "", example).splitlines():
        if not line.startswith("#"):
            (program,) = (name for name in PROGRAMS if line.startswith(f"{name} "))
            args = shlex.split(line.removeprefix(program))
            yield program, list(takewhile(lambda word: word not in ("<", ">", ">>", "|"), args))


@each_program
def test_the_help_of_each_command_shows_an_example(program: str) -> None:
    module, commands, examples = PROGRAMS[program]
    assert examples.keys() - {""} == {command.name for command in commands if command.handler}
    for name, example in examples.items():
        code, out, _ = run([*name.split(), "--help"], {}, b"", "/", module.main)
        assert code == 0
        assert all(line in out.decode() for line in example.splitlines()), name


def test_each_description_belongs_to_a_command() -> None:
    assert DESCRIPTIONS.keys() <= EXAMPLES.keys()
    assert v2_examples.DESCRIPTIONS.keys() <= v2_examples.EXAMPLES.keys()


@each_program
def test_each_example_parses_and_reaches_its_command(
    program: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    reached: list[str] = []

    def record(handler: str) -> object:
        return lambda _: reached.append(handler)

    monkeypatch.setattr(etcdctl, "load_handler", record)
    monkeypatch.setattr(etcdutl, "_load_handler", record)
    monkeypatch.setattr(v2, "load_handler", record)
    for name, example in PROGRAMS[program][2].items():
        for used, args in command_lines(example):
            module, commands, _ = PROGRAMS[used]
            assert run(args, {}, b"", "/", module.main) == (0, b"", b""), args
        # Earlier lines may prepare for the command; the last one runs it.
        handlers = {command.name: command.handler for command in commands}
        assert not name or reached[-1] == handlers[name]


@pytest.mark.parametrize(
    ("load", "commands"),
    [
        (dispatch.load_handler, command_table.COMMANDS),
        (etcdutl._load_handler, etcdutl.COMMANDS),
        (v2.load_handler, v2_table.COMMANDS),
    ],
)
def test_each_handler_exists(load, commands) -> None:
    assert all(callable(load(command.handler)) for command in commands if command.handler)


def test_the_txn_example_works_as_it_is_printed(tmp_path: Path) -> None:
    text = run(["txn", "--help"], {}, b"", "/")[1].decode().expandtabs()
    source = text.partition("EXAMPLES:")[2].partition("| etcdctl txn")[0]
    stdin = subprocess.check_output(["sh", "-c", source])
    with Member(Kind.ETCDPY, tmp_path) as member:
        variables = {"ETCDCTL_ENDPOINTS": member.start().client_url}
        run(["put", "/app/state", "ready"], variables, b"", "/")
        assert run(["txn"], variables, stdin, "/")[1] == b"SUCCESS\n\nOK\n"
        assert run(["txn"], variables, stdin, "/")[1] == b"FAILURE\n\n/app/state\nrunning\n"
    gc.collect()  # otherwise a later test is blamed for the sockets left open


def test_version_names_etcdpy_on_stderr_only() -> None:
    code, out, err = run(["version"], {}, b"", "/")
    assert (code, out) == (0, b"etcdctl version: 3.5.16\nAPI version: 3.5\n")
    assert f"etcdpy {__version__}".encode() in err
