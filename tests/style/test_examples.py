"""The documentation's `console` examples print what they show when run against a new member.

In a block, a command follows `$ ` and continues after `>`; the other lines are its output. One
shell runs all commands of a page, in an empty directory, with the programs installed with etcdpy.
Ports, IDs and times may differ, and everything else must match. The output of a background command
may appear anywhere in the output of later commands.
"""

import math
import os
import re
import select
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import time
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Self

import pytest

from tests.harness.deadlines import DEADLINE_S
from tests.harness.dns import NameServer
from tests.harness.metrics import metrics
from tests.harness.patient_etcdctl import PATIENT_VARIABLES
from tests.harness.ports import free_port
from tests.harness.process import Kind, Member, wait_until
from tests.style.console_blocks import examples
from tests.style.files import name_of, prose_files

_END = re.compile(rb"\x1e(\d+)")
_ZONE = re.compile(r"^```dns\n(.*?)^```", re.MULTILINE | re.DOTALL)
_VARYING = (
    (re.compile(r"(?:127\.0\.0\.1|localhost):\d+"), "HOST"),
    (re.compile(r"^http://(?=HOST(?: is healthy|, ))", re.MULTILINE), ""),  # as it was given
    (re.compile(r"(?<=member\[)http://"), ""),
    (re.compile(r'"id":"[0-9a-f]+"'), '"id":"ID"'),
    (re.compile(r"(?<=member )[0-9a-f]{12,16}|^[0-9a-f]{12,16}(?=: name=)", re.MULTILINE), "ID"),
    (re.compile(r"(?<=member \w \()[0-9a-f]+|(?<=by learner )[0-9a-f]+"), "ID"),
    (re.compile(r'(?<=_id":")\d+'), "ID"),
    (re.compile(r'"expiration":"[0-9TZ:.-]+"'), '"expiration":"TIME"'),
    # The documents use multiples of ten seconds, of which some pass on a busy machine.
    (re.compile(r'(?<="ttl":)\d+'), lambda found: str(math.ceil(int(found[0]) / 10) * 10)),
    (re.compile(r"^\d{4}-\d\d-\d\d [\d:.]+(?= \w \| )", re.MULTILINE), "TIME"),
    (re.compile(r"took = [0-9.]+[mµ]?s"), "took = TIME"),
    (re.compile(r"^[0-9a-f]{12,16}(?=, started)|(?<=HOST, )[0-9a-f]{12,16}", re.MULTILINE), "ID"),
    (re.compile(r"(?<=^Member ) *[0-9a-f]+|(?<= cluster ) *[0-9a-f]{12,16}$", re.MULTILINE), "ID"),
    (re.compile(r"(?<=^chief/)[0-9a-f]+$", re.MULTILINE), "LEASE"),
    (re.compile(r"(?<=, )\d+, \d+, \d+(?=, $)", re.MULTILINE), "TERM, INDEX, APPLIED"),
)
#: Otherwise they would be printed twice.
_NAMED_ENDPOINTS = "env --unset=ETCDCTL_ENDPOINTS etcdctl --endpoints"
_WATCHERS = ("etcd_debugging_store_watchers", "etcd_debugging_mvcc_watcher_total")
_PORTS = re.compile(r"\b(?:[1-9]?23(?:79|80)|23790|4001)\b")
_LISTENS = re.compile(r"--listen-addr 127\.0\.0\.1:(\d+)")
_BACKGROUND = re.compile(r"&(?: +#.*)?\n\Z")
_WATCHES = re.compile(r"\b(?:exec-)?watch |wait=true")
#: The host of a URL, or an IP address with a port.
_HOSTS = re.compile(r"(?<=://)(?:[^/@\s]*@)?([\w.-]+)|\b(\d+(?:\.\d+){3})(?=:\d)")
#: Pages that take too long for CI.
_SLOW = {"bootstrap.md", "members.md", "tls.md"}

pytestmark = [
    pytest.mark.skipif(shutil.which("curl") is None, reason="curl is not on PATH"),
]


def normalize(text: str) -> str:
    for pattern, replacement in _VARYING:
        text = pattern.sub(replacement, text)
    return text


