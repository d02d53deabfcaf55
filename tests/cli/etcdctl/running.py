"""An etcdctl, ours or etcd's, as a process that runs in the background of a test."""

import os
import signal
import subprocess
import sys
import tempfile
from contextlib import contextmanager, suppress

import pytest

from tests.harness.deadlines import DEADLINE_S
from tests.harness.originals import find_original
from tests.harness.process import wait_until

OURS = (sys.executable, "-m", "etcdpy.cli.etcdctl")
_ORIGINAL = find_original("etcdctl")
ETCDS = pytest.param(
    (_ORIGINAL,),
    id="etcd",
    marks=[
        pytest.mark.live,
        pytest.mark.soak,
        pytest.mark.needs("etcdctl"),
    ],
)
BOTH = pytest.mark.parametrize("program", [pytest.param(OURS, id="etcdpy"), ETCDS])


class Running:
    """The process and its output so far. It is killed with its children at the end of `with`."""

    def __init__(self, program, endpoints, *args, api="3", ignores_sigint=False):
        self._files = [tempfile.TemporaryFile() for _ in range(2)]  # noqa: SIM115
        shell = ["sh", "-c", 'trap "" INT; exec "$@"', "sh"] if ignores_sigint else []
        self.process = subprocess.Popen(
            [*shell, *program, f"--endpoints={','.join(endpoints)}", *args],
            env={**os.environ, "ETCDCTL_API": api},
            stdin=subprocess.DEVNULL,
            stdout=self._files[0],
            stderr=self._files[1],
            start_new_session=True,
        )

    @property
    def out(self):
        return os.pread(self._files[0].fileno(), 1 << 20, 0).decode()

    @property
    def err(self):
        """Its stderr, without the log lines of etcd's client."""
        lines = os.pread(self._files[1].fileno(), 1 << 20, 0).decode().splitlines(keepends=True)
        return "".join(line for line in lines if not line.startswith("{"))

    def wait_for(self, text):
        def is_shown():
            has_ended = self.process.poll() is not None
            assert text in self.out or not has_ended, (self.out, self.err)
            return text in self.out

        wait_until(is_shown, DEADLINE_S, f"etcdctl prints {text!r}")

    def send(self, *numbers):
        """Deliver all these signals at the same moment."""
        for number in (signal.SIGSTOP, *numbers, signal.SIGCONT):
            os.kill(self.process.pid, number)

    def end(self):
        """Wait for the exit; return the exit code and stderr."""
        return self.process.wait(DEADLINE_S), self.err

    def __enter__(self):
        return self

    def __exit__(self, *_):
        with suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
        for file in self._files:
            file.close()


@contextmanager
def stopped(*members):
    """Keep members stopped by SIGSTOP."""
    for member in members:
        member.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        for member in members:
            member.send_signal(signal.SIGCONT)


def is_running(pid):
    """Return whether a process exists and has a thread that is no zombie."""
    try:
        with open(f"/proc/{pid}/stat", "rb") as file:
            is_zombie = file.read().rpartition(b")")[2].split()[0] == b"Z"
        return not is_zombie or len(os.listdir(f"/proc/{pid}/task")) > 1
    except OSError:
        return False
