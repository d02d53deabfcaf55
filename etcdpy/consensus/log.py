"""The Raft log as the core sees it: the durable entries plus those not yet on disk.

This module contains all the index arithmetic. Durable entries are read through Storage, whose view
changes only after a write has completed. Newer entries form the unstable tail, which hides any
durable entries that it replaces. The oldest durable entries may be only on disk, with just their
terms in memory.

    compacted | first_index ... durable | offset ... last_index
              |      Storage's view     |     unstable tail
                 applied <= applying <= min(commit, durable)
"""

from collections.abc import Sequence

from etcdpy.base.errors import FatalError
from etcdpy.consensus.interfaces import Storage
from etcdpy.consensus.messages import Entry, HardState, SnapshotMeta, size_of
from etcdpy.consensus.terms import TermHistory, TermStart


class RaftLog:
    """The entries since the last compaction, with the commit and applied indexes.

    Invariants: `unstable` has no gaps and spans `offset` to `last_index`; `offset - 1` is the last
    durable index; `applied <= applying <= min(commit, offset - 1)` unless a snapshot is pending;
    `commit <= last_index`; an entry at or before `commit` is never replaced.
    """

    __slots__ = (
        "applied",
        "applying",
        "commit",
        "last_index",
        "offset",
        "pending_snapshot",
        "storage",
        "terms",
        "unstable",
    )

    def __init__(
        self,
        storage: Storage,
        hard_state: HardState,
        meta: SnapshotMeta,
        term_starts: Sequence[TermStart] = (),
    ) -> None:
        """Start from the recovered log. The entries after the snapshot will be applied again.

        `term_starts` is the term history that the snapshot stores, if any.

        Raises: FatalError if the hard state, snapshot and log are inconsistent.
        """
        last_index = storage.last_index()
        # The commit index on disk may lag behind the snapshot, which covers only committed entries.
        commit = max(hard_state.commit, meta.index)
        if commit > last_index or storage.first_index() > meta.index + 1:
            raise FatalError(
                f"log from {storage.first_index()} to {last_index} does not match snapshot "
                f"{meta.index} and commit {commit}: entries were lost"
            )
        self.storage = storage
        self.unstable: list[Entry] = []
        self.offset = last_index + 1
        self.last_index = last_index  # of the newest entry, durable or not
        self.commit = commit
        self.applying = meta.index  # the last index handed out to be applied
        self.applied = meta.index  # the last index that was reported as applied
        self.pending_snapshot: SnapshotMeta | None = None  # accepted, not yet installed
        self.terms = TermHistory(meta, term_starts)
        self.terms.recover(storage, meta.index)

    @property
    def first_index(self) -> int:
        """The first index that can be read."""
        if self.pending_snapshot is not None:
            return self.pending_snapshot.index + 1
        return self.storage.first_index()

    @property
    def first_in_memory(self) -> int:
        """The index of the first entry in memory. Earlier entries are only on disk."""
        if self.pending_snapshot is not None:
            return self.pending_snapshot.index + 1
        return self.storage.first_in_memory()

    @property
    def durable(self) -> int:
        """The index of the last entry that is on disk and agrees with this log."""
        return self.offset - 1

    @property
    def last_term(self) -> int:
        """The term of the newest entry."""
        return self.term(self.last_index)

    def term(self, index: int) -> int:
        """Return the term at `index`, from `first_index - 1` to `last_index`.

        Raises: LookupError outside that range.
        """
        if index >= self.offset:
            if index > self.last_index:
                raise LookupError(f"index {index} is past the end {self.last_index}")
            return self.unstable[index - self.offset].term
        pending = self.pending_snapshot
        if pending is not None:
            if index != pending.index:
                raise LookupError(f"index {index} is compacted by snapshot {pending.index}")
            return pending.term
        return self.storage.term(index)

    def find_term(self, index: int) -> int | None:
        """Return the term at `index`, None if it is compacted or not there yet."""
        newest = self.terms.starts[-1]
        is_in_newest_term = newest.index <= index <= self.last_index
        # Nearly every call ends here. From `commit` on, no entry can be compacted.
        if is_in_newest_term and index >= self.commit:
            return newest.term
        try:
            return self.term(index)
        except LookupError:
            return None

    def entries(self, low: int, high: int, bytes_max: int) -> list[Entry]:
        """Return the entries in [low, high) that fit in `bytes_max`, but at least one.

        Raises: LookupError if `low` is compacted or `high` is past the end.
        """
        offset = self.offset
        if high > self.last_index + 1 or (low < offset and low < self.first_index):
            raise LookupError(f"[{low}, {high}) is not in [{self.first_index}, {self.last_index}]")
        if low >= offset:
            return _limit_size(self.unstable[low - offset : high - offset], bytes_max)
        stable = self.storage.entries(low, min(high, offset), bytes_max)
        if high <= offset or len(stable) < offset - low:
            return stable
        return _limit_size(stable + self.unstable[: high - offset], bytes_max)

    def is_up_to_date(self, index: int, term: int) -> bool:
        """Return whether a log ending at (`index`, `term`) is at least as up to date as this one.

        Source: Raft (extended), section 5.4.1.
        """
        return (term, index) >= (self.last_term, self.last_index)

    def find_conflict_by_term(self, index: int, term: int) -> tuple[int, int]:
        """Return the index and term of the last entry up to `index` with a term of at most `term`.

        The two logs cannot match after that entry, so a whole term is skipped at once. The returned
        term is 0 if the entry is compacted.
        """
        index = min(index, self.last_index)
        while True:
            own_term = self.find_term(index)
            if own_term is None:
                return index, 0
            if own_term <= term:
                return index, own_term
            index -= 1

    def append(self, entries: Sequence[Entry]) -> None:
        """Append `entries`, replacing any existing entries from their first index onward.

        Raises: FatalError if that would replace a committed entry.
        """
        first = entries[0].index
        if first <= self.commit:
            raise FatalError(f"entry {first} would replace a committed one (commit {self.commit})")
        self.terms.append(entries)
        position = first - self.offset
        assert position <= len(self.unstable)
        self.last_index = first + len(entries) - 1
        if position < 0:
            self.offset = first
            self.unstable = list(entries)
            return
        del self.unstable[position:]
        self.unstable.extend(entries)

    def maybe_append(self, index: int, term: int, entries: Sequence[Entry]) -> int | None:
        """Append the new ones among `entries` if the preceding entry is (`index`, `term`).

        Return the index of the last of `entries`, or None if the preceding entry does not match.

        Source: Raft (extended), Figure 2, AppendEntries, receiver 2 to 4.
        Raises: FatalError if that would replace a committed entry.
        """
        if self.find_term(index) != term:
            return None
        if index == self.last_index:
            if entries:
                self.append(entries)
            return index + len(entries)
        for position, entry in enumerate(entries):
            if self.find_term(entry.index) != entry.term:
                self.append(entries[position:])
                break
        return index + len(entries)

    def commit_to(self, index: int) -> bool:
        """Advance the commit index to `index` if that is higher; return whether it changed.

        Raises: FatalError if `index` is past the end of the log.
        """
        if index <= self.commit:
            return False
        if index > self.last_index:
            raise FatalError(f"commit {index} is past the log's end {self.last_index}")
        self.commit = index
        return True

    def persisted(self, index: int) -> None:
        """Mark the whole log, which ends at `index`, as durable.

        The pump steps no message during a write, so no entry was added or replaced meanwhile.
        """
        assert index == self.last_index
        self.unstable.clear()
        self.offset = index + 1

    @property
    def has_committed(self) -> bool:
        """Whether there are committed, durable entries to apply."""
        return (
            self.applying < self.commit
            and self.applying < self.offset - 1
            and self.pending_snapshot is None
        )

    def take_committed(self, count_max: int, bytes_max: int) -> list[Entry]:
        """Return the next committed, durable entries and mark them as being applied."""
        if not self.has_committed:
            return []
        low = self.applying + 1
        high = min(self.commit + 1, self.offset, low + count_max)
        entries = self.storage.entries(low, high, bytes_max)
        self.applying = entries[-1].index
        return entries

    def requeue_committed(self, index: int) -> None:
        """Undo `take_committed` for the entry at `index` and all later entries."""
        assert self.applied < index <= self.applying
        self.applying = index - 1

    def applied_to(self, index: int) -> None:
        """Record that all entries up to `index` have been applied."""
        assert self.applied <= index <= self.applying
        self.applied = index
        self.storage.applied_to(index)

    def restore(self, meta: SnapshotMeta, term_starts: Sequence[TermStart] = ()) -> None:
        """Replace the whole log with the snapshot at `meta`, pending its installation."""
        assert meta.index > self.commit
        self.pending_snapshot = meta
        self.terms = TermHistory(meta, term_starts)
        self.commit = self.last_index = meta.index
        self.offset = meta.index + 1
        self.unstable = []

    def snapshot_installed(self, meta: SnapshotMeta) -> None:
        """Record that the snapshot at `meta` is on disk and has replaced the applied state."""
        if self.pending_snapshot == meta:
            self.pending_snapshot = None
        self.applying = meta.index
        self.applied = meta.index

    def compact(self, index: int) -> None:
        """Discard entries up to and including `index`.

        Raises: FatalError if no durable snapshot covers them, because they would be lost.
        """
        durable = self.storage.snapshot_meta().index
        if index > durable or index > self.applied:
            raise FatalError(
                f"compaction to {index} is past the snapshot {durable} or applied {self.applied}"
            )
        if index >= self.storage.first_index():
            self.storage.compact(index)
            self.terms.compact(index)


def _limit_size(entries: list[Entry], bytes_max: int) -> list[Entry]:
    """Return the longest prefix of `entries` that fits in `bytes_max`, but at least one entry."""
    if len(entries) == 1 or size_of(entries) <= bytes_max:
        return entries
    size_bytes = 0
    for position, entry in enumerate(entries):
        size_bytes += len(entry.data)
        if size_bytes > bytes_max and position > 0:
            return entries[:position]
    return entries
