"""Programs that `watch` and `lock` run: with variables, and Go's words for how they end."""

import os
import signal
import subprocess
from collections.abc import Mapping, Sequence

from etcdpy.base.os_errors import reason_of
from etcdpy.ctl.errors import FAILED


def run(command: Sequence[str], variables: Mapping[bytes, bytes]) -> tuple[int, str]:
    """Run a program to its end; return its exit code, and what is to be said of one but 0."""
    try:
        done = subprocess.run(command, env={**os.environb, **variables}, check=False)
    except OSError as error:
        if "/" in command[0]:
            return FAILED, f"fork/exec {command[0]}: {reason_of(error)}"
        return FAILED, f'exec: "{command[0]}": executable file not found in $PATH'
    if done.returncode < 0:
        return FAILED, f"signal: {signal.strsignal(-done.returncode) or ''}".lower()
    return done.returncode, f"exit status {done.returncode}"
