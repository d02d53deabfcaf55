"""Runs etcdctl on a terminal, where it asks questions and shows progress."""

import os
import pty
import select
import sys
from collections.abc import Mapping, Sequence

_PATIENCE_S = 20.0


def run_on_terminal(
    words: Sequence[str], environment: Mapping[str, str], answer: bytes = b""
) -> tuple[int, str]:
    """Type the answer at the first question; return the exit code and all that was shown."""
    command = [sys.executable, "-m", "etcdpy.cli.etcdctl", *words]
    child, terminal = pty.fork()
    if child == 0:
        os.execve(command[0], command, {**os.environ, **environment})
    shown = b""
    while select.select([terminal], (), (), _PATIENCE_S)[0]:
        try:
            data = os.read(terminal, 65536)
        except OSError:  # so a terminal ends
            break
        shown += data
        if answer and b"?" in shown:
            os.write(terminal, answer)
            answer = b""
    os.close(terminal)
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), shown.decode().replace("\r\n", "\n")
