"""Starts members by forking a template, which saves 1.5 s of CPU time for imports each.

A template (`template_process`) has already imported the program. The order of strings in a set is
chosen when Python starts, and no member may depend on it. The current program therefore has two
templates, which are used alternately. An earlier release has one.
"""

import atexit
import ctypes
import json
import os
import socket
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from functools import cache
from itertools import cycle
from pathlib import Path
from typing import Any

from tests.harness import cheap_hashes
from tests.harness.deadlines import DEADLINE_S

ROOT = Path(__file__).resolve().parents[2]
TEMPLATES = 2
PR_SET_CHILD_SUBREAPER = 36
_PROGRAM = Path(__file__).with_name("template_process.py")
#: Environment variables with these names are read at import time.
_READ_EARLY = ("PYTHON", "SSL_", "LD_")

_Variables = tuple[tuple[str, str], ...]
_turns = cycle(range(TEMPLATES))
_ids: set[int] = set()


class Adopted:
    """An adopted process, with the part of `subprocess.Popen`'s interface that the harness uses."""

    def __init__(self, pid: int) -> None:
        self.pid = pid
        self.returncode: int | None = None

    def poll(self) -> int | None:
        """Return the exit code, negative for a signal, or None while the process runs."""
        if self.returncode is None:
            pid, status = os.waitpid(self.pid, os.WNOHANG)
            if pid:
                self.returncode = os.waitstatus_to_exitcode(status)
        return self.returncode

    def wait(self, timeout: float) -> int:
        """Return the exit code. Raises: subprocess.TimeoutExpired."""
        # This polls, because some builds of Python have no `os.pidfd_open`.
        end_s = time.monotonic() + timeout
        while (code := self.poll()) is None:
            if time.monotonic() > end_s:
                raise subprocess.TimeoutExpired(str(self.pid), timeout)
            time.sleep(0.002)
        return code


def is_template(pid: int) -> bool:
    """Return whether a process is a template, which stays until the test run ends."""
    return pid in _ids


def start(
    command: Sequence[str],
    flags: Sequence[str],
    *,
    environment: Mapping[str, str],
    directory: Path,
    limits: tuple[int, int],
    log: int,
    clock: Path | None,
    resolv_conf: Path | None,
    constants: Mapping[str, int],
) -> Adopted:
    """Fork a member with these flags. `command` is the equivalent command line."""
    early = tuple(sorted((k, v) for k, v in environment.items() if k.startswith(_READ_EARLY)))
    is_current = environment["PYTHONPATH"].partition(os.pathsep)[0] == str(ROOT)
    channel = _load(early, next(_turns) if is_current else 0)
    request = {
        "command": command,
        "flags": flags,
        "environment": dict(environment),
        "directory": str(directory),
        "limits": limits,
        "clock": clock and str(clock),
        "resolv_conf": resolv_conf and str(resolv_conf),
        "constants": dict(constants),
        "has_cheap_hashes": cheap_hashes.is_installed(),
    }
    socket.send_fds(channel, [json.dumps(request).encode()], [log])
    return Adopted(int(channel.recv(32)))


@cache
def _load(early: _Variables, turn: int) -> socket.socket:
    """Start a template that dies with this process, and return its request socket.

    `turn` numbers the templates of a program. They start on demand, since many programs run only
    once.
    """
    assert ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == 0
    variables = dict(early)
    # Import the program from the member's sources, and the harness from this checkout.
    variables["PYTHONPATH"] = f"{variables['PYTHONPATH']}{os.pathsep}{ROOT}"
    return _start({**os.environ, **variables})


def _start(environment: Mapping[str, str]) -> socket.socket:
    ours, its = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    ours.settimeout(DEADLINE_S)
    with its:
        arguments = [_PROGRAM, str(os.getpid()), str(its.fileno())]
        process = spawn(arguments, env=environment, pass_fds=[its.fileno()])
    process.returncode = 0  # it is never waited for
    atexit.register(ours.close)
    return ours


def spawn(arguments: Sequence[str | Path], **options: Any) -> subprocess.Popen:
    """Start Python for a template of any kind, with these options of `subprocess.Popen`."""
    defaults = {"stdin": subprocess.DEVNULL, "stdout": subprocess.DEVNULL}
    command = [sys.executable, "-P", *arguments]
    process = subprocess.Popen(command, start_new_session=True, **defaults | options)
    _ids.add(process.pid)
    return process
