"""`select.poll`, also in a program where eventlet has removed it."""

import os
import select
from contextlib import ExitStack
from typing import Final, Protocol

POLLIN: Final[int] = getattr(select, "POLLIN", 1)
POLLOUT: Final[int] = getattr(select, "POLLOUT", 4)


class Poller(Protocol):
    """The part of a `select.poll` object that the client uses."""

    def register(self, number: int, events: int, /) -> None:
        """Wait for these events of a descriptor."""

    def poll(self, timeout_ms: float | None, /) -> list[tuple[int, int]]:
        """Return the descriptors that are ready, with their events."""


def new_poller() -> Poller:
    """Return a poller. A program may be monkey-patched after it has imported this module."""
    return select.poll() if hasattr(select, "poll") else _SelectPoller()


class _SelectPoller:
    """Waits with `select.select`, in which eventlet lets other green threads run."""

    def __init__(self) -> None:
        self._events: dict[int, int] = {}

    def register(self, number: int, events: int, /) -> None:
        self._events[number] = events

    def poll(self, timeout_ms: float | None, /) -> list[tuple[int, int]]:
        with ExitStack() as stack:
            # eventlet allows one waiter for each descriptor, but threads share the wake-up pipe.
            originals = {}
            for number in self._events:
                copy = os.dup(number)
                originals[copy] = number
                stack.callback(os.close, copy)
            readers = [copy for copy, number in originals.items() if self._events[number] & POLLIN]
            writers = [copy for copy, number in originals.items() if self._events[number] & POLLOUT]
            timeout_s = None if timeout_ms is None else timeout_ms / 1000
            readable, writable, _ = select.select(readers, writers, [], timeout_s)
        ready = []
        for copy in {*readable, *writable}:
            events = POLLIN if copy in readable else 0
            if copy in writable:
                events |= POLLOUT
            ready.append((originals[copy], events))
        return ready
