"""Finds the manual's `sh` blocks and runs them on one machine.

Each command text runs in a fresh `bash -e`. Only two things are replaced: each address becomes a
free loopback port, and paths below /var and /tmp move into the test's directory. Addresses that a
command leaves at their default are replaced too, through the programs' environment variables.
"""

import os
import re
import signal
import subprocess
import sys
from collections import defaultdict
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from tests.harness.deadlines import LONG_DEADLINE_S
from tests.harness.ports import free_port
from tests.harness.process import wait_until
from tests.style.files import ROOT, name_of, prose_files

READY = "ready to serve client requests"
_BLOCK = re.compile(r"^ *```(?:sh|bash|shell)\n(.*?)^ *```", re.MULTILINE | re.DOTALL)
_ADDRESS = re.compile(r"(?:\d+\.\d+\.\d+\.\d+|localhost):\d+")
_SYSTEM_PATH = re.compile(r"(?<= )/(?:var|tmp)/")
#: For each flag with a default address: its variable, and that default.
_DEFAULTS = {
    "--listen-client-urls": ("ETCD_LISTEN_CLIENT_URLS", "http://127.0.0.1:2379"),
    "--advertise-client-urls": ("ETCD_ADVERTISE_CLIENT_URLS", "http://127.0.0.1:2379"),
    "--listen-peer-urls": ("ETCD_LISTEN_PEER_URLS", "http://127.0.0.1:2380"),
    "--endpoints": ("ETCDCTL_ENDPOINTS", "http://127.0.0.1:2379"),
}


class Block(NamedTuple):
    """One `sh` block, and the path of its page in the project."""

    page: str
    text: str


def all_blocks() -> list[Block]:
    """Return every `sh` block of the manual."""
    return [
        Block(name_of(path), text)
        for path in prose_files()
        for text in _BLOCK.findall(path.read_text())
    ]


def get_block(page: str, fragment: str) -> Block:
    """Return the only block of `page` that equals `fragment`, or else that contains it."""
    texts = [text for text in _BLOCK.findall((ROOT / page).read_text()) if fragment in text]
    texts = [text for text in texts if text == fragment] or texts
    assert len(texts) == 1, f"{len(texts)} blocks of {page} contain {fragment!r}"
    return Block(page, texts[0])


class Process:
    """A shell with its own process group. Both output streams go to `log`."""

    def __init__(self, text: str, log: Path, environment: dict[str, str]) -> None:
        self._text = text
        self._log = log
        with log.open("wb") as file:
            self._shell = subprocess.Popen(
                ["bash", "-e", "-o", "pipefail", "-c", text],
                cwd=log.parent,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=subprocess.STDOUT,
                start_new_session=True,
            )

    def output(self) -> str:
        return self._log.read_text()

    def wait_for(self, text: str, log: Path | None = None) -> None:
        """Wait until `text` appears in the output, or in `log`, while the shell keeps running."""
        path = log or self._log

        def has_appeared() -> bool:
            assert self._shell.poll() is None, f"{self._text}\n{self.output()}"
            return path.exists() and text in path.read_text()

        wait_until(has_appeared, LONG_DEADLINE_S, f"{text!r} from {self._text}")

    def finish(self, status: int = 0) -> str:
        """Wait for an exit with `status`, and return the output."""
        assert self._shell.wait(LONG_DEADLINE_S) == status, f"{self._text}\n{self.output()}"
        return self.output()

    def kill(self) -> None:
        """Kill the shell and everything that it started, unless it has exited."""
        if self._shell.returncode is None:
            with suppress(ProcessLookupError):
                os.killpg(self._shell.pid, signal.SIGKILL)
            self._shell.wait()


class Machine:
    """Runs commands in `directory`, which is also their home directory."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        #: False for the installation commands, which must put the programs on the PATH themselves.
        self.is_installed = True
        self._ports: defaultdict[str, int] = defaultdict(free_port)
        self._processes: list[Process] = []

    def localize(self, text: str) -> str:
        """Replace the addresses and system paths in `text`."""
        text = _ADDRESS.sub(lambda found: f"127.0.0.1:{self._ports[found[0]]}", text)
        return _SYSTEM_PATH.sub(lambda found: f"{self.directory}{found[0]}", text)

    def start(self, text: str, *, has_defaults: bool = True) -> Process:
        """Start commands. Pass `has_defaults=False` if they read their addresses from a file."""
        environment = {
            name: value
            for name, value in os.environ.items()
            if not name.startswith(("ETCD", "MAKE", "MFLAGS"))
        }
        environment["HOME"] = str(self.directory)
        programs = str(Path(sys.executable).parent)
        others = [one for one in environment["PATH"].split(":") if one != programs]
        environment["PATH"] = ":".join([programs, *others] if self.is_installed else others)
        for flag, (name, default) in _DEFAULTS.items():
            if has_defaults and flag not in text:
                environment[name] = self.localize(default)
        log = self.directory / f"shell{len(self._processes)}.log"
        self._processes.append(Process(self.localize(text), log, environment))
        return self._processes[-1]

    def run(self, text: str) -> str:
        """Run commands that must all succeed, and return their output."""
        return self.start(text).finish()

    def serve(self, text: str) -> Process:
        """Start commands of which the last is a member, and wait until it is ready."""
        process = self.start(text)
        process.wait_for(READY)
        return process

    def close(self) -> None:
        for process in self._processes:
            process.kill()
