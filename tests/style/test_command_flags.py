"""No flag of etcdctl, etcdutl, `grpc-proxy start` or `gateway start` is accepted and then ignored.

A flag must be read by the code that its command reaches, and a test of that command must name it.
A flag that has no meaning here is read too, in order to print a warning. Both checks look at the
source: they find a flag that was forgotten, and the tests that they demand show its effect.
"""

import ast
import os
import re
import subprocess
from collections.abc import Iterable, Iterator
from functools import cache
from pathlib import Path
from typing import NamedTuple

import pytest

from etcdpy.cli.common.flags import Flag
from etcdpy.cli.etcdctl import etcdutl
from etcdpy.cli.etcdctl.parsing import command_table as commands
from etcdpy.cli.etcdctl.parsing.command import Command
from etcdpy.cli.etcdctl.v2 import command_table as v2
from etcdpy.cli.serve import grpc_proxy_command, tcp_gateway
from tests.conformance.v3.etcdctl import read_steps
from tests.harness.originals import find_original
from tests.style.files import ROOT


class Program(NamedTuple):
    """A table of commands; `entries` read the global flags, and `tests` are glob patterns."""

    name: str
    package: str
    root: Command
    commands: Iterable[Command]
    entries: tuple[str, ...]
    tests: tuple[str, ...]


PROGRAMS = (
    Program(
        "etcdctl", "etcdpy.cli.etcdctl", commands.ROOT, commands.COMMANDS, ("etcdctl.run",),
        ("cli/etcdctl/test_*.py", "cli/etcdctl/[!v]*/test_*.py", "client/core/test_*.py",
         "server/monitoring/report/test_*.py"),
    ),
    Program(
        "etcdutl", "etcdpy.cli.etcdctl", etcdutl.ROOT, etcdutl.COMMANDS,
        ("etcdutl.run", "etcdutl.backup"),
        ("cli/etcdctl/test_etcdutl.py",),
    ),
    Program(
        "v2", "etcdpy.cli.etcdctl.v2", v2.ROOT, v2.COMMANDS, ("etcdctl.run",),
        ("cli/etcdctl/v2/test_*.py", "cli/etcdctl/test_etcdutl.py", "conformance/etcdctl_suite.py",
         "conformance/auth_session.py"),
    ),
)  # fmt: skip
#: By subcommand of `etcd`: its flags, the code that has to read them, and its tests.
SERVERS = {
    "grpc-proxy": (
        grpc_proxy_command.FLAGS,
        ("cli/serve/grpc_proxy*.py", "server/proxy/grpc/settings.py"),
        ("server/proxy/grpc/test_*.py", "cli/serve/test_grpc_proxy*.py"),
    ),
    "gateway": (
        tcp_gateway.FLAGS,
        ("cli/serve/tcp_gateway.py", "server/proxy/tcp_gateway/*.py"),
        ("conformance/test_gateway_live.py",),
    ),
}


@cache
def module_of(name: str) -> tuple[dict[str, ast.AST], set[str]]:
    """Return the functions and classes of a module of etcdctl, and the modules that it names."""
    path = ROOT / f"{name.replace('.', '/')}.py"
    if not path.is_file():
        return {}, set()
    text = path.read_text()
    nodes = [n for n in ast.parse(text).body if isinstance(n, ast.FunctionDef | ast.ClassDef)]
    others = set(re.findall(r"etcdpy\.cli\.etcdctl(?:\.\w+)+", text))
    others |= set(
        map(".".join, re.findall(r"from (etcdpy\.cli\.etcdctl[\w.]*) import (\w+)", text))
    )
    return {node.name: node for node in nodes}, {name, *others}


@cache
def strings_reached_from(function: str) -> set[str]:
    """Return the string literals in a function and in all that it refers to, at any depth."""
    strings = set()
    seen = set()
    left = [tuple(function.rsplit(".", 1))]
    while left:
        module, name = place = left.pop()
        definitions, modules = module_of(module)
        if place not in seen and name in definitions:
            seen.add(place)
            literals, names = contents_of(definitions[name])
            strings |= literals
            left += [
                (other, one) for other in modules for one in module_of(other)[0].keys() & names
            ]
    return strings


@cache
def contents_of(definition: ast.AST) -> tuple[set[str], set[str]]:
    """Return the string literals and the names in a function or a class."""
    nodes = list(ast.walk(definition))
    names = {getattr(node, "id", None) or getattr(node, "attr", "") for node in nodes}
    return {node.value for node in nodes if isinstance(node, ast.Constant)}, names


@cache
def texts_of(directory: str, patterns: tuple[str, ...]) -> list[str]:
    return [path.read_text() for one in patterns for path in (ROOT / directory).glob(one)]


