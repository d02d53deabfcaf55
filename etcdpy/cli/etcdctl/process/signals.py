"""SIGINT and SIGTERM for commands that clean up before they exit."""

import signal
from collections.abc import Sequence

from etcdpy.client.core.cancellation import Cancellation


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

    def close(self) -> None:
        """Stop waking the main thread."""
        signal.set_wakeup_fd(self._previous_fd)

    def _on_signal(self, number: int, _: object) -> None:
        self.received.append(number)
        self.wakeup.set()
