"""Starts every command that a user gives to etcdctl, and reports its exit in Go's wording."""

import os
import signal
import subprocess
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final

from etcdpy.base.go.os_errors import reason_of
from etcdpy.cli.etcdctl.errors import FAILED, CtlError

_POLL_S: Final = 0.02
#: Python sets the first in the C locale, and the package sets the second for its own OpenSSL.
_OWN_VARIABLES: Final = (b"LC_CTYPE", b"SSL_CERT_FILE")


def spawn(command: Sequence[str], variables: Mapping[bytes, bytes]) -> "subprocess.Popen[bytes]":
    """Start a program with our caller's environment and descriptors. Raises: OSError."""
    if any(b"\0" in value for value in variables.values()):
        raise OSError("environment variable contains NUL")
    # If our caller ignores SIGCHLD, the kernel discards exit codes, and Python then reports 0.
    if signal.getsignal(signal.SIGCHLD) == signal.SIG_IGN:
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    environment = {**_read_original_environment(), **variables}
    # Naming the streams passes on those that we have reopened. It also keeps Python from using
    # glibc's posix_spawn, which leaves two signals ignored. Our other descriptors close on exec.
    return subprocess.Popen(command, env=environment, stdin=0, stdout=1, stderr=2, close_fds=False)


def _read_original_environment() -> dict[bytes, bytes]:
    """Return the environment without the changes of our start-up, which only /proc reveals."""
    try:
        with open("/proc/self/environ", "rb") as file:
            original = [entry.partition(b"=") for entry in file.read().split(b"\0")]
    except OSError:
        return dict(os.environb)
    kept = {name: value for name, value in os.environb.items() if name not in _OWN_VARIABLES}
    return kept | {name: value for name, _, value in original if name in _OWN_VARIABLES}


def start(command: Sequence[str], variables: Mapping[bytes, bytes]) -> "subprocess.Popen[bytes]":
    """Start a program. Raises: CtlError, in Go's wording."""
    try:
        return spawn(command, variables)
    except OSError as error:
        if "/" in command[0]:
            raise CtlError(f"fork/exec {command[0]}: {reason_of(error)}") from None
        raise CtlError(f'exec: "{command[0]}": executable file not found in $PATH') from None


def run(command: Sequence[str], variables: Mapping[bytes, bytes]) -> tuple[int, str]:
    """Run a program to completion. Return its exit code and the error text for a non-zero code."""
    try:
        code = start(command, variables).wait()
    except CtlError as error:
        return FAILED, str(error)
    return FAILED if code < 0 else code, describe_exit(code)


def describe_exit(returncode: int) -> str:
    """Return Go's text for an exit code, which is negative for a signal."""
    if returncode < 0:
        return f"signal: {signal.strsignal(-returncode) or ''}".lower()
    return f"exit status {returncode}"


def stop_tree(pid: int, grace_s: float) -> None:
    """Send SIGTERM to a process and its descendants, and SIGKILL to those left after `grace_s`.

    A process group of its own would cut the program off from the terminal, so descendants are
    looked up in /proc. Without /proc, only the process itself is stopped.
    """
    end_s = time.monotonic() + grace_s
    tree = _with_descendants({pid})
    _send(tree, signal.SIGTERM)
    while (tree := _with_descendants(tree)) and (left_s := end_s - time.monotonic()) > 0:
        time.sleep(min(_POLL_S, left_s))
    _send(tree, signal.SIGKILL)


def _send(pids: set[int], number: signal.Signals) -> None:
    for pid in sorted(pids):  # usually parents first, so that a shell starts no new children
        with suppress(ProcessLookupError, PermissionError):
            os.kill(pid, number)


def _with_descendants(roots: set[int]) -> set[int]:
    """Return the processes in `roots` that are still running, and all their descendants."""
    if not os.path.exists("/proc/self/stat"):
        return roots
    parents: dict[int, int] = {}
    for name in filter(str.isdigit, os.listdir("/proc")):
        with suppress(OSError, ValueError), open(f"/proc/{name}/stat", "rb") as file:
            state, parent = file.read().rpartition(b")")[2].split()[:2]
            if state != b"Z":
                parents[int(name)] = int(parent)
    found = roots & parents.keys()
    while children := {pid for pid, parent in parents.items() if parent in found} - found:
        found |= children
    return found
