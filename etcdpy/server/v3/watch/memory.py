"""Limits the memory of events queued for slow watch clients, per connection and per process.

Queued events are either *held* or *being sent*. Held events can be read from the history again,
unless it is compacted. Events being sent cannot be dropped, because their message has begun.
As memory fills up, these measures apply in turn:

1. Batches are split into small pieces at revision boundaries, and stalled streams drop their held
events.
2. Streams wait before they send anything large.
3. While streams are waiting, those that have been stalled for long are reset. Their clients resume
after the last revision that they received.

No measure loses an event. Events that several streams share are counted once.
"""

import logging
from bisect import bisect_right
from collections import deque
from collections.abc import Callable
from typing import Final, NamedTuple

from etcdpy.base.balances import check_balance
from etcdpy.base.system import request_memory
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.sender import Sender
from etcdpy.http.http2.frames import INTERNAL_ERROR
from etcdpy.mvcc.watch.events import event_revision
from etcdpy.server.v3.responses import PIECE_BYTES, KvList, ResponseBody

log = logging.getLogger("etcdpy.etcdserver")

#: Limits on held events, per connection and in total.
CONNECTION_HELD_BYTES_MAX: Final = 32 * 1024 * 1024
TOTAL_HELD_BYTES_MAX: Final = 64 * 1024 * 1024
#: What it takes to count an allocation that a stream holds. Streams do not share this.
_HOLDER_BYTES: Final = 256
#: Limits on events being sent. Once usage reaches a quarter of either limit, batches are sent in
#: pieces.
CONNECTION_SENDING_BYTES_MAX: Final = 64 * 1024 * 1024
TOTAL_SENDING_BYTES_MAX: Final = 192 * 1024 * 1024
#: A piece is as large as the stream's window, within this range.
PIECE_BYTES_MIN: Final = 64 * 1024
PIECE_BYTES_MAX: Final = 1024 * 1024
#: Every stream may queue this much without being counted, so small events are never delayed.
UNCOUNTED_BYTES: Final = 8 * 1024
#: While memory is short, streams are checked at this interval.
CHECK_S: Final = 1.0
#: A stream that makes no progress in this many checks is reset if others need its memory.
STALLED_CHECKS_MAX: Final = 10


class Allocation(NamedTuple):
    """Identifies a list of events in memory.

    `identity` is the `id()` of the last event, so keep a reference to that event while the
    allocation is in use. `number` is the number of events. A copied response is not shared, and
    uses the `id()` of its `StreamMemory` and a sequence number instead. A delivery uses its own.
    """

    identity: int
    number: int
    size_bytes: int


def allocation_of(events: list[bytes], size_bytes: int) -> Allocation:
    """Return the allocation for a list of shared events. It is the same for all streams."""
    return Allocation(id(events[-1]), len(events), size_bytes)


class _Account:
    """The total size of a set of allocations, with each counted once."""

    __slots__ = ("_user_bytes", "counts", "size_bytes")

    def __init__(self, user_bytes: int) -> None:
        """`user_bytes` is added for each user of an allocation."""
        self._user_bytes = user_bytes
        self.counts: dict[Allocation, int] = {}
        self.size_bytes = 0

    def change(self, allocation: Allocation, step: int) -> None:
        before = self.counts.pop(allocation, 0)
        self.size_bytes += step * self._user_bytes
        if before + step:
            self.counts[allocation] = before + step
        if not before or not before + step:
            self.size_bytes += step * allocation.size_bytes


class _Usage:
    """The memory used by one connection, or by all of them."""

    __slots__ = ("held", "sending")

    def __init__(self) -> None:
        self.held = _Account(_HOLDER_BYTES)
        self.sending = _Account(0)


