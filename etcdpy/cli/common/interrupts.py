"""Lets a command clean up before a signal terminates it."""

import signal
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


@contextmanager
def unwinding_on_signals() -> Iterator[None]:
    """Leave the block when a signal arrives, and then let it act. Use it in the main thread."""
    received = list[int]()

    def interrupt(number: int, _: object) -> None:
        received.append(number)
        if len(received) == 1:  # a second signal must not interrupt the clean-up
            raise KeyboardInterrupt

    previous = {
        number: signal.signal(number, interrupt)
        for number in _SIGNALS
        # An ignored signal stays ignored, such as SIGHUP under nohup.
        if signal.getsignal(number) != signal.SIG_IGN
    }
    try:
        yield
    finally:
        for number, handler in previous.items():
            signal.signal(number, handler)
        if received:
            signal.raise_signal(received[0])
