"""The queue of input for the next batch.

The inbox is plain data. The driver's methods add to it at any time, and each batch drains it.
"""

from collections.abc import Sequence
from typing import NamedTuple

from etcdpy.consensus.messages import ConfChange, Entry, Message

# Limit for proposals per WAL write. It equals the number of entries applied at a time, so that
# applying keeps up.
BATCH_PROPOSALS_MAX = 1_024


class SnapshotReport(NamedTuple):
    """The result of sending a snapshot to member `to`."""

    to: int
    is_ok: bool


class EntriesRead(NamedTuple):
    """Entries read from disk for member `to`, starting at `low`; empty if the read failed."""

    to: int
    low: int
    entries: Sequence[Entry]


class Batch(NamedTuple):
    """The input that has arrived since the last batch."""

    messages: Sequence[Message] = ()
    tick_count: int = 0
    proposals: Sequence[bytes] = ()
    changes: Sequence[ConfChange] = ()
    reads: Sequence[int] = ()  # tokens; each gets a ReadState with its read index
    transfer_to: int = 0  # 0 if no leadership transfer is requested
    unreachable: Sequence[int] = ()  # members to which messages may have been lost
    snapshot_reports: Sequence[SnapshotReport] = ()
    must_campaign: bool = False
    entries_read: Sequence[EntriesRead] = ()


class Inbox:
    """Input for the next batch. The driver fills the fields and enforces their limits."""

    def __init__(self) -> None:
        self.proposals: list[bytes] = []
        self.proposals_bytes = 0
        self._clear()

    def _clear(self) -> None:
        """Clear everything except the proposals."""
        self.messages: list[Message] = []
        self.tick_count = 0  # more than one only while a batch is being written
        self.ticks_ahead = 0
        self.changes: list[ConfChange] = []
        self.transfer_to = 0
        self.must_campaign = False
        self.unreachable: list[int] = []
        self.snapshot_reports: list[SnapshotReport] = []
        self.entries_read: list[EntriesRead] = []

    @property
    def has_input(self) -> bool:
        """Whether any input is queued."""
        if self.messages or self.proposals or self.changes or self.snapshot_reports:
            return True
        if self.transfer_to or self.unreachable or self.entries_read:
            return True
        return self.must_campaign or self.tick_count > 0 or self.ticks_ahead > 0

    def take(self, read_tokens: Sequence[int]) -> Batch:
        """Remove and return the queued input, with at most BATCH_PROPOSALS_MAX proposals."""
        proposals = self.proposals
        batch = Batch(
            self.messages,
            min(self.tick_count, 1) + self.ticks_ahead,
            proposals[:BATCH_PROPOSALS_MAX],
            self.changes,
            read_tokens,
            self.transfer_to,
            self.unreachable,
            self.snapshot_reports,
            self.must_campaign,
            self.entries_read,
        )
        self._clear()
        self.proposals = proposals[BATCH_PROPOSALS_MAX:]
        self.proposals_bytes = sum(len(data) for data in self.proposals)
        return batch
