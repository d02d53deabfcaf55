"""Progress: how much is done, and how quickly, for who looks at a terminal."""

import sys
import time
from collections.abc import Callable
from typing import Final

#: What is over so soon needs no word; the same time is between two.
_PAUSE_S: Final = 0.5


class Progress:
    """Shows on stderr how a number grows; nothing where stderr is no terminal."""

    def __init__(self, show: Callable[[int], str]) -> None:
        """`show` returns a number with its unit."""
        self._show = show
        self._is_terminal = sys.stderr.isatty()
        self._begin_s = time.monotonic()
        self._next_s = self._begin_s + _PAUSE_S
        self._count = 0
        self._has_line = False

    def add(self, count: int, left: int = 0) -> None:
        """Count what is done; `left`: how much is still to be done, if that is known."""
        self._count += count
        now_s = time.monotonic()
        if not self._is_terminal or now_s < self._next_s:
            return
        self._next_s = now_s + _PAUSE_S
        rate = int(self._count / (now_s - self._begin_s))
        share = f" ({self._count / (self._count + left):.0%})" if left else ""
        text = f"{self._show(self._count)}{share}, {self._show(rate)}/s"
        print(f"\r\x1b[K{text}", end="", file=sys.stderr, flush=True)
        self._has_line = True

    def end(self) -> None:
        """Take the line away."""
        if self._has_line:
            print("\r\x1b[K", end="", file=sys.stderr, flush=True)
            self._has_line = False
