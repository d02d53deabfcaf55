"""Members without the second and a half of processor time that Python takes to load them.

A `template` has loaded a program; each member is a copy of it, which does all that comes after.
The order of strings in a set is drawn when Python starts, and no member may depend on it: so the
current program has two templates, which take turns. A former release has one.
"""

import atexit
import ctypes
import json
import os
import select
import socket
import subprocess
import sys
from collections.abc import Mapping, Sequence
from functools import cache
from itertools import cycle
from pathlib import Path

from tests.harness import cheap_hashes

ROOT = Path(__file__).resolve().parents[2]
TEMPLATES = 2
START_DEADLINE_S = 60.0
PR_SET_CHILD_SUBREAPER = 36
_PROGRAM = Path(__file__).with_name("template_process.py")
#: Variables with such names are read while a program is loaded.
_READ_EARLY = ("PYTHON", "SSL_", "LD_")

_Variables = tuple[tuple[str, str], ...]
_turns = cycle(range(TEMPLATES))
_ids: set[int] = set()


class Adopted:
    """A process that became ours; like `subprocess.Popen` as far as the harness needs it."""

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
        """Return the exit code.  Raises: subprocess.TimeoutExpired."""
        if self.poll() is None:
            descriptor = os.pidfd_open(self.pid)
            poller = select.poll()
            poller.register(descriptor, select.POLLIN)
            poller.poll(timeout * 1000)
            os.close(descriptor)
        code = self.poll()
        if code is None:
            raise subprocess.TimeoutExpired(str(self.pid), timeout)
        return code


def is_template(pid: int) -> bool:
    """Tell whether a process is to stay until the tests end."""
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
    """Start a member with these flags; `command` is what would start it otherwise."""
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
    """Start a template of a program and return the way to ask it; it ends with us.

    `turn` is its number: many programs are run once, and need no second one.
    """
    assert ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == 0
    variables = dict(early)
    # The program comes from where the member's does, and what it takes to copy it from here.
    variables["PYTHONPATH"] = f"{variables['PYTHONPATH']}{os.pathsep}{ROOT}"
    return _start({**os.environ, **variables})


def _start(environment: Mapping[str, str]) -> socket.socket:
    ours, its = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    ours.settimeout(START_DEADLINE_S)
    with its:
        process = subprocess.Popen(
            [sys.executable, "-P", _PROGRAM, str(os.getpid()), str(its.fileno())],
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            pass_fds=[its.fileno()],
            start_new_session=True,
        )
    process.returncode = 0  # nobody waits for it
    _ids.add(process.pid)
    atexit.register(ours.close)
    return ours
