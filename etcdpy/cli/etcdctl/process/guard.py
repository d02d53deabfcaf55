"""Starts and instructs the process that guards the command of `lock` (see `lock_guard`)."""

import os
import signal
import subprocess
import sys
from contextlib import suppress
from threading import Lock

from etcdpy.base.go.os_errors import describe_error
from etcdpy.cli.common import lock_guard
from etcdpy.cli.common.job_processes import JobProcesses, Process
from etcdpy.cli.etcdctl.errors import CtlError


class Guard:
    """A process that stops the command before the lease expires, whatever happens to etcdctl."""

    def __init__(self, processes: JobProcesses, grace_s: float) -> None:
        """Start the guard, and wait until it is ready. Raises: CtlError."""
        entries = [entry.hex() for entry in processes.entries]
        arguments = [str(processes.session), str(grace_s), *entries]
        # The kernel names a process after its file, and the package's Python is a link named
        # etcdctl. With that name, the guard would die in the same `pkill -9 etcdctl` as we do.
        python = os.path.realpath(sys.executable)
        self._input_lock = Lock()
        try:
            # In a session of its own, it gets no signal that is sent to our process group.
            self._process = subprocess.Popen(
                [python, "-S", "-P", "-m", lock_guard.__name__, *arguments],
                env=_guard_environment(),
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                bufsize=0,
                start_new_session=True,
            )
        except OSError as error:
            reason = describe_error(error)
            raise CtlError(f"the command was not run, because its guard failed: {reason}") from None
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._input = self._process.stdin
        os.set_blocking(self._input.fileno(), False)  # a frozen guard must not delay a renewal
        with self._process.stdout as output:
            is_ready = bool(output.read(1))
        if not is_ready:
            self.close()
            raise CtlError("the command was not run, because its guard has exited")

    def extend(self, expires_s: float) -> None:
        """Say until when the lease lasts. Any thread may call this."""
        self._tell(f"expires {expires_s}")

    def add(self, process: Process) -> None:
        """Say which process the command is."""
        self._tell(f"process {process.pid} {process.start_ticks}")

    def dismiss(self) -> bool:
        """End the guard after the command; return False if it was the guard that stopped that."""
        self._tell("done")
        self.close()
        return self._process.returncode != lock_guard.STOPPED

    def close(self) -> None:
        """Wait for the guard to exit. Unless it was dismissed, it stops the command first."""
        with self._input_lock:
            self._input.close()
        self._process.send_signal(signal.SIGCONT)
        self._process.wait()

    def _tell(self, line: str) -> None:
        with self._input_lock, suppress(BrokenPipeError):
            if not self._input.closed:
                self._input.write(f"{line}\n".encode())


def _guard_environment() -> dict[str, str]:
    """Return the variables with which the guard's Python behaves like ours, and finds the guard."""
    variables = dict(os.environ)
    if sys.flags.ignore_environment:  # as in the package, where they are meant for another Python
        variables = {
            name: text for name, text in variables.items() if not name.startswith("PYTHON")
        }
    if sys.dont_write_bytecode:
        variables["PYTHONDONTWRITEBYTECODE"] = "1"
    levels_count = lock_guard.__name__.count(".") + 1
    variables["PYTHONPATH"] = lock_guard.__file__.rsplit(os.sep, levels_count)[0]
    return variables