class WatchMemory:
    """Accounts for the watch memory of one member or proxy."""

    def __init__(self, later: Callable[[float, Callable[[], None]], object]) -> None:
        """`later` is the event loop's `call_later`."""
        self._later = later
        self._is_check_due = False
        # The limits shrink with those for requests and responses, if the process has little memory.
        self.scale = sum(request_memory.find_shares()) / request_memory.TOTAL_BYTES_MAX
        self.total = _Usage()
        self.connections: dict[Sender, _Usage] = {}  # only connections that use memory
        self.users: dict[StreamMemory, None] = {}
        self.waiting: dict[StreamMemory, None] = {}

    def count(self, sender: Sender, allocation: Allocation, step: int, *, is_held: bool) -> None:
        """Add an allocation to the accounts (`step` is 1) or remove it (`step` is -1)."""
        usage = self.connections.get(sender)
        if usage is None:
            usage = self.connections[sender] = _Usage()
        for each in (usage, self.total):
            (each.held if is_held else each.sending).change(allocation, step)
        if not usage.held.counts and not usage.sending.counts:
            del self.connections[sender]

    def check_later(self) -> None:
        """Schedule a check for stalled streams, because memory is short."""
        if not self._is_check_due:
            self._is_check_due = True
            self._later(CHECK_S, self._check)

    def _check(self) -> None:
        self._is_check_due = False
        is_short = self.total.held.size_bytes >= self.scale * TOTAL_HELD_BYTES_MAX
        is_short = is_short or bool(self.waiting)
        full = {
            sender
            for sender, usage in self.connections.items()
            if usage.held.size_bytes >= self.scale * CONNECTION_HELD_BYTES_MAX
        }
        for stream in list(self.users):
            stream.check_progress(must_drop=is_short or stream.sender in full)
        self.wake()
        if is_short or full:
            self.check_later()

    def wake(self) -> None:
        """Resume the streams that were waiting for memory and are now within their limits."""
        for stream in list(self.waiting):
            if stream in self.waiting and not stream.exceeds(1.0):
                del self.waiting[stream]
                stream.on_room()


