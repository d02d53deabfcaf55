"""Cancellation of blocking calls from a signal handler or another thread."""

import os
import select
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from importlib import import_module
from typing import Final

#: The module behind `os`. pyfakefs replaces `os`, and its pipes have made-up descriptors.
_SYSTEM: Final = import_module("nt" if sys.platform == "win32" else "posix")


class Cancellation:
    """A flag with a pipe, so that a thread which waits for sockets also wakes up for the flag.

    One thread waits at a time. A write to `wakeup_fd` wakes it without cancelling anything.
    """

    def __init__(self) -> None:
        self.is_set = False
        read_end, write_end = os.pipe()
        self._reader = os.fdopen(read_end, "rb", buffering=0)
        self._writer = os.fdopen(write_end, "wb", buffering=0)
        os.set_blocking(self.fileno(), False)
        os.set_blocking(self.wakeup_fd, False)

    @property
    def wakeup_fd(self) -> int:
        """The descriptor for `signal.set_wakeup_fd`."""
        return self._writer.fileno()

    def fileno(self) -> int:
        """Return the descriptor that becomes readable on a wake-up."""
        return self._reader.fileno()

    def set(self) -> None:
        """Cancel the current call and all later ones."""
        self.is_set = True
        self.wake()

    def wake(self) -> None:
        """Wake the waiting thread."""
        with suppress(BlockingIOError):  # a full pipe wakes it as well
            os.write(self.wakeup_fd, b"\0")

    def close(self) -> None:
        """Close the pipe, which no thread may use afterwards."""
        self._reader.close()
        self._writer.close()

    def drain(self) -> None:
        """Consume the wake-ups so far."""
        with suppress(BlockingIOError):
            os.read(self.fileno(), select.PIPE_BUF)

    def wait(self, timeout_s: float | None) -> None:
        """Wait for the next wake-up, at most this long."""
        poller = select.poll()
        poller.register(self, select.POLLIN)
        poller.poll(milliseconds(timeout_s))
        self.drain()


class WakeupPipe:
    """A pipe that is written once, is never read, and is closed with its last reference."""

    _descriptors: tuple[int, ...] = ()

    def __init__(self) -> None:
        self._descriptors = _SYSTEM.pipe()

    def __del__(self, close: Callable[[int], None] = _SYSTEM.close) -> None:
        for number in self._descriptors:
            close(number)

    def fileno(self) -> int:
        """Return the descriptor that `write` makes readable."""
        return self._descriptors[0]

    def write(self) -> None:
        """Wake all threads that poll the pipe, now or later."""
        _SYSTEM.write(self._descriptors[1], b"\0")


class SharedWakeup:
    """Wakes any number of threads that wait for sockets, with two descriptors for all of them.

    A waiter calls `listen`, checks its own flag, and then polls the pipe. The thread that sets a
    flag calls `wake_all` afterwards.
    """

    def __init__(self) -> None:
        self._lock = threading.RLock()  # reentrant, because a signal handler may close a client
        self._pipes: list[WakeupPipe] = []  # more than one only after such a reentry

    def listen(self) -> WakeupPipe:
        """Return a pipe that the next `wake_all` makes readable. Raises: OSError."""
        with self._lock:
            if pipes := self._pipes:
                return pipes[0]
            pipe = WakeupPipe()
            self._pipes.append(pipe)
            return pipe

    def wake_all(self) -> None:
        """Wake the current waiters."""
        with self._lock:
            pipes, self._pipes = self._pipes, []
        for pipe in pipes:
            pipe.write()


def milliseconds(timeout_s: float | None) -> float | None:
    """Convert a timeout to milliseconds for `poll`.

    The result is capped at one day, because `poll` rejects timeouts above 24 days. Callers loop to
    wait longer.
    """
    return None if timeout_s is None else min(max(0.0, timeout_s), 86400.0) * 1000