def flags_in(program: Program) -> Iterator[tuple[Command, Flag]]:
    """Yield each flag with its command; a global one with the root."""
    groups = {one.name: one.shared_flags for one in program.commands}
    yield from ((program.root, flag) for flag in (*program.root.flags, *program.root.shared_flags))
    for command in program.commands:
        shared = groups.get(command.name.rpartition(" ")[0], ())
        yield from ((command, flag) for flag in (*command.flags, *shared))


def find_unread(program: Program) -> list[str]:
    return [
        f"{command.name} --{flag.name}"
        for command, flag in flags_in(program)
        if not any(
            flag.name in strings_reached_from(f"{package}.{function}")
            for package in (program.package, f"{program.package}.commands")
            for function in ((command.handler,) if command.handler else program.entries)
        )
    ]


@cache
def recorded_lines(program: str) -> list[str]:
    """Return the command lines of a program in the recorded sessions that have a flag."""
    steps = [step for step in read_steps() if step.get("program", "etcdctl") == program]
    return [line for step in steps if "--" in (line := " ".join(step.get("args", [])))]


def find_untested(program: Program) -> list[str]:
    texts = [*texts_of("tests", program.tests), *recorded_lines(program.name)]
    return [
        f"{command.name} --{flag.name}"
        for command, flag in flags_in(program)
        if not any(command.last_word in text and names(text, flag.name) for text in texts)
    ]


def names(text: str, flag: str) -> bool:
    """Return whether a text contains a flag. A single-letter flag has one dash."""
    typed = f"-{flag}" if len(flag) == 1 else f"--{flag}"
    return typed in text and re.search(rf"(?<![\w-]){typed}(?![\w-])", text) is not None


@pytest.mark.parametrize("program", PROGRAMS, ids=lambda one: one.name)
def test_every_flag_is_read_by_its_command(program: Program) -> None:
    assert find_unread(program) == []


@pytest.mark.parametrize("program", PROGRAMS, ids=lambda one: one.name)
def test_every_flag_is_named_by_a_test_of_its_command(program: Program) -> None:
    assert find_untested(program) == []


def test_a_flag_that_only_another_command_reads_is_found() -> None:
    command = Command("compaction", "", "", "kv.keys.compact", (Flag("keys-only", False, ""),))
    assert find_unread(PROGRAMS[0]._replace(commands=[command])) == ["compaction --keys-only"]


def test_a_flag_without_a_test_is_found() -> None:
    command = Command("get", "", "", "kv.keys.get", (Flag("never-tested", False, ""),))
    assert find_untested(PROGRAMS[0]._replace(commands=[command])) == ["get --never-tested"]


@pytest.mark.parametrize("server", SERVERS)
def test_every_flag_of_a_proxy_is_read_and_named_by_a_test(server: str) -> None:
    flags, sources, tests = SERVERS[server]
    read = set(re.findall(r"\b(?:settings|self)\.(\w+)", "".join(texts_of("etcdpy", sources))))
    assert [name for name, flag in flags.items() if flag.field not in read] == []
    assert [name for name in flags if not names("".join(texts_of("tests", tests)), name)] == []


def real_flags(program: str, *words: str, api: str = "3") -> set[str]:
    """Return the flags in the help of a command of the real etcd."""
    path = find_original(program)
    if path is None:
        pytest.skip(f"the real {program} is not on PATH")
    environment = {"PATH": os.environ["PATH"], "ETCDCTL_API": api}
    done = subprocess.run(
        [Path(path), *words, "--help"], env=environment, capture_output=True, text=True, check=False
    )
    return set(re.findall(r"^\s+(?:-\w, )?--?([\w-]+)", done.stdout, re.MULTILINE)) - {"help"}


@pytest.mark.live
@pytest.mark.soak
@pytest.mark.parametrize("program", PROGRAMS, ids=lambda one: one.name)
def test_every_flag_of_the_real_program_is_accepted(program: Program) -> None:
    name, api = ("etcdctl", "2") if program.name == "v2" else (program.name, "3")
    assert real_flags(name, api=api)
    missing = {}
    for command in (program.root, *(one for one in program.commands if one.handler)):
        ours = {flag.name for one, flag in flags_in(program) if one in (command, program.root)}
        if theirs := real_flags(name, *command.name.split(), api=api) - ours:
            missing[command.name] = theirs
    assert missing == {}


@pytest.mark.live
@pytest.mark.parametrize("server", SERVERS)
def test_every_flag_of_the_real_proxy_is_accepted(server: str) -> None:
    assert set() < real_flags("etcd", server, "start") <= set(SERVERS[server][0])
