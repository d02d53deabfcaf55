"""Runs etcdctl, or another command, on a terminal, where it asks questions and shows progress."""

import os
import pty
import select
import sys
from collections.abc import Mapping, Sequence

from tests.harness.deadlines import DEADLINE_S


def run_on_terminal(
    args: Sequence[str],
    environment: Mapping[str, str],
    answer: bytes = b"",
    *,
    wrappers: Sequence[str] = (),
    module: str = "etcdpy.cli.etcdctl",
) -> tuple[int, str]:
    """Type `answer` at the first prompt, and return the exit code and all output.

    `wrappers` are the paths of programs that each run the rest of the command line.
    """
    command = [*wrappers, sys.executable, "-m", module, *args]
    child, terminal = pty.fork()
    if child == 0:
        os.execve(command[0], command, {**os.environ, **environment})
    shown = b""
    while select.select([terminal], (), (), DEADLINE_S)[0]:
        try:
            data = os.read(terminal, 65536)
        except OSError:  # this is how a terminal signals the end of its output
            break
        shown += data
        if answer and b"?" in shown:
            os.write(terminal, answer)
            answer = b""
    os.close(terminal)
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), shown.decode().replace("\r\n", "\n")
