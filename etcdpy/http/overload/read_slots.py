"""Lets a few large reads work at a time, the oldest first.

If 200 long lists advanced together, all would finish last, and their clients would hold 200 partial
responses. A slot is only for the server's own work: a read loses it as soon as it waits for its
client, and asks again for each further part. Only a very long response keeps its slot at first:
if one client's CPU is the bottleneck, all of its reads would otherwise begin, and none would end.
"""

from collections.abc import Hashable
from functools import partial
from time import monotonic
from typing import Final, Protocol

from etcdpy.base.fair_queue import Wait
from etcdpy.base.loop_protocol import Loop

#: The large reads that work at once. As many again are kept for clients that have no slot.
SLOTS_MAX: Final = 4
#: A response of this size keeps its slot for as long as the server would need to send it at this
#: rate. Such responses therefore begin about as fast as the server could finish them.
LONG_BYTES_MIN: Final = 16 * 1024 * 1024
LONG_BYTES_PER_S: Final = 100 * 1024 * 1024


class Reader(Protocol):
    """A read that may have to wait for a resource. Its methods must not raise."""

    def on_granted(self) -> None:
        """Continue, because what it has waited for is granted."""

    def find_stall(self) -> Hashable:
        """Return a value that changes as the client reads, or None unless the read awaits it."""


class ReadSlots:
    """The reads that work, and those that wait for their turn. Their claims limit their number."""

    def __init__(self, loop: Loop) -> None:
        self._loop = loop
        # The client of each large read, the oldest read first.
        self._clients: dict[Reader, Hashable] = {}
        self.waiting: dict[Reader, float] = {}  # with the time of the request
        self._working: set[Reader] = set()
        self._long: set[Reader] = set()  # these keep their slots while they wait for their clients
        self._is_serve_due = False

    def request(self, reader: Reader, client: Hashable) -> None:
        """Let a read work. If it is `waiting` afterwards, wait for `on_granted`."""
        self._clients[reader] = client
        self._working.discard(reader)
        if not self.waiting and len(self._working) < SLOTS_MAX:
            self._working.add(reader)
        else:
            self.waiting[reader] = monotonic()
            self._serve_soon()

    def begin_response(self, reader: Reader, size: int) -> None:
        """Note that a read begins to send a response of this size."""
        if size >= LONG_BYTES_MIN:
            self._long.add(reader)
            self._loop.call_later(size / LONG_BYTES_PER_S, partial(self._stop_keeping, reader))

    def _stop_keeping(self, reader: Reader) -> None:
        self._long.discard(reader)
        self._serve_soon()

    def leave(self, reader: Reader) -> None:
        """Forget a read, if it has requested a slot."""
        if reader in self._clients:
            del self._clients[reader]
            self.waiting.pop(reader, None)
            self._working.discard(reader)
            self._serve_soon()

    def list_waits(self) -> list[Wait]:
        """Return an entry for each read that waits, for monitoring."""
        now_s = monotonic()
        return [
            Wait(self._clients[reader], 1, now_s - at_s) for reader, at_s in self.waiting.items()
        ]

    def _serve_soon(self) -> None:
        if self.waiting and not self._is_serve_due:
            self._is_serve_due = True
            self._loop.call_soon(self._serve)

    def _serve(self) -> None:
        self._is_serve_due = False
        short = self._working - self._long
        stalled = {reader for reader in short if reader.find_stall() is not None}
        self._working -= stalled
        granted = []
        while (reader := self._find_next()) is not None:
            del self.waiting[reader]
            self._working.add(reader)
            granted.append(reader)
        # Notify them only now, because a reader may request its next slot at once.
        for reader in granted:
            reader.on_granted()
        # Check again, because a working read may stall at any time. The loop is busy anyway.
        if self._working - self._long:
            self._serve_soon()

    def _find_next(self) -> Reader | None:
        """Return the oldest read of the clients without a slot, or else of all, if it may work."""
        if len(self._working) >= 2 * SLOTS_MAX:
            return None
        served = {self._clients[reader] for reader in self._working}
        waiting = [reader for reader in self._clients if reader in self.waiting]
        for reader in waiting:
            if self._clients[reader] not in served:
                return reader
        if waiting and len(self._working) < SLOTS_MAX:
            return waiting[0]
        return None