class StreamMemory:
    """Tracks the memory that one watch stream uses.

    Call `release_sent` whenever the client has consumed data, and `close` when the stream ends.
    """

    __slots__ = (
        "_call", "_held_count", "_memory", "_progress", "_sending", "_sending_bytes",
        "_sent_before", "_sent_count", "_stalled_checks", "on_room", "on_stall",
    )  # fmt: skip

    def __init__(self, memory: WatchMemory, call: Call) -> None:
        self._memory = memory
        self._call = call
        # The responses being sent, oldest first. Storing each last event keeps its `id()` valid.
        self._sending: deque[tuple[Allocation, bytes]] = deque()
        self._sending_bytes = 0
        self._held_count = 0
        self._sent_count = 0
        self._progress = (0, 0)  # the stream's progress at the last check
        self._sent_before = 0  # the connection's `sent_count` at the last check
        self._stalled_checks = 0
        # Called when memory is available again after `must_wait` returned True.
        self.on_room: Callable[[], None] = _do_nothing
        self.on_stall: Callable[[], None] = _do_nothing  # called to drop the held events

    @property
    def sender(self) -> Sender:
        """The stream's connection."""
        return self._call.sender

    def exceeds(self, share: float) -> bool:
        """Return whether the events being sent have reached this fraction of either limit."""
        memory = self._memory
        share *= memory.scale
        if memory.total.sending.size_bytes >= share * TOTAL_SENDING_BYTES_MAX:
            return True
        own = memory.connections.get(self._call.sender)
        return own is not None and own.sending.size_bytes >= share * CONNECTION_SENDING_BYTES_MAX

    def must_wait(self, size_bytes: int) -> bool:
        """Return whether sending events must wait for memory; if so, `on_room` is called later."""
        if size_bytes + self._call.waiting_bytes <= UNCOUNTED_BYTES or not self.exceeds(1.0):
            return False
        self._memory.waiting[self] = None
        self._memory.check_later()
        return True

    def sendable_count(self, events: list[bytes], size_bytes: int) -> int:
        """Return how many of the events to send now: all, or whole revisions that fill a piece."""
        if size_bytes <= PIECE_BYTES_MIN or not self.exceeds(0.25):
            return len(events)
        left_bytes = min(max(self._call.window, PIECE_BYTES_MIN), PIECE_BYTES_MAX)
        for index, event in enumerate(events):
            left_bytes -= len(event)
            if left_bytes <= 0:
                return bisect_right(events, event_revision(event), index, key=event_revision)
        return len(events)

    def send(self, head: bytes, events: list[bytes]) -> None:
        """Send a WatchResponse; large events are not copied, because other streams share them."""
        size_bytes = sum(map(len, events))
        if size_bytes <= PIECE_BYTES:
            self._call.send(head + b"".join(events))
            self.charge_copied_response(size_bytes)
            return
        body = ResponseBody()
        body.add(head)
        body.parts.append(KvList(events))
        body.size += size_bytes
        self._call.send_parts(body.size, body.pieces())
        self._count_sent(allocation_of(events, size_bytes), events[-1])

    def charge_copied_response(self, size_bytes: int) -> None:
        """Count the response just passed to `Call.send` against the memory limits.

        It is counted only if more than UNCOUNTED_BYTES remain queued on the stream.
        """
        if self._call.waiting_bytes > UNCOUNTED_BYTES:
            self._count_sent(Allocation(id(self), self._sent_count, size_bytes), b"")

    def _count_sent(self, allocation: Allocation, last_event: bytes) -> None:
        self._sent_count += 1
        self._sending.append((allocation, last_event))
        self._sending_bytes += allocation.size_bytes
        self._memory.count(self._call.sender, allocation, 1, is_held=False)
        self._memory.users[self] = None
        self._release_down_to(self._call.waiting_bytes)

    def release_sent(self) -> None:
        """Release the events that have been sent, and resume streams that wait for memory."""
        if self._sending:
            self._release_down_to(self._call.waiting_bytes)
            if self._memory.waiting and not self.exceeds(0.75):  # wake streams in bulk
                self._memory.wake()

    def _release_down_to(self, waiting_bytes: int) -> None:
        sending = self._sending
        while sending and self._sending_bytes - sending[0][0].size_bytes >= waiting_bytes:
            allocation = sending.popleft()[0]
            self._sending_bytes -= allocation.size_bytes
            self._memory.count(self._call.sender, allocation, -1, is_held=False)
        if not sending and not self._held_count:
            self._memory.users.pop(self, None)

    def hold(self, allocations: list[Allocation]) -> bool:
        """Count buffered events until `release`; return False if they exceed the memory limit.

        At the limit, a stream that holds nothing may still share the first of the allocations.
        """
        memory, sender = self._memory, self._call.sender
        own = memory.connections.get(sender)
        shared = None if self._held_count else allocations[0]
        if _is_full(memory.total.held, shared, memory.scale * TOTAL_HELD_BYTES_MAX) or (
            own is not None and _is_full(own.held, shared, memory.scale * CONNECTION_HELD_BYTES_MAX)
        ):
            memory.check_later()
            return False
        self._held_count += 1
        for allocation in allocations:
            memory.count(sender, allocation, 1, is_held=True)
        memory.users[self] = None
        return True

    def release(self, allocations: list[Allocation]) -> None:
        """Stop counting held events."""
        self._held_count -= 1
        for allocation in allocations:
            self._memory.count(self._call.sender, allocation, -1, is_held=True)
        self._release_down_to(self._call.waiting_bytes)

    def check_progress(self, *, must_drop: bool) -> None:
        """Check whether the client has stalled; if so, drop the held events or reset the stream.

        `must_drop` says whether other streams need the memory of the held events.
        """
        call = self._call
        self._release_down_to(call.waiting_bytes)
        progress = (self._sent_count, call.waiting_bytes)
        # If the stream's window is open and the connection is sending, the stream is queued, not
        # stalled.
        is_queued = call.window > 0 and call.sender.sent_count != self._sent_before
        is_stalled = progress == self._progress and not is_queued
        self._progress, self._sent_before = progress, call.sender.sent_count
        self._stalled_checks = self._stalled_checks + 1 if is_stalled else 0
        if is_stalled and must_drop:
            self.on_stall()
        is_in_the_way = bool(self._sending) and bool(self._memory.waiting) and self.exceeds(1.0)
        if is_in_the_way and self._stalled_checks >= STALLED_CHECKS_MAX:
            log.warning("resetting a stalled watch stream because other streams need its memory")
            call.reset(INTERNAL_ERROR)  # clients resume after this code, as after UNAVAILABLE

    def close(self) -> None:
        """Release all events that were being sent."""
        # Break a reference cycle: these callbacks refer to the stream.
        self.on_room = self.on_stall = _do_nothing
        self._memory.waiting.pop(self, None)
        self._release_down_to(0)
        if not self._memory.connections:
            total = self._memory.total
            is_counted = total.held.size_bytes or total.sending.size_bytes
            check_balance(not is_counted, "the memory of watch streams")


def _is_full(account: _Account, shared: Allocation | None, size_max: float) -> bool:
    return account.size_bytes >= size_max and shared not in account.counts


def _do_nothing() -> None:
    pass
