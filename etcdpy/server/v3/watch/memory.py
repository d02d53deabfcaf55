"""Limits the memory of the events that are queued for all slow watch clients of a process.

Queued events are either *held* or *being sent*, and each kind has a total limit. One
connection gets only a part of each, so a single frozen client affects no other.

Held events can be read from the history again, unless it is compacted. At their limit, the streams
that hold the most drop theirs. At a connection's limit, its stalled streams do.

Events being sent cannot be dropped, because their message has begun. When their memory is short,
batches are sent in pieces. At their limit, streams wait before they send anything large, and
stalled streams are reset. Their clients resume after the last revision that they received.

No measure loses an event. Events that several streams share are counted once.
"""

from bisect import bisect_right
from collections import deque
from collections.abc import Callable
from itertools import accumulate
from typing import Final, NamedTuple

from etcdpy.base.balances import check_balance
from etcdpy.base.system import request_memory
from etcdpy.http.grpc.call_stalls import find_call_stall
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.sender import Sender
from etcdpy.http.http2.frames import INTERNAL_ERROR
from etcdpy.http.overload.stalls import CHECK_S, STALL_S, Resets, Stall
from etcdpy.mvcc.watch.events import event_revision
from etcdpy.server.v3.responses import PIECE_BYTES, KvList, ResponseBody

#: The limits on held events and on events being sent.
TOTAL_HELD_BYTES_MAX: Final = 64 * 1024 * 1024
TOTAL_SENDING_BYTES_MAX: Final = 192 * 1024 * 1024
CONNECTION_HELD_BYTES_MAX: Final = 32 * 1024 * 1024
CONNECTION_SENDING_BYTES_MAX: Final = 64 * 1024 * 1024
#: The memory for the bookkeeping of one held allocation. It is counted for each stream.
_HOLDER_BYTES: Final = 256
#: While memory is short, a batch is sent in pieces that end with the revision that reaches this
#: size. It exceeds `PIECE_BYTES`, so a piece is always queued, and the stream resumes after it.
PIECE_BYTES_MIN: Final = 64 * 1024
#: Every stream may queue this much without being counted, so small events are never delayed.
UNCOUNTED_BYTES: Final = 8 * 1024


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

    __slots__ = ("_user_bytes", "counts", "limit_bytes", "size_bytes")

    def __init__(self, limit_bytes: int, user_bytes: int) -> None:
        """`user_bytes` is added for each user of an allocation."""
        self.limit_bytes = limit_bytes
        self._user_bytes = user_bytes
        self.counts: dict[Allocation, int] = {}
        self.size_bytes = 0

    @property
    def is_full(self) -> bool:
        return self.size_bytes >= self.limit_bytes

    def change(self, allocation: Allocation, step: int) -> None:
        """Add a user of an allocation (`step` is 1) or remove one (`step` is -1)."""
        before = self.counts.pop(allocation, 0)
        self.size_bytes += step * self._user_bytes
        after = before + step
        if after:
            self.counts[allocation] = after
        if not before or not after:  # the first user has come, or the last one has left
            self.size_bytes += step * allocation.size_bytes


class _Total(_Account):
    """The account of all connections, with a part for each one that uses it."""

    __slots__ = ("_part_bytes_max", "parts")

    def __init__(self, limit_bytes: int, part_bytes_max: int, user_bytes: int) -> None:
        super().__init__(limit_bytes, user_bytes)
        self._part_bytes_max = part_bytes_max
        self.parts: dict[Sender, _Account] = {}

    def count(self, sender: Sender, allocation: Allocation, step: int) -> None:
        """Like `change`, for a stream of this connection."""
        part = self.parts.get(sender)
        if part is None:
            part = self.parts[sender] = _Account(self._part_bytes_max, self._user_bytes)
        part.change(allocation, step)
        self.change(allocation, step)
        if not part.counts:
            del self.parts[sender]


class WatchMemory:
    """Accounts for the watch memory of one member or proxy."""

    def __init__(self, later: Callable[[float, Callable[[], None]], object]) -> None:
        """`later` is the event loop's `call_later`."""
        self._later = later
        self._is_check_due = False
        # The limits shrink with those for requests and responses, if the process has little memory.
        scale = sum(request_memory.find_shares()) / request_memory.TOTAL_BYTES_MAX
        self.held = _Total(
            int(scale * TOTAL_HELD_BYTES_MAX), int(scale * CONNECTION_HELD_BYTES_MAX), _HOLDER_BYTES
        )
        self.sending = _Total(
            int(scale * TOTAL_SENDING_BYTES_MAX), int(scale * CONNECTION_SENDING_BYTES_MAX), 0
        )
        self.users: dict[StreamMemory, None] = {}
        self.waiting: dict[StreamMemory, None] = {}
        self.resets = Resets("watch stream")

    def check_later(self) -> None:
        """Schedule a check of the streams, because a limit is reached."""
        if not self._is_check_due:
            self._is_check_due = True
            self._later(CHECK_S, self._check)

    def _check(self) -> None:
        self._is_check_due = False
        if self.held.is_full:
            holders = [stream for stream in self.users if stream.held_bytes]
            total_bytes = sum(stream.held_bytes for stream in holders)
            for stream in holders:
                # The streams that hold at least the average drop their events.
                if stream.held_bytes * len(holders) >= total_bytes:
                    stream.drop_held()
        for stream in list(self.users):
            stream.check_progress()
        self.wake()
        if self.waiting or any(part.is_full for part in self.held.parts.values()):
            self.check_later()

    def wake(self) -> None:
        """Resume the streams that wait for memory, if there is any for them."""
        for stream in list(self.waiting):
            if stream in self.waiting and not stream.has_reached(1.0):
                del self.waiting[stream]
                stream.on_room()


