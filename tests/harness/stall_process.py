"""The process behind `stalls`: `stall_process.py SEED DESCRIPTOR`.

It signals only the processes that its worker has named. It acknowledges each message, so a member
that the worker has dropped gets no further signal. It exits when the worker closes the socket.
"""

import random
import re
import signal
import socket
import sys
import time
from contextlib import suppress
from pathlib import Path
from select import select

import psutil

STALL_S = 3.0
#: The range of the time between two stalls. On average, one begins every ten seconds.
REST_S = (2.0, 12.0)
ADD = b"add"
DROP = b"drop"


class Staller:
    """Stops one member at a time. `psutil` refuses to signal a process whose ID was reused."""

    def __init__(self, channel: socket.socket, seed: str) -> None:
        self._channel = channel
        self._random = random.Random(seed)
        self._members: dict[int, psutil.Process] = {}

    def run(self) -> None:
        """Raises: EOFError when the worker has finished."""
        while True:
            self._listen(self._random.uniform(*REST_S))
            self._members = {pid: one for pid, one in self._members.items() if _is_alive(one)}
            if self._members:
                with suppress(psutil.NoSuchProcess, FileNotFoundError, ProcessLookupError):
                    self._stall(self._random.choice(list(self._members.values())))

    def _stall(self, member: psutil.Process) -> None:
        if member.status() == psutil.STATUS_STOPPED:
            return
        member.suspend()
        try:
            self._listen(STALL_S)
        finally:
            if member.pid in self._members and not _is_stopped_again(member):
                member.resume()

    def _listen(self, duration_s: float) -> None:
        end_s = time.monotonic() + duration_s
        while select([self._channel], [], [], max(0.0, end_s - time.monotonic()))[0]:
            if not (message := self._channel.recv(64)):
                raise EOFError
            verb, pid = message.split()
            if verb == ADD:
                with suppress(psutil.NoSuchProcess):
                    self._members[int(pid)] = psutil.Process(int(pid))
            else:
                self._members.pop(int(pid), None)
            self._channel.send(b".")


def _is_alive(member: psutil.Process) -> bool:
    with suppress(psutil.NoSuchProcess):
        return member.is_running() and member.status() != psutil.STATUS_ZOMBIE
    return False


def _is_stopped_again(member: psutil.Process) -> bool:
    """Notice a SIGSTOP that bypassed the harness. It stays pending in a stopped process."""
    pending = re.search(r"ShdPnd:\s*(\w+)", Path(f"/proc/{member.pid}/status").read_text())
    is_pending = pending is not None and int(pending[1], 16) >> (signal.SIGSTOP - 1) & 1
    return bool(is_pending) and member.status() == psutil.STATUS_STOPPED


if __name__ == "__main__":
    with suppress(EOFError, ConnectionError):
        Staller(socket.socket(fileno=int(sys.argv[2])), sys.argv[1]).run()
