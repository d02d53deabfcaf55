"""Interrupts a blocking call in the main thread, as Ctrl-C does."""

import signal
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from types import FrameType

import pytest

REPEAT_S = 0.02


@contextmanager
def interrupted(wait: Callable[[], object]) -> Iterator[None]:
    """Expect the block to end with the KeyboardInterrupt that it gets once `wait` has returned."""
    is_over = threading.Event()

    def handle(_: int, frame: FrameType | None) -> None:
        # Elsewhere this may be a weak reference's callback, whose exceptions Python discards.
        if frame and frame.f_globals["__name__"].startswith("etcdpy.") and not is_over.is_set():
            is_over.set()
            raise KeyboardInterrupt

    def send() -> None:
        wait()
        while not is_over.is_set():
            signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)
            is_over.wait(REPEAT_S)

    previous = signal.signal(signal.SIGUSR1, handle)
    try:
        with ThreadPoolExecutor(1) as thread:
            sending = thread.submit(send)
            try:
                with pytest.raises(KeyboardInterrupt):
                    yield
            finally:
                is_over.set()
        sending.result()
    finally:
        signal.signal(signal.SIGUSR1, previous)
