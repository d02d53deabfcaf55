"""The writes of clients that wait for room in the `WriteWindow`, in a fair queue.

A write that waits here has not been proposed, so it is certainly not applied if it is rejected or
dropped. The member's own proposals count towards the window, but never wait.
"""

from collections.abc import Callable, Hashable
from typing import Any, Final, Protocol

from etcdpy.base.balances import check_balance
from etcdpy.base.error_texts import RAFT_INTERNAL, TOO_MANY, TOO_MANY_REQUESTS
from etcdpy.base.errors import EtcdError
from etcdpy.base.fair_queue import FairQueue
from etcdpy.cluster.apply.applier import EntryApplier
from etcdpy.cluster.apply.write_window import WRITE_BYTES, WriteWindow

QUEUED_COUNT_MAX: Final = 16_384
#: A write up to this size goes before the larger ones of its client's other connections.
SMALL_BYTES_MAX: Final = 16 * 1024
#: The part of its time that a write may spend waiting. The rest is for the round trip, and for the
#: delays that the member cannot see. Without it, all writes would end too late under overload.
_WAITING_SHARE: Final = 0.75
#: After this time without progress, one more write is proposed.
_STALL_S: Final = 0.5
#: A proposal is late this long before its timeout, which is after two election timeouts.
_LATE_S: Final = 5.0
#: A write that is in time clears `late_s` only once no proposal has been late for this long.
#: Otherwise a rare fast write would hide the late ones.
_CALM_S: Final = 20.0


class Write(Protocol):
    """A client's write that has not been proposed. No method may raise."""

    def is_abandoned(self) -> bool:
        """Return whether the client no longer waits for the result."""

    def start(self) -> None:
        """Propose the write, or respond with the error that prevents it."""

    def reject(self, error: EtcdError) -> None:
        """Respond with the error."""


#: A write, its size, and the loop time after which it is rejected.
_Queued = tuple[Write, int, float]


