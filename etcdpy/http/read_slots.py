"""Lets a few large reads work at a time, the oldest first.

If 200 long lists advanced together, all would finish last, and their clients would hold 200 partial
responses. A slot is only for the server's own work: a read loses it as soon as it waits for its
client, and asks again for each further part. Only a very long response keeps its slot at first:
if one client's CPU is the bottleneck, all of its reads would otherwise begin, and none would end.
"""

from collections.abc import Hashable
from functools import partial
from heapq import heappop, heappush
from time import monotonic
from typing import Final, Protocol

from etcdpy.base.loop_protocol import Loop
from etcdpy.base.turns import Wait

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
        """Return None unless it waits for its client; then a value that changes as that reads."""


class Slot:
    """The place of one read in the order of all large reads."""

    __slots__ = ("client", "is_kept", "is_waiting", "number", "reader", "since_s")

    def __init__(self, reader: Reader, client: Hashable, number: int) -> None:
        self.reader: Reader | None = reader  # None once it has left
        self.client = client
        self.number = number
        self.is_waiting = False
        self.is_kept = False  # even while the read waits for its client
        self.since_s = 0.0


class ReadSlots:
    """The reads that work, and those that wait for their turn."""

    def __init__(self, loop: Loop) -> None:
        self._loop = loop
        self._entered_count = 0
        self._working: dict[Slot, Reader] = {}
        self._waiting: dict[Hashable, list[tuple[int, Slot]]] = {}  # a heap for each client
        self._is_serve_due = False

    def enter(self, reader: Reader, client: Hashable) -> Slot:
        """Return the place of a new read. Call `leave` when it ends."""
        self._entered_count += 1
        return Slot(reader, client, self._entered_count)

    def request(self, slot: Slot) -> None:
        """Let a read work. If the slot `is_waiting` afterwards, wait for `on_granted`."""
        assert slot.reader is not None
        self._working.pop(slot, None)
        if not self._waiting and len(self._working) < SLOTS_MAX:
            self._working[slot] = slot.reader
            return
        slot.is_waiting, slot.since_s = True, monotonic()
        heappush(self._waiting.setdefault(slot.client, []), (slot.number, slot))
        self._serve_soon()

    def begin_response(self, slot: Slot, size: int) -> None:
        """Note that a read begins to send a response of this size."""
        if size >= LONG_BYTES_MIN:
            slot.is_kept = True
            self._loop.call_later(size / LONG_BYTES_PER_S, partial(self._stop_keeping, slot))

    def _stop_keeping(self, slot: Slot) -> None:
        slot.is_kept = False
        self._serve_soon()

    def leave(self, slot: Slot) -> None:
        """Forget a read, whether it works or waits."""
        slot.reader, slot.is_waiting = None, False
        self._working.pop(slot, None)
        self._serve_soon()

    def list_waits(self) -> list[Wait]:
        """Return an entry for each read that waits, for monitoring."""
        now_s = monotonic()
        slots = (slot for heap in self._waiting.values() for _, slot in heap if slot.is_waiting)
        return [Wait(slot.client, 1, now_s - slot.since_s) for slot in slots]

    def _serve_soon(self) -> None:
        if self._waiting and not self._is_serve_due:
            self._is_serve_due = True
            self._loop.call_soon(self._serve)

    def _serve(self) -> None:
        self._is_serve_due = False
        for slot, reader in list(self._working.items()):
            if not slot.is_kept and reader.find_stall() is not None:
                del self._working[slot]
        granted = []
        while (chosen := self._pop_next()) is not None:
            if chosen.reader is not None:
                self._working[chosen] = chosen.reader
                granted.append(chosen)
        for slot in granted:
            slot.is_waiting = False
            if slot.reader is not None:
                slot.reader.on_granted()
        # A read may stall at any time. While it works, the loop does not sleep anyway.
        if not all(slot.is_kept for slot in self._working):
            self._serve_soon()

    def _pop_next(self) -> Slot | None:
        """Remove and return the oldest read of the clients without a slot, or else of all."""
        if not self._waiting or len(self._working) >= 2 * SLOTS_MAX:
            return None
        served = {slot.client for slot in self._working}
        client = min(self._waiting, key=lambda one: (one in served, self._waiting[one][0][0]))
        if client in served and len(self._working) >= SLOTS_MAX:
            return None
        _, slot = heappop(self._waiting[client])
        if not self._waiting[client]:
            del self._waiting[client]
        return slot
