"""Signals for commands that clean up before they exit."""

import signal
from collections.abc import Iterable, Sequence
from typing import Final

from etcdpy.client.core.cancellation import Cancellation

#: The signals that suspend a process and can be caught.
SUSPENDING: Final = frozenset({signal.SIGTSTP, signal.SIGTTIN, signal.SIGTTOU})
#: The signals that end a process and can be caught. Those of a crash are left out, because the
#: faulty instruction would run again forever.
ENDING: Final = frozenset(signal.valid_signals()).difference(
    SUSPENDING,
    (signal.SIGKILL, signal.SIGSTOP),
    (signal.SIGCHLD, signal.SIGCONT, signal.SIGURG, signal.SIGWINCH),
    (signal.SIGBUS, signal.SIGFPE, signal.SIGILL, signal.SIGSEGV),
)


class Signals:
    """Records signals in `received` and sets `wakeup`.

    The handlers raise no exception, so a second signal cannot interrupt the clean-up that the first
    one started. For the same reason, the handlers stay installed after `close`.
    """

    def __init__(self, numbers: Sequence[int] = (signal.SIGINT, signal.SIGTERM)) -> None:
        self.received: list[int] = []
        self.wakeup = Cancellation()
        # The kernel may deliver a signal to any thread, but only the main thread runs handlers.
        self._previous_fd = signal.set_wakeup_fd(self.wakeup.wakeup_fd, warn_on_full_buffer=False)
        for number in numbers:
            signal.signal(number, self._on_signal)

    def catch(self, numbers: Iterable[int]) -> None:
        """Also record these signals, except those that are ignored, as SIGHUP is under nohup."""
        for number in numbers:
            if signal.getsignal(number) == signal.SIG_DFL:
                signal.signal(number, self._on_signal)

    def release(self, numbers: Iterable[int]) -> None:
        """Undo `catch`."""
        for number in numbers:
            if signal.getsignal(number) == self._on_signal:
                signal.signal(number, signal.SIG_DFL)

    def close(self) -> None:
        """Stop waking the main thread."""
        signal.set_wakeup_fd(self._previous_fd)

    def _on_signal(self, number: int, _: object) -> None:
        self.received.append(number)
        self.wakeup.set()
