"""The Storage that consensus asks for, on the files of this package.

Two halves that share nothing while they run: the view in memory, which belongs to the loop, and
the log on disk, which belongs to one thread at a time.  `write`, `begin_write` and `install` touch
only the disk; `stabilise`, `installed`, `snapshot_saved`, `applied_to` and `compact` touch only the
view, and are called when the former are done.  The view has the newest entries themselves, and of
older ones where they are on disk: what `reader` returns reads them, in any thread.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from sys import maxsize

from etcdpy.base.errors import FatalError
from etcdpy.base.machine import Row
from etcdpy.consensus.interfaces import Flusher
from etcdpy.consensus.messages import Entry, HardState, SnapshotMeta
from etcdpy.store.datadir import DataDir
from etcdpy.store.findings import Finding, UnknownFile
from etcdpy.store.recovery import RecoveryPoint, choose
from etcdpy.store.replay import Replay
from etcdpy.store.segments import scan
from etcdpy.store.snapshot_reader import SnapshotReader
from etcdpy.store.snapshot_writer import SnapshotWriter
from etcdpy.store.snapshots import Snapshots
from etcdpy.store.spans import ReadRange, read_entries_in
from etcdpy.store.view import LogView, fitting
from etcdpy.store.wal import Limits, Wal

_LIMITS = Limits()


@dataclass(frozen=True)
class Recovered:
    """What a restart goes on from.  `rows` reads the snapshot's file as it is iterated.

    They come with the number of the machine that they are of.
    """

    storage: "Storage"
    metadata: bytes  # as given to `Storage.create`
    rows: Iterator[tuple[int, list[Row]]]  # of the snapshot in `initial_state`
    level: int  # of the cluster at that snapshot
    findings: tuple[Finding, ...]  # for the log


class Storage:
    """The log, the hard state and the snapshots of one member; see `interfaces.Storage`."""

    def __init__(
        self, wal: Wal, snapshots: Snapshots, meta: SnapshotMeta, log: Replay, limits: Limits
    ) -> None:
        """Go on from the snapshot at `meta` and the `log` after it.  Use `create` or `recover`."""
        entries, spans = log.entries, log.spans
        if entries and entries[0].index == meta.index:
            del entries[0]
        if meta.index > spans.compacted_index:
            spans.compact(meta.index)
        last_on_disk = log.end.index - len(entries)
        term, vote, commit = log.end.hard_state
        self.snapshots = snapshots
        self._files = snapshots.files
        self._wal = wal
        self._view = LogView(last_on_disk, spans.term(last_on_disk), entries)
        self._spans = spans
        self._recalled: list[Entry] = []  # what was read last of that which a restart applies
        self._read_failure: FatalError | None = None  # the last one, of any thread
        # A snapshot holds only what was committed, even where no frame said so any more.
        self._hard_state = HardState(term, vote, max(commit, meta.index))
        self._snapshot_meta = meta
        self._limits = limits

    @classmethod
    def create(cls, data_dir: DataDir, metadata: bytes, limits: Limits = _LIMITS) -> "Storage":
        """Begin an empty store in a fresh data directory; durable on return.

        `metadata` is the caller's (who this member is) and comes back from `recover`.
        Raises: FatalError if the disk refused, or if the directory is not fresh; as
            `DataDir.begin_creation`.
        """
        if not data_dir.is_fresh:
            raise FatalError(f"{data_dir.path} holds a store already")
        files = data_dir.files
        data_dir.begin_creation()
        wal = Wal.create(files, data_dir.wal_path, data_dir.store_id, metadata, limits)
        data_dir.finish_creation()
        snapshots = Snapshots(files, data_dir.snapshots_path, data_dir.store_id)
        empty = Replay(wal.segments[0].head, 0, limits.memory_bytes)
        return cls(wal, snapshots, SnapshotMeta(), empty, limits)

    @classmethod
    def recover(
        cls,
        data_dir: DataDir,
        limits: Limits = _LIMITS,
        accept: Callable[[RecoveryPoint], None] | None = None,
    ) -> Recovered:
        """Read back what is in the data directory and make it durable.

        `accept` is called with each snapshot that joins the log, before anything is changed; it
        raises Damage to reject one.
        Raises: FatalError, in one line that names file and offset, if something that had been
            acknowledged is damaged or gone, or if the disk refused.
        """
        files = data_dir.files
        snapshots = Snapshots(files, data_dir.snapshots_path, data_dir.store_id)
        listing = snapshots.listing()
        scanned = scan(files, data_dir.wal_path, data_dir.store_id)
        choice = choose(snapshots, listing.snapshots, scanned.segments, limits.memory_bytes, accept)
        others = listing.unknown_files + scanned.unknown_files
        findings: list[Finding] = [UnknownFile(path) for path in others if not data_dir.owns(path)]
        if scanned.tail.torn:
            findings.append(scanned.tail.torn)
        # First: a frame that was read may not be durable yet, and what follows relies on it.
        wal = Wal.resume(files, data_dir.wal_path, scanned, choice.log.end, limits)
        findings += snapshots.clean_up(listing.leftovers, choice.skipped)
        if choice.found is not None and choice.found.is_received:
            snapshots.adopt(choice.meta)
        storage = cls(wal, snapshots, choice.meta, choice.log, limits)
        rows = _rows(snapshots, choice)
        metadata = scanned.segments[-1].head.metadata
        return Recovered(storage, metadata, rows, choice.level, tuple(findings))

    def initial_state(self) -> tuple[HardState, SnapshotMeta]:
        """Return the hard state and the snapshot that the log follows, as recovered or now."""
        return self._hard_state, self._snapshot_meta

    def first_index(self) -> int:
        return self._spans.compacted_index + 1

    def first_in_memory(self) -> int:
        return self._view.compacted_index + 1

    def last_index(self) -> int:
        return self._view.last_index

    def term(self, index: int) -> int:
        view = self._view
        return (view if index >= view.compacted_index else self._spans).term(index)

    def entries(self, low: int, high: int, bytes_max: int) -> list[Entry]:
        first = self._view.compacted_index + 1
        if low >= first:
            self._recalled = []
            return self._view.entries(low, high, bytes_max)
        recalled = self._recalled
        if not recalled or not recalled[0][1] <= low <= recalled[-1][1]:
            recalled = self._recalled = self._read(self._spans.read_range(low, first), maxsize)
        start = low - recalled[0][1]
        return fitting(recalled, start, min(start + high - low, len(recalled)), bytes_max)

    def reader(self, low: int, high: int, bytes_max: int) -> Callable[[], list[Entry]]:
        assert high <= self._view.compacted_index + 1
        return partial(self._read, self._spans.read_range(low, high), bytes_max)

    def _read(self, stretch: ReadRange, bytes_max: int) -> list[Entry]:
        try:
            found = read_entries_in(self._files, stretch)
        except FatalError as error:
            self._read_failure = error
            raise
        return fitting(found, 0, len(found), bytes_max)

    def take_read_failure(self) -> FatalError | None:
        """Return, once, why entries could not be read; a snapshot stands for them too."""
        failure, self._read_failure = self._read_failure, None
        return failure

    def snapshot_meta(self) -> SnapshotMeta:
        return self._snapshot_meta

    def write(self, hard_state: HardState | None, entries: Sequence[Entry]) -> None:
        if entries or hard_state is not None:
            self._wal.append(hard_state, entries)

    def flusher(self) -> Flusher | None:
        return self._files.flusher()

    def begin_write(self, hard_state: HardState | None, entries: Sequence[Entry]) -> int | None:
        return self._wal.begin(hard_state, entries)

    def end_write(self, error: OSError | None) -> None:
        self._wal.end_begun(error)

    def stabilise(self, hard_state: HardState | None, entries: Sequence[Entry]) -> None:
        if entries:
            self._view.extend(entries)
            self._spans.note(entries, self._wal.last_location)
        if hard_state is not None:
            self._hard_state = hard_state

    def applied_to(self, index: int) -> None:
        self._view.shrink(index, self._limits.memory_bytes)

    @property
    def log_bytes(self) -> int:
        """About how large the log is after the newest snapshot."""
        return self._spans.bytes_after(self._snapshot_meta.index)

    def tail(self, index: int, count_max: int) -> int:
        """Return the index after which at most so many entries, all in memory, reach `index`.

        Nothing before it has to be kept for members that lag a little.
        """
        return min(index, max(self._view.compacted_index, index - count_max))

    def compact(self, index: int) -> None:
        """Raises: FatalError if no durable snapshot stands for what is to be forgotten."""
        if index > self._snapshot_meta.index:
            raise FatalError(
                f"will not compact the log to {index}: "
                f"the newest snapshot is at {self._snapshot_meta.index}"
            )
        if index > self._spans.compacted_index:
            self._spans.compact(index)
            self._view.compact(index)

    def begin_snapshot(self, first_meta: SnapshotMeta | None = None) -> SnapshotWriter:
        """Begin a snapshot of this member's state; where it stands is told at its end.  Blocking.

        With `first_meta`, which is told then too, it is one that the first release reads.
        Raises: FatalError if the disk refused; at its end also if that entry is not durable here.
        """
        return self.snapshots.begin(self._path_of_own, first_meta)

    def _path_of_own(self, meta: SnapshotMeta) -> str:
        if meta.index > self._wal.end.index:
            raise FatalError(
                f"will not take a snapshot at {meta.index}: the log ends at {self._wal.end.index}"
            )
        return self.snapshots.path_of(meta)

    def snapshot_saved(self, meta: SnapshotMeta) -> None:
        """Take note, on the loop, of a snapshot whose `finish` has returned.

        Raises: FatalError if it is not a point of the log in the view.
        """
        index, term, _ = meta
        if index <= self._snapshot_meta.index:
            return
        if self._view.last_index < index or self.term(index) != term:
            raise FatalError(f"the snapshot at entry {index} of term {term} is not of this log")
        self._snapshot_meta = meta

    def snapshot_bytes(self) -> int:
        """Return how large the newest durable snapshot's file is, 0 for the empty one.

        Raises: FatalError if it is not there any more.
        """
        return self.snapshots.size_bytes(self._snapshot_meta) if self._snapshot_meta.index else 0

    def open_snapshot(self) -> SnapshotReader | None:
        """Open the newest durable snapshot to send it, None for the empty one.  Blocking.

        Raises: FatalError if its file cannot be used any more.
        """
        if self._snapshot_meta.index == 0:
            return None
        return self.snapshots.open(self._snapshot_meta)

    def install(self, meta: SnapshotMeta, hard_state: HardState) -> None:
        """Let the log begin anew after a received snapshot that is finished.  Blocking, in the
        log's thread; one frame, durable on return.  `hard_state.commit` is the snapshot's index.

        Raises: FatalError if the disk refused, or if entries up to there are committed here.
        """
        term, vote, commit = hard_state
        self._wal.install((term, vote, commit), meta.index, meta.term)
        self.snapshots.adopt(meta)

    def begin_log_after(self, meta: SnapshotMeta) -> None:
        """Make the empty log of a restore start after the snapshot that it writes next.  Blocking.

        The log then does not reach back to entry 1, so recovery fails without that snapshot
        instead of replaying to a state that lacks its keys.
        Raises: FatalError if the disk refused.
        """
        self._wal.install((meta.term, 0, meta.index), meta.index, meta.term)

    def installed(self, meta: SnapshotMeta, hard_state: HardState) -> None:
        """Make what `install` has made durable visible to readers."""
        self._view = LogView(meta.index, meta.term, [])
        self._spans.restart(meta.index, meta.term)
        self._snapshot_meta = meta
        self._hard_state = hard_state

    def purge(self) -> list[str]:
        """Remove what retention lets go, oldest first, and return the paths.  Blocking, in the
        log's thread.

        Raises: FatalError if the disk refused.
        """
        index = self._snapshot_meta.index
        removed = self.snapshots.retain(index, self._limits.snapshots_max)
        # What is kept behind the snapshot may be on disk alone.
        index = min(index, self._spans.compacted_index)
        return removed + self._wal.purge(index, self._limits.wals_max)

    def close(self) -> None:
        """Close the log's file; what `write` has returned from is safe."""
        self._wal.close()


def _rows(snapshots: Snapshots, choice: RecoveryPoint) -> Iterator[tuple[int, list[Row]]]:
    """Yield the rows of the snapshot that was chosen; none for the empty one."""
    if choice.found is None:
        return
    with snapshots.open(choice.meta) as reader:
        yield from reader.rows()
