"""The findings of a check, which are printed as they are made."""

import io
import logging
import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, redirect_stderr
from typing import Final

from etcdpy.base.progress import Progress, printable, say

INTACT: Final = 0
DAMAGED: Final = 1
UNCHECKED: Final = 2


class CannotCheckError(Exception):
    """The check cannot continue, for a reason other than damage.

    It is neither an OSError nor a FatalError, which the store's readers would report as damage.
    """


class Report:
    """Prints problems on stderr, and unless `is_quiet` everything else on stdout."""

    def __init__(self, *, is_quiet: bool) -> None:
        self._is_quiet = is_quiet
        self._problems: set[str] = set()
        #: Whether the source is a snapshot file that was saved without the stored v2 keys.
        self.lacks_v2_keys = False

    @property
    def problem_count(self) -> int:
        """The number of different problems so far."""
        return len(self._problems)

    def add_problem(self, text: str) -> None:
        """Report damage, unless another step has found the same."""
        if text not in self._problems:
            self._problems.add(text)
            print(printable(f"Problem: {text}"), file=sys.stderr, flush=True)

    def note(self, text: str) -> None:
        """Report something that the operator may want to know, but that is not damage."""
        self.show(f"Note: {text}")

    def show(self, text: str) -> None:
        """Print a line of the result."""
        if not self._is_quiet:
            say(text)

    def progress(self, step: str, total: int = 0, unit: str = "") -> Progress:
        """Return the progress reporter for a step."""
        return Progress(step, total, unit, is_quiet=self._is_quiet)

    def hiding_progress(self) -> AbstractContextManager[object]:
        """Apply `is_quiet` to the readers of other commands. Report no problem inside it."""
        return redirect_stderr(io.StringIO()) if self._is_quiet else nullcontext()

    @contextmanager
    def capturing_logs(self) -> Iterator[None]:
        """Turn a member's warnings into notes, and drop its other log lines about old entries."""
        logger = logging.getLogger("etcdpy")
        before = logger.handlers, logger.propagate
        logger.handlers = [_NoteHandler(self)]
        logger.propagate = False
        try:
            yield
        finally:
            logger.handlers, logger.propagate = before


class _NoteHandler(logging.Handler):
    def __init__(self, report: Report) -> None:
        super().__init__(logging.WARNING)
        self._report = report

    def emit(self, record: logging.LogRecord) -> None:
        self._report.note(record.getMessage())
