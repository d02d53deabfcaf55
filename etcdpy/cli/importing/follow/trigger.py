"""The operator's request to switch: Enter on a terminal, or SIGUSR1."""

import os
import select
import signal
import termios
from typing import Final, Self

_STDIN: Final = 0


class Trigger:
    """Notices the request. A signal that comes early is kept, but early input is discarded."""

    def __init__(self) -> None:
        self._is_signalled = False
        self._has_input = True

    def __enter__(self) -> Self:
        signal.signal(signal.SIGUSR1, self._on_signal)
        return self

    def __exit__(self, *_: object) -> None:
        # With the default action, a late SIGUSR1 would end the process.
        signal.signal(signal.SIGUSR1, signal.SIG_IGN)

    def arm(self) -> str:
        """Begin to accept Enter, and return how to switch."""
        command = f"run `kill -USR1 {os.getpid()}`"
        if not self._owns_terminal():
            return command
        termios.tcflush(_STDIN, termios.TCIFLUSH)
        return f"press Enter or {command}"

    def take(self) -> bool:
        """Return whether a switch was requested since the last call."""
        if self._is_signalled:
            self._is_signalled = False
            return True
        if not self._owns_terminal() or not select.select([_STDIN], [], [], 0)[0]:
            return False
        try:
            line = os.read(_STDIN, select.PIPE_BUF)
        except OSError:  # the terminal is gone
            self._has_input = False
            return False
        return b"\n" in line

    def _on_signal(self, *_: object) -> None:
        self._is_signalled = True

    def _owns_terminal(self) -> bool:
        """Return whether the terminal can be read. A background job that tried would be stopped."""
        try:
            return self._has_input and os.tcgetpgrp(_STDIN) == os.getpgrp()
        except OSError:
            return False
