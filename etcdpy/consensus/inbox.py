"""The queue of input for the next batch.

The inbox is plain data. The driver's methods add to it at any time, and each batch drains it.
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from etcdpy.consensus.messages import APPEND, ConfChange, Entry, Message

# Limit for proposals per WAL write. It equals the number of entries applied at a time, so that
# applying keeps up.
BATCH_PROPOSALS_MAX = 1_024
# A batch ends with the proposal or append that reaches this size, because encoding and sending a
# batch blocks the event loop for about 6 ms per MiB. It is less than is applied at a time.
BATCH_BYTES = 2 << 20


class SnapshotReport(NamedTuple):
    """The result of sending a snapshot to member `to`."""

    to: int
    is_ok: bool


class EntriesRead(NamedTuple):
    """Entries read from disk for member `to`, starting at `low`; empty if the read failed."""

    to: int
    low: int
    entries: Sequence[Entry]


class Batch:
    """The input that has arrived since the last batch."""

    __slots__ = (
        "changes",
        "entries_read",
        "messages",
        "must_campaign",
        "proposals",
        "reads",
        "snapshot_reports",
        "tick_count",
        "transfer_to",
        "unreachable",
    )

    def __init__(  # noqa: PLR0917  # a named tuple is slower to build and to read
        self,
        messages: Sequence[Message] = (),
        tick_count: int = 0,
        proposals: Sequence[bytes] = (),
        changes: Sequence[ConfChange] = (),
        reads: Sequence[int] = (),
        transfer_to: int = 0,
        unreachable: Sequence[int] = (),
        snapshot_reports: Sequence[SnapshotReport] = (),
        must_campaign: bool = False,
        entries_read: Sequence[EntriesRead] = (),
    ) -> None:
        self.messages = messages
        self.tick_count = tick_count
        self.proposals = proposals
        self.changes = changes
        self.reads = reads  # tokens; each gets a ReadState with its read index
        self.transfer_to = transfer_to  # 0 if no leadership transfer is requested
        self.unreachable = unreachable  # members to which messages may have been lost
        self.snapshot_reports = snapshot_reports
        self.must_campaign = must_campaign
        self.entries_read = entries_read


class Inbox:
    """Input for the next batch. The driver fills the fields and enforces their limits."""

    def __init__(self) -> None:
        self.messages: list[Message] = []
        self.proposals: list[bytes] = []
        self.proposals_bytes = 0
        self.tick_count = 0  # more than one only while a batch is being written
        self._next: Batch | None = None

    @property
    def next_batch(self) -> Batch:
        """The next batch, which holds the rare kinds of input."""
        if self._next is None:
            self._next = Batch()
        return self._next

    @property
    def changes_count(self) -> int:
        """The number of queued configuration changes."""
        return 0 if self._next is None else len(self._next.changes)

    @property
    def has_input(self) -> bool:
        """Whether any input is queued."""
        return bool(self.messages or self.proposals or self.tick_count or self._next)

    def add_change(self, change: ConfChange) -> None:
        """Queue a configuration change."""
        self.next_batch.changes = (*self.next_batch.changes, change)

    def add_unreachable(self, member_id: int) -> None:
        """Queue the report that messages to a peer may have been lost, unless it is queued."""
        if member_id not in self.next_batch.unreachable:
            self.next_batch.unreachable = (*self.next_batch.unreachable, member_id)

    def add_snapshot_report(self, report: SnapshotReport) -> None:
        """Queue the result of sending a snapshot."""
        self.next_batch.snapshot_reports = (*self.next_batch.snapshot_reports, report)

    def add_entries_read(self, read: EntriesRead) -> None:
        """Queue entries that were read from disk."""
        self.next_batch.entries_read = (*self.next_batch.entries_read, read)

    def withdraw(self, is_withdrawn: Callable[[bytes], bool]) -> None:
        """Drop the proposals whose data matches."""
        self.proposals = [data for data in self.proposals if not is_withdrawn(data)]
        self.proposals_bytes = sum(map(len, self.proposals))

    def take(self, read_tokens: Sequence[int]) -> Batch:
        """Remove and return the queued input, within BATCH_PROPOSALS_MAX and BATCH_BYTES."""
        batch = self._next or Batch()
        self._next = None
        batch.reads = read_tokens
        if self.tick_count:
            # All ticks that passed during a write count as one, so that a local stall is not
            # mistaken for a silent leader. The batch may already have some from `Driver.advance`.
            batch.tick_count += 1
            self.tick_count = 0
        if messages := self.messages:
            batch.messages = messages
            self.messages = _split_messages(messages) if len(messages) > 1 else []
        if proposals := self.proposals:
            if len(proposals) <= BATCH_PROPOSALS_MAX and self.proposals_bytes <= BATCH_BYTES:
                batch.proposals = proposals
                self.proposals = []
                self.proposals_bytes = 0
            else:
                count = _count_proposals(proposals[:BATCH_PROPOSALS_MAX])
                batch.proposals = proposals[:count]
                self.proposals = proposals[count:]
                self.proposals_bytes -= sum(map(len, batch.proposals))
        return batch


def _count_proposals(proposals: Sequence[bytes]) -> int:
    """Return how many of `proposals` belong in one batch."""
    size_bytes = 0
    for count, data in enumerate(proposals, 1):
        size_bytes += len(data)
        if size_bytes >= BATCH_BYTES:
            return count
    return len(proposals)


def _split_messages(messages: list[Message]) -> list[Message]:
    """Remove and return the messages that must wait for a later batch.

    Only appends count. The leader limits those in flight, so the remainder stays small.
    """
    size_bytes = 0
    for count, message in enumerate(messages, 1):
        if message.kind is APPEND:
            for entry in message.entries:
                size_bytes += len(entry.data)
            if size_bytes >= BATCH_BYTES:
                later = messages[count:]
                del messages[count:]
                return later
    return []
