"""Runs the child processes of `watch` and `lock`, and reports their exit in Go's wording."""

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


def start(command: Sequence[str], variables: Mapping[bytes, bytes]) -> "subprocess.Popen[bytes]":
    """Start a program. Raises: CtlError."""
    try:
        return subprocess.Popen(command, env={**os.environb, **variables})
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
