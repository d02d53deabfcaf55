"""The live screen: redraws after each report, key and change of the window's size.

Reports are fetched in a second thread, so that keys work while no member responds.
"""

import os
import select
import signal
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from time import monotonic
from typing import Final, NamedTuple

from etcdpy.cli.etcdctl.client.connection import Client
from etcdpy.cli.etcdctl.commands.top.screen import Screen
from etcdpy.cli.etcdctl.commands.top.source import Document, ReportSource, is_transient
from etcdpy.cli.etcdctl.commands.top.table import safe_text
from etcdpy.cli.etcdctl.commands.top.view import Line, Style, render_screen
from etcdpy.cli.etcdctl.errors import CtlError
from etcdpy.cli.etcdctl.process.signals import Signals
from etcdpy.client.core.cancellation import Cancellation

#: The values of `--sort`, by the key that selects each.
SORT_KEYS: Final = {
    "r": "requests",
    "w": "writes",
    "b": "bytes",
    "t": "time",
    "a": "watchers",
    "l": "limited",
}
_HELP: Final = "q quit   sort: " + "  ".join(f"{key} {name}" for key, name in SORT_KEYS.items())
_ENDING: Final = (
    signal.SIGINT,
    signal.SIGTERM,
    signal.SIGHUP,
    signal.SIGQUIT,
    signal.SIGUSR1,
    signal.SIGUSR2,
    signal.SIGALRM,
)
#: `select` rejects a timeout that is much longer.
_WAIT_MAX_S: Final = 86400.0
_STDIN: Final = 0
_CTRL_D: Final = "\x04"


class Settings(NamedTuple):
    """The flags that say what to fetch, and how often."""

    rows_max: int
    sort: str
    interval_s: float


class LiveView:
    """One session on the terminal, which starts with the report `first`."""

    def __init__(self, source: ReportSource, settings: Settings, first: Document) -> None:
        self._source = source
        self._settings = settings
        self._report = first
        # The order of `_report`. `_settings` has the order of the next report.
        self._sort = settings.sort
        self._problem = ""  # why `_report` is outdated
        self._due_s = monotonic() + settings.interval_s
        self._screen = Screen()
        self._signals = Signals((*_ENDING, signal.SIGWINCH, signal.SIGTSTP, signal.SIGCONT))

    def run(self, client: Client) -> None:
        """Show reports until the user quits or a signal arrives. Raises: CtlError."""
        cancellation = client.transport.cancellation = Cancellation()
        with ExitStack() as steps:  # run in reverse order
            steps.callback(cancellation.close)
            steps.callback(self._signals.wakeup.close)
            steps.callback(self._signals.close)
            fetcher = steps.enter_context(ThreadPoolExecutor(1))
            steps.callback(cancellation.set)
            steps.callback(self._screen.leave)
            self._screen.enter()
            ending = self._loop(fetcher)
        if ending not in (None, signal.SIGINT):
            _take_default_action(ending)

    def _loop(self, fetcher: ThreadPoolExecutor) -> int | None:
        """Return the signal that ended the session, or None if the user quit."""
        pending: Future[Document] | None = None
        sort = self._sort
        wakeup = self._signals.wakeup
        while (ending := self._handle_signals()) is None:
            if pending is not None and pending.done():
                self._accept(pending, sort)
                pending = None
            if pending is None and monotonic() >= self._due_s:
                rows_max, sort, interval_s = self._settings
                self._due_s = monotonic() + interval_s
                pending = fetcher.submit(self._source.fetch, rows_max, sort)
                pending.add_done_callback(lambda _: wakeup.wake())
            self._draw()
            wait_s = _WAIT_MAX_S if pending else min(max(0, self._due_s - monotonic()), _WAIT_MAX_S)
            readable, _, _ = select.select([_STDIN, wakeup.fileno()], [], [], wait_s)
            wakeup.drain()
            if _STDIN in readable and not self._handle_keys(os.read(_STDIN, 256)):
                return None
        return ending

    def _accept(self, fetched: Future[Document], sort: str) -> None:
        try:
            self._report = fetched.result()
            self._sort = sort
            self._problem = ""
        except CtlError as error:
            if not is_transient(error):
                raise
            self._problem = safe_text(str(error))

    def _handle_signals(self) -> int | None:
        """Return the first signal that ends the session, if there is one."""
        received = self._signals.received
        while received:
            number = received.pop(0)
            if number in _ENDING:
                return number
            if number == signal.SIGTSTP:
                self._screen.leave()
                _take_default_action(number)
            if number != signal.SIGWINCH:  # the shell has had the terminal meanwhile
                self._screen.enter()
        return None

    def _handle_keys(self, typed: bytes) -> bool:
        """Return False if the user quit or the terminal was closed."""
        # An escape sequence, as of an arrow key, may end in any letter.
        keys = typed.partition(b"\x1b")[0].decode("latin-1")
        for key in keys:
            if key in SORT_KEYS:
                self._settings = self._settings._replace(sort=SORT_KEYS[key])
                self._due_s = 0.0
        has_quit = any(key in ("q", "Q", _CTRL_D) for key in keys)
        return bool(typed) and not has_quit

    def _draw(self) -> None:
        width, height = self._screen.size
        lines = render_screen(self._report, self._sort, width, height - 1)
        lines += [Line()] * (height - 1 - len(lines))
        if self._problem:
            lines.append(Line(f"q quit   Outdated, retrying: {self._problem}", Style.PROBLEM))
        else:
            lines.append(Line(_HELP, Style.HINT))
        self._screen.draw(lines, width)


def _take_default_action(number: int) -> None:
    """Let a signal end or suspend the process, so that the shell sees what happened."""
    handler = signal.signal(number, signal.SIG_DFL)
    signal.raise_signal(number)
    signal.signal(number, handler)