class Shell:
    """A shell that runs the commands of a page."""

    def __init__(self, directory: Path, environment: dict[str, str]) -> None:
        directory.mkdir()
        self.has_background = False
        self._early = b""  # what a background command has printed before its turn
        self._process = subprocess.Popen(
            ["bash"],
            cwd=directory,
            env=environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,  # etcdctl prints endpoint health to stderr
            start_new_session=True,
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        os.killpg(self._process.pid, signal.SIGKILL)
        self._process.communicate()

    def check(self, command: str, output: str) -> None:
        """Run a command and wait until it has ended and all of its output is there."""
        hosts = {"".join(groups) for groups in _HOSTS.findall(command)} - {"localhost"}
        assert all(host.startswith("127.") for host in hosts), f"not on loopback: {command}"
        is_background = bool(_BACKGROUND.search(command))
        self.has_background |= is_background
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.write(f"{{ {command}}} </dev/null\nprintf '\\036%s' $?\n".encode())
        self._process.stdin.flush()
        deadline_s, data, self._early = time.monotonic() + DEADLINE_S, self._early, b""
        while not (end := _END.search(data)) or not self._is_same(_END.sub(b"", data), output):
            if end and is_background and not output:
                data, self._early = end[0], _END.sub(b"", data)
                break
            left_s = 0 if end and not self.has_background else deadline_s - time.monotonic()
            if not select.select([self._process.stdout], [], [], max(0, left_s))[0]:
                break
            data += os.read(self._process.stdout.fileno(), 65536)
        found = _END.sub(b"", data).decode()
        assert end, f"{command} is still running: {found}"
        assert end[1] == b"0", f"{command}{found}"
        if not self._is_same(found.encode(), output):
            assert normalize(found) == normalize(output), command
        self.has_background &= not command.startswith("kill ")

    def _is_same(self, data: bytes, output: str) -> bool:
        found, wanted = (normalize(text).splitlines() for text in (data.decode(), output))
        return sorted(found) == sorted(wanted) if self.has_background else found == wanted


@pytest.mark.slow
@pytest.mark.parametrize(
    "path",
    [
        pytest.param(path, marks=[pytest.mark.soak] if path.name in _SLOW else [])
        for path in prose_files()
        if any(examples(path))
    ],
    ids=name_of,
)
def test_a_document_shows_what_a_new_member_prints(path: Path, tmp_path: Path) -> None:
    # Otherwise hashing passwords takes most of the time.
    with Member(Kind.ETCDPY, tmp_path, "--bcrypt-cost", "4", name="default") as member:
        member.start()
        kept = {name: value for name, value in os.environ.items() if not name.startswith("ETCD")}
        kept.pop("PYTHONUNBUFFERED", None)  # the output of two programs would interleave
        kept["PATH"] = f"{Path(sys.executable).parent}:{kept['PATH']}"
        kept["ETCDCTL_ENDPOINTS"] = member.client_url  # as the v2 API has them
        with Shell(tmp_path / "shell", kept | PATIENT_VARIABLES) as shell, ExitStack() as stack:
            ports = {"2379": str(member.client_port), "2380": str(member.peer_port)}
            for example in examples(path):
                command = example.command.replace("etcdctl --endpoints", _NAMED_ENDPOINTS)
                command = _with_free_ports(command, ports)
                if "--discovery-srv" in command:
                    names = stack.enter_context(NameServer(tmp_path))
                    _serve_zone(names, _with_free_ports(path.read_text(), ports), shell)
                shell.check(command, example.output)
                for port in _LISTENS.findall(command):
                    wait_until(partial(_is_open, int(port)), DEADLINE_S, "the gateway")
                if _WATCHES.search(command) and _BACKGROUND.search(command):
                    wait_until(lambda: _is_watched(member), DEADLINE_S, "the watch")


def test_a_background_command_may_print_before_the_shell_continues(tmp_path: Path) -> None:
    with Shell(tmp_path / "shell", dict(os.environ)) as shell:
        shell.check("echo early; true &\n", "")
        shell.check("echo late\n", "early\nlate\n")
        shell.check("kill -0 $$\n", "")
        with pytest.raises(AssertionError):
            shell.check("echo unexpected\n", "")


@pytest.mark.parametrize("address", ["http://example.com", "127.0.0.1:2379,10.0.1.10:2379"])
def test_an_example_that_names_another_machine_is_not_run(address: str, tmp_path: Path) -> None:
    with Shell(tmp_path / "shell", dict(os.environ)) as shell:
        with pytest.raises(AssertionError, match="not on loopback"):
            shell.check(f"echo {address} > ran\n", "")
        shell.check("ls\n", "")


def _serve_zone(names: NameServer, page: str, shell: Shell) -> None:
    """Make members that the shell starts from now on find only the page's DNS records."""
    for line in "".join(_ZONE.findall(page)).splitlines():
        names.add(*line.split(maxsplit=2))
    shell.check(f'etcdpy() {{ {shlex.join(names.private("etcdpy"))} "$@"; }}\n', "")


def _is_open(port: int) -> bool:
    with socket.socket() as one:
        return one.connect_ex(("127.0.0.1", port)) == 0


def _is_watched(member: Member) -> bool:
    found = metrics(member.client_url)
    return any(found[name, ""] for name in _WATCHERS)


def _with_free_ports(command: str, ports: dict[str, str]) -> str:
    """Replace a page's ports with free ones; `ports` holds the replacements made so far."""
    for port in _PORTS.findall(command):
        ports[port] = ports.get(port) or str(free_port())
    return _PORTS.sub(lambda found: ports[found[0]], command)
