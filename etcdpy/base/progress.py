"""The output of the offline commands. Results go to stdout, and progress goes to stderr."""

import os
import sys
import time
from typing import Final

from etcdpy.base.go.gotext import escape_unprintable
from etcdpy.base.go.sizes import size_text

#: The time between two progress lines.
INTERVAL_S: Final = 2.0


def printable(text: str) -> str:
    """Escape the characters, other than line breaks, that a terminal would not show as text."""
    return escape_unprintable(text, kept="\n")


def say(text: str) -> None:
    """Print a line of the result. A closed pipe does not stop the command."""
    try:
        print(printable(text), flush=True)
    except BrokenPipeError:
        # Discard all further output, so that the flush at exit does not fail too.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())


class Progress:
    """Reports a long step every few seconds. A step that ends sooner prints nothing."""

    def __init__(
        self, step: str, total: int = 0, unit: str = "", *, is_quiet: bool = False
    ) -> None:
        """`total` is 0 if it is unknown. Without a `unit`, such as `keys`, amounts are bytes."""
        self.done = 0
        self._step = step
        self._total = total
        self._unit = unit
        self._due_s = float("inf") if is_quiet else time.monotonic() + INTERVAL_S

    def advance(self, amount: int = 1) -> None:
        """Count finished work."""
        self.done += amount
        now_s = time.monotonic()
        if now_s >= self._due_s:
            self._due_s = now_s + INTERVAL_S
            text = self._format(self.done)
            if self._total:
                percent = min(100, 100 * self.done // self._total)
                text += f" of {self._format(self._total)} ({percent} %)"
            print(printable(f"{self._step}: {text}"), file=sys.stderr, flush=True)

    def _format(self, amount: int) -> str:
        return f"{amount:,} {self._unit}" if self._unit else size_text(amount)
