"""Stored data cannot send control sequences to a terminal, and a closed pipe is harmless."""

import os
import pty
import shlex
import subprocess
from collections.abc import Iterator

import pytest

from tests.cli.etcdctl.cluster import LEAVES_SOCKETS, Etcdctl, started
from tests.harness import commands
from tests.harness.process import Kind

pytestmark = LEAVES_SOCKETS
COMMAND = commands.ETCDCTL
SECRET = "a\n\tb\x1b[2J\x9b\x7f"
KEY = f"/k{SECRET}/x"


@pytest.fixture(scope="module")
def ctl(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Etcdctl]:
    for ctl in started(Kind.ETCDPY, tmp_path_factory):
        ctl("put", KEY, SECRET)
        yield ctl


def terminal_output(ctl: Etcdctl, *args: str) -> str:
    """Return a command's output on a terminal."""
    ours, theirs = pty.openpty()
    environment = {**os.environ, "ETCDCTL_ENDPOINTS": ctl.member.client_url}
    process = subprocess.Popen([*COMMAND, *args], stdout=theirs, env=environment)
    os.close(theirs)
    parts = []
    try:
        while part := os.read(ours, 4096):
            parts.append(part)
    except OSError:  # the other end is closed
        pass
    os.close(ours)
    assert process.wait() == 0
    return b"".join(parts).decode()


@pytest.mark.slow
@pytest.mark.parametrize(
    "command",
    [
        "ls",
        "du",
        "get --prefix /k --tree",
        "get --prefix /k --raw",
        "get --prefix /k -w k8s",
        "get --prefix /k -w jsonl",
        "get --prefix /k -w text-json",
        "history KEY",
        "diff KEY",
        "export /k",
        "export /k -w json",
        "del --prefix /k --dry-run",
        "restore /k --prefix --prune --rev 1 --dry-run",
    ],
)
def test_control_characters_are_escaped(command: str, ctl: Etcdctl) -> None:
    text = terminal_output(ctl, *[KEY if word == "KEY" else word for word in command.split()])
    assert text
    assert text.translate({10: "", 13: "", 9: ""}).isprintable()


def test_etcd_compatible_output_is_not_escaped(ctl: Etcdctl) -> None:
    assert SECRET in terminal_output(ctl, "get", "--prefix", "/k").replace("\r", "")
    assert SECRET in ctl("ls")


def test_a_closed_pipe_is_not_an_error(ctl: Etcdctl) -> None:
    for number in range(5):
        ctl("put", f"/many/{number}", "v" * 60_000)  # more than a pipe holds
    line = f"{shlex.join(COMMAND)} get --prefix /many/ | head -n 1"
    environment = {**os.environ, "ETCDCTL_ENDPOINTS": ctl.member.client_url}
    result = subprocess.run(line, shell=True, env=environment, capture_output=True, check=True)
    assert (result.stdout, result.stderr) == (b"/many/0\n", b"")