class WriteQueue:
    """Propose a client's write directly if `has_room_for`, and otherwise `add` it."""

    def __init__(
        self,
        applier: EntryApplier,
        now_s: Callable[[], float],
        soon: Callable[[Callable[[], None]], object],
        *,
        timeout_s: float,
        bytes_max: int,
    ) -> None:
        """`timeout_s` is that of a proposal, and `bytes_max` limits the size of the queue."""
        self._applier = applier
        self._now_s = now_s
        self._soon = soon
        self._timeout_s = timeout_s
        self._bytes_max = bytes_max
        self.window = WriteWindow()
        self.waiting: FairQueue[_Queued] = FairQueue()
        self.waiting_count = 0  # cheaper to read than the length of `waiting`
        #: Whether `advance` has work. Without load, it only samples the round trip after a tick.
        self.is_active = True
        self.refusal = ""  # why v2's clients must send their writes to another member, if they must
        self._waiting_bytes = 0
        self.reserved_bytes = 0  # of the writes that wait for the quorum before they come here
        self._measured_bytes = 1  # `applier.proposed_bytes` with the write that is being timed
        self._was_full = False  # whether the window was full when that write was proposed
        self._moved_s = 0.0  # when a write last left the queue, or entered the empty one
        #: The first and the last time at which a proposal was late, since one was last in time.
        self.late_s: tuple[float, float] | None = None
        self._late_bytes = 0  # `applier.proposed_bytes` at that last time

    def has_room_for(self, command: Any) -> bool:
        """Return whether a client's command need not wait."""
        applier = self._applier
        used_bytes = applier.proposed_bytes - applier.settled_bytes
        if used_bytes < self.window.size_bytes and not self.waiting_count:
            return True
        return applier.has_priority is not None and applier.has_priority(command)

    def reserve(self, size_bytes: int) -> None:
        """Count a write against the limit until `unreserve`, while it waits for the quorum.

        Small writes are always accepted, and the queued ones are not considered, so that a busy
        client cannot lock others out. Raises: EtcdError (TOO_MANY_REQUESTS).
        """
        if size_bytes > SMALL_BYTES_MAX and self.reserved_bytes > self._bytes_max:
            self._applier.rejected_count += 1
            raise EtcdError(TOO_MANY_REQUESTS, TOO_MANY)
        self.reserved_bytes += size_bytes

    def unreserve(self, size_bytes: int) -> None:
        """Undo `reserve`."""
        self.reserved_bytes -= size_bytes

    def add(
        self,
        client: Hashable,
        connection: Hashable,
        write: Write,
        size_bytes: int,
        deadline: tuple[float, float] | None = None,
    ) -> None:
        """Queue or reject a write. `deadline` is the client's timeout and the time used."""
        if not self._was_full:  # the first writes of a burst say nothing about the window's effect
            self._measure_last()
        waiting = self.waiting
        applier = self._applier
        count_max = min(QUEUED_COUNT_MAX, applier.pending_max - applier.pending_count)
        used_bytes = self._waiting_bytes + self.reserved_bytes
        is_full = self.waiting_count >= count_max or used_bytes > self._bytes_max
        if is_full and waiting.is_long(client, connection):
            self._reject(write)
            return
        patience_s = self._timeout_s
        if deadline is not None:
            timeout_s, used_s = deadline
            usable_s = min(timeout_s * _WAITING_SHARE, timeout_s - self.window.round_trip_s)
            # One slow round trip must not reject everything that follows it.
            patience_s = min(patience_s, max(usable_s, timeout_s / 4) - used_s)
        now_s = self._now_s()
        if not self.waiting_count:
            self._moved_s = now_s
        queued = write, size_bytes, now_s + patience_s
        waiting.add(client, connection, queued, is_quiet=size_bytes <= SMALL_BYTES_MAX)
        self.waiting_count += 1
        self._waiting_bytes += size_bytes
        if is_full:
            # Reject a write of the longest queue, so that a busy client cannot lock others out.
            self._reject(self._dequeue(waiting.pop_excess()))

    def advance(self) -> None:
        """Handle applied entries, if `is_active`: measure the round trip and refill the window."""
        applier = self._applier
        if applier.applied_bytes >= self._measured_bytes:
            proposed_s = applier.applied_deadline_s - self._timeout_s
            self.window.adapt(self._now_s() - proposed_s, was_full=self._was_full)
            self._measured_bytes = applier.proposed_bytes + 1
            self.is_active = self._was_full = False
        if self.waiting_count:
            self._release()
            if not self._was_full:
                self._measure_last()

    def _measure_last(self) -> None:
        self._measured_bytes = max(self._applier.proposed_bytes, self._applier.applied_bytes + 1)
        self.is_active = self._was_full = True

    def reopen(self) -> None:
        """Empty the window, because some proposals that the previous leader lost are not resent."""
        self._applier.settled_bytes = self._applier.proposed_bytes
        self._soon(self._release)  # the caller is in the middle of Raft's update

    def tick(self) -> None:
        """Reject the writes that cannot wait any longer, and use the room of expired proposals."""
        self.is_active = True
        applier = self._applier
        now_s = self._now_s()
        if applier.find_due(now_s + _LATE_S) and not applier.is_entry_in_progress:
            first_late_s = self.late_s[0] if self.late_s else now_s
            self.late_s = (first_late_s, now_s)
            self._late_bytes = applier.proposed_bytes
        elif self.late_s and applier.applied_bytes > self._late_bytes:
            _, last_late_s = self.late_s
            if now_s - last_late_s > _CALM_S:
                self.late_s = None
        if not self.waiting_count:
            return
        # Reject the writes that are past their deadline, or that their client has abandoned.
        for queued in self.waiting.pop_while(
            lambda write: write[2] < now_s or write[0].is_abandoned()
        ):
            self._reject(self._dequeue(queued))
        # Forwarded proposals can be lost. The result of a later one then frees their room.
        if self.waiting_count and now_s - self._moved_s > _STALL_S + 2 * self.window.round_trip_s:
            self._release_next(now_s)
        self._release()

    def fail_all(self, cause: bytes) -> None:
        """Fail all waiting writes, because the member is stopping."""
        while self.waiting_count:
            self._dequeue(self.waiting.pop()).reject(EtcdError(RAFT_INTERNAL, cause))

    def _release(self) -> None:
        applier = self._applier
        now_s = self._now_s()
        while self.waiting_count and (
            applier.proposed_bytes - applier.settled_bytes < self.window.size_bytes
        ):
            self._release_next(now_s)

    def _release_next(self, now_s: float) -> None:
        queued = self.waiting.pop()
        write = self._dequeue(queued)
        _, size_bytes, deadline_s = queued
        if deadline_s < now_s or write.is_abandoned():
            self._reject(write)
        else:
            self.waiting.charge(WRITE_BYTES + size_bytes)
            self._moved_s = now_s
            write.start()

    def _dequeue(self, queued: _Queued) -> Write:
        write, size_bytes, _deadline_s = queued
        self.waiting_count -= 1
        self._waiting_bytes -= size_bytes
        if not self.waiting_count:
            check_balance(not self._waiting_bytes and not self.waiting, "the write queue")
        return write

    def _reject(self, write: Write) -> None:
        if not write.is_abandoned():
            self._applier.rejected_count += 1
            write.reject(EtcdError(TOO_MANY_REQUESTS, TOO_MANY))
