"""Inbox: what has arrived for the next batch.

It is plain data: the driver's methods fill it at any time, and the loop's next batch takes it
whole.
"""

from collections.abc import Sequence
from typing import NamedTuple

from etcdpy.consensus.messages import ConfChange, Entry, Message

# One frame's proposals: as many as are applied in one slice, so that applying keeps up.
BATCH_PROPOSALS_MAX = 1_024


class SnapshotReport(NamedTuple):
    """How the sending of a snapshot to `to` ended."""

    to: int
    is_ok: bool


class EntriesRead(NamedTuple):
    """What was read for `to` from `low` on, nothing if it could not be read."""

    to: int
    low: int
    entries: Sequence[Entry]


class Batch(NamedTuple):
    """All that has arrived since the last batch."""

    messages: Sequence[Message] = ()
    tick_count: int = 0
    proposals: Sequence[bytes] = ()
    changes: Sequence[ConfChange] = ()
    reads: Sequence[int] = ()  # tokens; a ReadState will tell at which index each is current
    transfer_to: int = 0  # 0: no transfer is asked for
    unreachable: Sequence[int] = ()  # members to which messages may have been lost
    snapshot_reports: Sequence[SnapshotReport] = ()
    must_campaign: bool = False
    entries_read: Sequence[EntriesRead] = ()


class Inbox:
    """Filled field by field, emptied by `take`.  Its bounds are those of who fills it."""

    def __init__(self) -> None:
        self.proposals: list[bytes] = []
        self.proposals_bytes = 0
        self._clear()

    def _clear(self) -> None:
        """Forget all but proposals."""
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
        """Whether anything has come."""
        if self.messages or self.proposals or self.changes or self.snapshot_reports:
            return True
        if self.transfer_to or self.unreachable or self.entries_read:
            return True
        return self.must_campaign or self.tick_count > 0 or self.ticks_ahead > 0

    def take(self, read_tokens: Sequence[int]) -> Batch:
        """Return all that has come, of proposals as many as one batch may have."""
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
