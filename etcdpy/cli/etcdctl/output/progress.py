"""A progress line with a count and a rate, for long commands on a terminal."""

import sys
import time
from collections.abc import Callable
from typing import Final

#: The delay before the first update and between updates. Quick commands print nothing.
_UPDATE_INTERVAL_S: Final = 0.5


class Progress:
    """Shows a growing count on stderr, if stderr is a terminal."""

    def __init__(self, show: Callable[[int], str]) -> None:
        """`show` formats a count with its unit."""
        self._show = show
        self._is_terminal = sys.stderr.isatty()
        self._begin_s = time.monotonic()
        self._next_s = self._begin_s + _UPDATE_INTERVAL_S
        self._count = 0
        self._has_line = False

    def add(self, count: int, left: int = 0) -> None:
        """Add to the completed count. `left` is the remaining amount, or 0 if it is unknown."""
        self._count += count
        now_s = time.monotonic()
        if not self._is_terminal or now_s < self._next_s:
            return
        self._next_s = now_s + _UPDATE_INTERVAL_S
        rate = int(self._count / (now_s - self._begin_s))
        share = f" ({self._count / (self._count + left):.0%})" if left else ""
        text = f"{self._show(self._count)}{share}, {self._show(rate)}/s"
        print(f"\r\x1b[K{text}", end="", file=sys.stderr, flush=True)
        self._has_line = True

    def end(self) -> None:
        """Erase the progress line."""
        if self._has_line:
            print("\r\x1b[K", end="", file=sys.stderr, flush=True)
            self._has_line = False
