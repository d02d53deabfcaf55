"""The terminal in full-screen mode: the alternate screen, with keys read one at a time."""

import os
import sys
import termios
import tty
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final

from etcdpy.cli.etcdctl.commands.top.table import cut, pad
from etcdpy.cli.etcdctl.commands.top.view import Line, Style

#: Line wrap is off, in case the terminal draws a character wider than Unicode says.
ENTER: Final = "\x1b[?1049h\x1b[?25l\x1b[?7l"
LEAVE: Final = "\x1b[0m\x1b[?7h\x1b[?25h\x1b[?1049l"

#: The size to assume if the terminal does not report one.
_DEFAULT_SIZE: Final = (80, 24)
#: SGR parameters. Bold and reverse video are not colours, so they remain with NO_COLOR.
_MONOCHROME: Final = {Style.SUMMARY: "1", Style.TITLES: "7", Style.PROBLEM: "1"}
_COLORED: Final = _MONOCHROME | {Style.PROBLEM: "1;31", Style.LEADER: "32", Style.HINT: "2"}


def is_available() -> bool:
    """Return whether stdin and stdout are a terminal that can move its cursor."""
    return os.isatty(0) and sys.stdout.isatty() and os.environ.get("TERM") != "dumb"


class Screen:
    """The terminal between `enter` and `leave`, which may alternate."""

    def __init__(self) -> None:
        self._styles = _MONOCHROME if os.environ.get("NO_COLOR") else _COLORED
        self._saved_mode: list[Any] | None = None

    @property
    def size(self) -> tuple[int, int]:
        """The current number of columns and lines."""
        columns, lines = os.get_terminal_size(sys.stdout.fileno())
        return (columns, lines) if columns and lines else _DEFAULT_SIZE

    def enter(self) -> None:
        """Switch to the alternate screen, and stop echoing keys."""
        self._saved_mode = self._saved_mode or termios.tcgetattr(0)
        tty.setcbreak(0, termios.TCSANOW)
        _write(ENTER)

    def leave(self) -> None:
        """Restore the terminal, unless it has been closed."""
        mode, self._saved_mode = self._saved_mode, None
        if mode is not None:
            with suppress(OSError, termios.error):
                termios.tcsetattr(0, termios.TCSAFLUSH, mode)
                _write(LEAVE)

    def draw(self, lines: Sequence[Line], width: int) -> None:
        """Replace the content of the screen, in one write so that it does not flicker."""
        parts = []
        for number, (text, style) in enumerate(lines, 1):
            shown = pad(text, width) if style is Style.TITLES else cut(text, width)
            if parameters := self._styles.get(style):
                shown = f"\x1b[{parameters}m{shown}\x1b[0m"
            parts.append(f"\x1b[{number};1H\x1b[2K{shown}")
        _write("".join(parts))


def _write(text: str) -> None:
    sys.stdout.write(text)
    sys.stdout.flush()
