"""Inbox: what has arrived for the next batch.

It is plain data: the driver's methods fill it at any time, and the loop's next batch takes it
whole.
"""

from collections.abc import Sequence

from etcdpy.consensus.messages import ConfChange, Message
from etcdpy.consensus.pump import Batch, EntriesRead, SnapshotReport

# One frame's proposals: as many as are applied in one slice, so that applying keeps up.
BATCH_PROPOSALS_MAX = 1_024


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
    def is_any(self) -> bool:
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
