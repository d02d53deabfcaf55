"""An intact log that has no usable snapshot, and how a peer's snapshot is joined to it.

The log keeps its term and vote. It keeps its entries too if it has the snapshot's last one.
Otherwise it restarts after the snapshot, as when a leader sends one: entries that follow a
mismatch with a committed entry can never be committed. Everything here blocks.

Source: Raft (extended), Figure 13.
"""

from collections.abc import Sequence

from etcdpy.consensus import terms
from etcdpy.consensus.messages import SnapshotMeta
from etcdpy.consensus.terms import TermStart
from etcdpy.store.damage import DamagedStoreError
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.findings import RecoveryWarning
from etcdpy.store.repair.recovery import read_batches
from etcdpy.store.snapshots.directory import Snapshots
from etcdpy.store.wal.replay import UNKNOWN_TERM, replay
from etcdpy.store.wal.segments import scan
from etcdpy.store.wal.writer import Limits, Wal


class KeptLog:
    """The whole log of a locked data directory. Only `join` changes anything."""

    def __init__(self, data_dir: DataDir) -> None:
        """Raises: DamagedStoreError if the log is not intact; FatalError on a disk error."""
        files = data_dir.files
        self._data_dir = data_dir
        self._scan = scan(files, data_dir.wal_path, data_dir.store_id)
        # This floor precedes every segment, so that all of them are read.
        log = replay(files, self._scan.segments, floor=-1, memory_bytes=0)
        self._log = log
        self.snapshots = Snapshots(files, data_dir.snapshots_path, data_dir.store_id)
        self.metadata = self._scan.segments[-1].header.metadata
        for snapshot in self.snapshots.listing().snapshots:
            if not snapshot.is_received and snapshot.index > log.end.index:
                raise DamagedStoreError(f"the log ends before snapshot {snapshot.path}")
        first = log.spans.compacted_index
        if log.spans.term(first) == UNKNOWN_TERM:
            first += 1
        #: An earlier snapshot would leave a gap before the log.
        self.index_min = max(first, 1)
        self._starts: dict[int, TermStart] = {}  # of the terms that start in the log
        term = log.spans.term(first)
        for entries in read_batches(files, log, first + 1, log.end.index):
            self._starts |= {start.term: start for start in terms.starts_in(term, entries)}
            term = entries[-1].term

    def find_conflict(self, meta: SnapshotMeta, starts: Sequence[TermStart]) -> str:
        """Compare the log with a snapshot from `index_min` on, and with its term history.

        Return the evidence of a conflict, or "". Raft compares the entries after the snapshot.
        """
        for start in starts:
            if start.fingerprint == terms.UNKNOWN:
                continue
            own_start = self._starts.get(start.term)
            if own_start is not None and own_start != start:
                return f"term {start.term} starts with different entries in the two logs"
        _, _, commit = self._log.end.hard_state
        committed_index = max(commit, self._log.spans.compacted_index)
        index = min(committed_index, meta.index)
        own = self._log.spans.term(index)
        other = meta.term if index == meta.index else terms.find_term_at(starts, index)
        if own == UNKNOWN_TERM or other in (None, own):
            return ""
        return f"this member has committed entry {index} in term {own}, the peer in term {other}"

    def join(self, meta: SnapshotMeta) -> list[RecoveryWarning]:
        """Make the durable, received snapshot at `meta` the one that the next recovery uses.

        The other snapshots are kept as `*.broken`. Raises: FatalError on a disk error.
        """
        listing = self.snapshots.listing()
        received = self.snapshots.path_of(meta, is_received=True)
        others = [snapshot for snapshot in listing.snapshots if snapshot.path != received]
        reason = f"a peer's snapshot at index {meta.index} has replaced it"
        findings = self.snapshots.clean_up(listing.leftovers, dict.fromkeys(others, reason))
        if not self._log.joins(meta.index, meta.term):
            term, vote, _ = self._log.end.hard_state
            if meta.term > term:
                term = meta.term
                vote = 0
            files = self._data_dir.files
            path = self._data_dir.wal_path
            wal = Wal.resume(files, path, self._scan, self._log.end, Limits())
            try:
                wal.install((term, vote, meta.index), meta.index, meta.term)
            finally:
                wal.close()
        return findings