class StreamMemory:
    """Tracks the memory that one watch stream uses.

    Call `release_sent` whenever the client has consumed data, and `close` when the stream ends.
    """

    __slots__ = (
        "_call", "_memory", "_sending", "_sending_bytes", "_sent_count", "_stall", "drop_held",
        "held_bytes", "on_room",
    )  # fmt: skip

    def __init__(self, memory: WatchMemory, call: Call) -> None:
        self._memory = memory
        self._call = call
        # The responses being sent, oldest first. Storing each last event keeps its `id()` valid.
        self._sending: deque[tuple[Allocation, bytes]] = deque()
        self._sending_bytes = 0
        self.held_bytes = 0
        self._sent_count = 0
        self._stall = Stall()
        # Called when memory is available again after `must_wait` returned True.
        self.on_room: Callable[[], None] = _do_nothing
        self.drop_held: Callable[[], None] = _do_nothing

    @property
    def is_short(self) -> bool:
        """Whether the rest of the memory for sending is saved for pieces of batches."""
        return self.has_reached(0.25)

    def has_reached(self, share: float) -> bool:
        """Return whether the events being sent fill this share of either of their limits."""
        total = self._memory.sending
        own = self._memory.sending.parts.get(self._call.sender)
        return total.size_bytes >= share * total.limit_bytes or (
            own is not None and own.size_bytes >= share * own.limit_bytes
        )

    def must_wait(self, size_bytes: int) -> bool:
        """Return whether sending events must wait for memory; if so, `on_room` is called later."""
        memory = self._memory
        if size_bytes + self._call.waiting_bytes <= UNCOUNTED_BYTES or not self.has_reached(1.0):
            return False
        memory.waiting[self] = None
        memory.check_later()
        return True

    def sendable_count(self, events: list[bytes]) -> int:
        """Return how many of the events to send now: all, or whole revisions that fill a piece."""
        if self.is_short:
            for index, size_bytes in enumerate(accumulate(map(len, events))):
                if size_bytes >= PIECE_BYTES_MIN:
                    revision = event_revision(events[index])
                    return bisect_right(events, revision, index, key=event_revision)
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
        self._memory.sending.count(self._call.sender, allocation, 1)
        self._memory.users[self] = None
        self._release_down_to(self._call.waiting_bytes)

    def release_sent(self) -> None:
        """Release the events that have been sent, and resume streams that wait for memory."""
        if self._sending:
            self._release_down_to(self._call.waiting_bytes)
            if self._memory.waiting and not self.has_reached(0.75):  # wake streams in bulk
                self._memory.wake()

    def _release_down_to(self, waiting_bytes: int) -> None:
        sending = self._sending
        while sending:
            allocation, _ = sending[0]
            if self._sending_bytes - allocation.size_bytes < waiting_bytes:
                break  # a part of the oldest response is still queued
            sending.popleft()
            self._sending_bytes -= allocation.size_bytes
            self._memory.sending.count(self._call.sender, allocation, -1)
        if not sending and not self.held_bytes:
            self._memory.users.pop(self, None)

    def hold(self, allocations: list[Allocation]) -> bool:
        """Count buffered events until `release`; return False if they exceed the memory limit.

        At the limit, a stream that holds nothing may still share the first of the allocations.
        """
        memory = self._memory
        for account in (memory.held, memory.held.parts.get(self._call.sender)):
            if not account or not account.is_full:
                continue
            if self.held_bytes or allocations[0] not in account.counts:
                memory.check_later()
                return False
        for allocation in allocations:
            self.held_bytes += allocation.size_bytes
            memory.held.count(self._call.sender, allocation, 1)
        memory.users[self] = None
        return True

    def release(self, allocations: list[Allocation]) -> None:
        """Stop counting held events."""
        for allocation in allocations:
            self.held_bytes -= allocation.size_bytes
            self._memory.held.count(self._call.sender, allocation, -1)
        self._release_down_to(self._call.waiting_bytes)

    def check_progress(self) -> None:
        """Drop the held events or reset the stream, if it is stalled and the memory is needed."""
        call = self._call
        memory = self._memory
        self._release_down_to(call.waiting_bytes)
        # A client may abandon one stream and go on using the connection. So while the stream's
        # window is closed, only its own progress counts.
        own_progress = (self._sent_count, call.waiting_bytes)
        progress = find_call_stall(call) if call.window > 0 else own_progress
        stalled_s = self._stall.check(progress)
        held = memory.held.parts.get(call.sender)
        if stalled_s and held is not None and held.is_full:
            self.drop_held()
        if stalled_s >= STALL_S and self._sending and memory.waiting and self.has_reached(1.0):
            memory.resets.add("other streams need its memory")
            call.reset(INTERNAL_ERROR)  # clients resume after this code, as after UNAVAILABLE

    def close(self) -> None:
        """Release all events that were being sent."""
        memory = self._memory
        # Break a reference cycle: these callbacks refer to the stream.
        self.on_room = self.drop_held = _do_nothing
        memory.waiting.pop(self, None)
        self._release_down_to(0)
        if not memory.users:
            is_counted = memory.held.size_bytes or memory.sending.size_bytes
            check_balance(not is_counted, "the memory of watch streams")


def _do_nothing() -> None:
    pass
