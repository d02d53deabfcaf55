"""A base class for work that runs in a thread during a `with` block."""

import threading
from abc import ABC, abstractmethod
from types import TracebackType
from typing import Self


class Background(ABC):
    """A thread that starts when the block is entered and is joined when it is left."""

    def __init__(self) -> None:
        self._ending = threading.Event()  # asks `_run` to return
        self._thread = threading.Thread(target=self._run, daemon=True)

    @abstractmethod
    def _run(self) -> None:
        """Work until `_ending` is set."""

    def _ended(self) -> None:  # noqa: B027  # most have nothing to do then
        """Clean up after the thread has finished."""

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._ending.set()
        self._thread.join()
        self._ended()
