"""The leader's view of each member's replication progress and in-flight appends.

    PROBE      one append at a time, because the end of the member's log is unknown
    REPLICATE  appends are pipelined, limited by Inflights
    SNAPSHOT   nothing is sent until the snapshot transfer succeeds or fails

An append in the PROBE state is called a probe. It has nothing to do with `leadership_probe`.

PROBE and REPLICATE also pause while entries for the member are being read from disk.

PROBE changes to REPLICATE when the probe is acknowledged. REPLICATE changes back on a rejection or
when the member is unreachable. Both change to SNAPSHOT when the entries that the member needs are
compacted. SNAPSHOT changes to PROBE when the transport reports the result, or to REPLICATE when the
member acknowledges an index from which the log can continue.
"""

from collections import deque
from dataclasses import dataclass
from enum import IntEnum
from typing import Final


class ProgressState(IntEnum):
    """How the leader replicates to a member."""

    PROBE = 0
    REPLICATE = 1
    SNAPSHOT = 2


# These aliases are for speed: evaluating `ProgressState.PROBE` costs as much as a function call.
PROBE: Final = ProgressState.PROBE
REPLICATE: Final = ProgressState.REPLICATE


class Inflights:
    """The appends that were sent but not yet acknowledged, limited by count and by size.

    Invariant: the last indexes ascend, and `size_bytes` is the total size. The last append may
    exceed the byte limit, because an oversized entry could otherwise never be sent.
    """

    __slots__ = ("_bytes_max", "_count_max", "_flights", "is_full", "size_bytes")

    def __init__(self, count_max: int, bytes_max: int) -> None:
        assert count_max > 0
        assert bytes_max > 0
        self._count_max = count_max
        self._bytes_max = bytes_max
        self._flights: deque[tuple[int, int]] = deque()  # last index and size
        self.size_bytes = 0
        self.is_full = False  # the next append must wait for an acknowledgement

    def __len__(self) -> int:
        return len(self._flights)

    def add(self, last_index: int, size_bytes: int) -> None:
        """Record an append whose last entry is at `last_index`."""
        flights = self._flights
        assert not self.is_full
        assert not flights or flights[-1][0] < last_index
        flights.append((last_index, size_bytes))
        self.size_bytes += size_bytes
        self.is_full = len(flights) >= self._count_max or self.size_bytes >= self._bytes_max

    def free_to(self, index: int) -> None:
        """Release the appends whose last entry is at or before `index`."""
        flights = self._flights
        while flights:
            last_index, size_bytes = flights[0]
            if last_index > index:
                break
            flights.popleft()
            self.size_bytes -= size_bytes
            self.is_full = self.size_bytes >= self._bytes_max

    def clear(self) -> None:
        """Release all appends."""
        self._flights.clear()
        self.size_bytes = 0
        self.is_full = False


@dataclass(slots=True)
class Reservation:
    """Keeps log entries for a member that is catching up from a snapshot; see `retention`.

    All fields except `silent_checks` are fixed when the reservation is made.
    """

    index: int  # the snapshot's index; later entries are kept
    last_index: int  # the log's last index
    appended_bytes: int  # the value of State.appended_bytes
    bytes_max: int  # the reservation ends when it keeps more than this
    silent_checks: int = 0  # consecutive quorum checks that found the member inactive


@dataclass(slots=True)
class Progress:
    """The leader's view of one member's log.

    Invariants: `match < next`; `match` never decreases within a term, because acknowledged entries
    are on the member's disk.
    """

    next: int  # the first index that the next append carries
    inflights: Inflights
    match: int = 0  # the highest index known to be on the member's disk, 0 for none
    state: ProgressState = PROBE
    pending_snapshot: int = 0  # the index of the snapshot in flight, 0 for none
    # Set when a snapshot is sent, and cleared when the member catches up.
    reservation: Reservation | None = None
    is_recent_active: bool = False  # has responded since the last quorum check
    checked_match: int = 0  # `match` at the last quorum check; see `stalled_disks`
    # In PROBE, send nothing now. A probe and `pause_until_response` set it. It is cleared when
    # `match` advances, at a rejection, and when a response shows that the probe should be repeated.
    is_probe_sent: bool = False
    probe_bytes: int = 0  # in PROBE: the size of the entries in the last probe
    reading: int = 0  # the first index being read from disk for this member, 0 for none
    commit_sent: int = 0  # the highest commit index sent to the member
    # `State.ticks` at the last heartbeat response that found the member behind. In REPLICATE, it
    # limits the empty appends that detect lost appends to one per tick.
    checked_tick: int = -1

    @property
    def is_paused(self) -> bool:
        """Whether an append to the member must wait."""
        if self.reading:
            return True
        if self.state is REPLICATE:
            return self.inflights.is_full
        if self.state is PROBE:
            return self.is_probe_sent
        return True

    def become_probe(self) -> None:
        """Switch to PROBE, continuing after `match` or after the snapshot that was sent."""
        floor = self.pending_snapshot if self.state is ProgressState.SNAPSHOT else 0
        self._become(PROBE)
        self.next = max(self.match, floor) + 1

    def become_replicate(self) -> None:
        """Switch to REPLICATE, continuing after `match`."""
        self._become(REPLICATE)
        self.next = self.match + 1

    def become_snapshot(self, index: int) -> None:
        """Switch to SNAPSHOT, waiting for the snapshot at `index` to arrive."""
        self._become(ProgressState.SNAPSHOT)
        self.pending_snapshot = index

    def fail_snapshot(self) -> None:
        """Return to PROBE after a failed snapshot transfer."""
        assert self.state is ProgressState.SNAPSHOT
        self.pending_snapshot = 0
        self.reservation = None
        self.become_probe()

    def pause_until_response(self) -> None:
        """In PROBE, send no append before the member's next response, as if one were in flight."""
        self.is_probe_sent = True

    def _become(self, state: ProgressState) -> None:
        self.state = state
        self.is_probe_sent = False
        self.probe_bytes = 0
        self.pending_snapshot = 0
        self.inflights.clear()

    def sent(self, last_index: int, entry_count: int, size_bytes: int) -> None:
        """Record that an append with entries up to `last_index` was sent."""
        if self.state is REPLICATE:
            if entry_count:
                self.next = last_index + 1
                self.inflights.add(last_index, size_bytes)
        else:
            assert self.state is PROBE
            self.is_probe_sent = True
            self.probe_bytes = size_bytes

    def maybe_update(self, index: int) -> bool:
        """Record that the member has all entries up to `index`; return whether `match` advanced."""
        has_advanced = self.match < index
        if has_advanced:
            self.match = index
            self.is_probe_sent = False
        if self.next <= index:
            self.next = index + 1
        return has_advanced

    def maybe_decrease(self, rejected: int, candidate: int) -> bool:
        """Lower `next` after the member rejected an append that followed index `rejected`.

        `candidate` is an index at which the logs may match. Return False if the rejection is stale,
        since responses can arrive late or out of order.
        """
        if self.state is REPLICATE:
            if rejected <= self.match:
                return False
            self.next = self.match + 1
            return True
        if self.next - 1 != rejected:
            return False
        # Go back to just after `candidate`, and at least one entry, but resend nothing up to
        # `match`.
        self.next = max(min(rejected, candidate + 1), self.match + 1)
        self.is_probe_sent = False
        return True
