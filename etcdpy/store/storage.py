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

from etcdpy.base.errors import FatalError
from etcdpy.consensus.interfaces import Flusher
from etcdpy.consensus.messages import ConfState, Entry, HardState, SnapshotMeta
from etcdpy.store.datadir import DataDir
from etcdpy.store.findings import Finding
from etcdpy.store.recovery import Choice, choose
from etcdpy.store.segments import SEGMENT_BYTES, scan
from etcdpy.store.snapshot_file import Damage, MetaTuple, Row
from etcdpy.store.snapshot_reader import SnapshotReader
from etcdpy.store.snapshot_writer import SnapshotWriter
from etcdpy.store.snapshots import Snapshots
from etcdpy.store.spans import SpanReader, Spans
from etcdpy.store.view import LogView, fitting
from etcdpy.store.wal import AHEAD_BYTES, Wal

_NO_ENTRY = Entry(0, 0, 0, b"")


@dataclass(frozen=True, slots=True)
class Limits:
    """How large segments get, and how much is kept."""

    segment_bytes: int = SEGMENT_BYTES
    ahead_bytes: int = AHEAD_BYTES  # of zeros for frames to come, see `Wal`
    wals_max: int = 5  # --max-wals, 0 keeps all
    snapshots_max: int = 5  # --max-snapshots, 0 keeps all
    # Of entries that are applied as many stay in memory as fit: twice what may be on its way to a
    # member, so that one in step is never sent what has to be read.
    memory_bytes: int = 32 << 20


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
        self,
        wal: Wal,
        snapshots: Snapshots,
        view: LogView,
        spans: Spans,
        span_reader: SpanReader,
        *,
        hard_state: HardState,
        snapshot_meta: SnapshotMeta,
        limits: Limits,
    ) -> None:
        """Use `create` or `recover`."""
        self._wal = wal
        self._snapshots = snapshots
        self._view = view
        self._spans = spans
        self._span_reader = span_reader
        self._recalled: list[Entry] = []  # what was read last of that which a restart applies
        self._hard_state = hard_state
        self._snapshot_meta = snapshot_meta
        self._limits = limits

    @classmethod
    def create(
        cls,
        data_dir: DataDir,
        metadata: bytes,
        limits: Limits = Limits(),
    ) -> "Storage":
        """Begin an empty store in a fresh data directory; durable on return.

        `metadata` is the caller's (who this member is) and comes back from `recover`.
        Raises: FatalError if the disk refused, or if the directory is not fresh; as
            `DataDir.begin_creation`.
        """
        if not data_dir.is_fresh:
            raise FatalError(f"{data_dir.path} holds a store already")
        files = data_dir.files
        data_dir.begin_creation()
        wal = Wal.create(
            files,
            data_dir.wal_path,
            data_dir.store_id,
            metadata,
            segment_bytes=limits.segment_bytes,
            ahead_bytes=limits.ahead_bytes,
        )
        data_dir.finish_creation()
        return cls(
            wal,
            Snapshots(files, data_dir.snapshots_path, data_dir.store_id),
            LogView(0, 0, [], _NO_ENTRY),
            Spans(0, 0),
            SpanReader(files),
            hard_state=HardState(),
            snapshot_meta=SnapshotMeta(),
            limits=limits,
        )

    @classmethod
    def recover(cls, data_dir: DataDir, limits: Limits = Limits()) -> Recovered:
        """Read back what is in the data directory and make it durable.

        Raises: FatalError, in one line that names file and offset, if something that had been
            acknowledged is damaged or gone, or if the disk refused.
        """
        files = data_dir.files
        snapshots = Snapshots(files, data_dir.snapshots_path, data_dir.store_id)
        listing = snapshots.listing()
        scanned = scan(files, data_dir.wal_path, data_dir.store_id)
        choice = choose(
            files,
            snapshots,
            listing.snapshots,
            scanned.segments,
            memory_bytes=limits.memory_bytes,
        )
        findings = [
            note for note in (*listing.findings, *scanned.findings) if not data_dir.owns(note.path)
        ]
        if scanned.tail.cut:
            findings.append(scanned.tail.cut)
        end = choice.log.end
        # First: a frame that was read may not be durable yet, and what follows relies on it.
        wal = Wal.resume(
            files,
            data_dir.wal_path,
            scanned,
            end,
            segment_bytes=limits.segment_bytes,
            ahead_bytes=limits.ahead_bytes,
        )
        findings += snapshots.settle(listing.leftovers, choice.skipped)
        if choice.found is not None and choice.found.is_received:
            snapshots.adopt(choice.meta)
        reader = SpanReader(files)
        storage = cls._resumed(wal, snapshots, choice, limits=limits, span_reader=reader)
        rows = _rows(snapshots, choice)
        metadata = scanned.segments[-1].head.metadata
        return Recovered(storage, metadata, rows, choice.level, tuple(findings))

    @classmethod
    def _resumed(
        cls,
        wal: Wal,
        snapshots: Snapshots,
        choice: Choice,
        *,
        limits: Limits,
        span_reader: SpanReader,
    ) -> "Storage":
        index, term, conf = choice.meta
        entries, spans = choice.log.entries, choice.log.spans
        if entries and entries[0][1] == index:
            del entries[0]
        if index > spans.compacted_index:
            spans.compact(index)
        last_on_disk = choice.log.end.index - len(entries)
        hard_term, vote, commit = choice.log.end.hard_state
        # A snapshot holds only what was committed, even where no frame said so any more.
        return cls(
            wal,
            snapshots,
            LogView(last_on_disk, spans.term(last_on_disk), entries, _NO_ENTRY),
            spans,
            span_reader,
            hard_state=HardState(hard_term, vote, max(commit, index)),
            snapshot_meta=SnapshotMeta(index, term, ConfState(*conf)),
            limits=limits,
        )

    @property
    def segment_count(self) -> int:
        """How many segments the log has on disk."""
        return self._wal.segment_count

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
            recalled = self._recalled = self._span_reader.read(self._spans.stretch(low, first))
        start = low - recalled[0][1]
        return fitting(recalled, start, min(start + high - low, len(recalled)), bytes_max)

    def reader(self, low: int, high: int, bytes_max: int) -> Callable[[], list[Entry]]:
        assert high <= self._view.compacted_index + 1
        return partial(self._span_reader.read, self._spans.stretch(low, high), bytes_max)

    def take_read_failure(self) -> FatalError | None:
        """Return, once, why entries could not be read; a snapshot stands for them too."""
        failure, self._span_reader.failure = self._span_reader.failure, None
        return failure

    def snapshot_meta(self) -> SnapshotMeta:
        return self._snapshot_meta

    def write(self, hard_state: HardState | None, entries: Sequence[Entry]) -> None:
        """Write one frame and fsync it.  Blocking, in the log's thread.

        Raises: FatalError if the disk refused, now or before, or if Raft would never do that
            (see Wal.append); the member must stop.
        """
        if entries or hard_state is not None:
            self._wal.append(hard_state, entries)

    def flusher(self) -> Flusher | None:
        return self._wal.flusher()

    def begin_write(self, hard_state: HardState | None, entries: Sequence[Entry]) -> int | None:
        """Write one frame; return the handle to be made durable before `end_write`.

        Not blocking, while the disk keeps up.  None, and nothing written, if it takes `write`.
        Raises: FatalError as `write`.
        """
        return self._wal.begin(hard_state, entries)

    def end_write(self, error: OSError | None) -> None:
        self._wal.end_begun(error)

    def stabilise(self, hard_state: HardState | None, entries: Sequence[Entry]) -> None:
        """Make what `write` has made durable visible to readers.

        Raises: FatalError if the entries do not continue the view.
        """
        if entries:
            self._view.extend(entries)
            self._spans.note(entries, self._wal.last_place)
        if hard_state is not None:
            self._hard_state = hard_state

    def applied_to(self, index: int) -> None:
        self._view.shrink(index, self._limits.memory_bytes)

    @property
    def log_bytes(self) -> int:
        """About how large the log is after the newest snapshot."""
        return self._spans.bytes_after(self._snapshot_meta[0])

    def tail(self, index: int, count_max: int) -> int:
        """Return the index after which at most so many entries, all in memory, reach `index`.

        Nothing before it has to be kept for members that lag a little.
        """
        return min(index, max(self._view.compacted_index, index - count_max))

    def compact(self, index: int) -> None:
        """Forget entries up to and including `index` from the view.

        Raises: FatalError if no durable snapshot stands for them.
        """
        if index > self._snapshot_meta[0]:
            raise FatalError(
                f"will not compact the log to {index}: "
                f"the newest snapshot is at {self._snapshot_meta[0]}"
            )
        if index > self._spans.compacted_index:
            self._spans.compact(index)
            self._view.compact(index)

    def begin_snapshot(self, first_meta: SnapshotMeta | None = None) -> SnapshotWriter:
        """Begin a snapshot of this member's state; where it stands is told at its end.  Blocking.

        With `first_meta`, which is told then too, it is one that the first release reads.
        Raises: FatalError if the disk refused; at its end also if that entry is not durable here.
        """
        return self._snapshots.begin(self._path_of_own, first_meta)

    def _path_of_own(self, meta: MetaTuple) -> str:
        if meta[0] > self._wal.end.index:
            raise FatalError(
                f"will not take a snapshot at {meta[0]}: the log ends at {self._wal.end.index}"
            )
        return self._snapshots.path_of(meta)

    def snapshot_saved(self, meta: SnapshotMeta) -> None:
        """Take note, on the loop, of a snapshot whose `finish` has returned.

        Raises: FatalError if it is not a point of the log in the view.
        """
        index, term, _ = meta
        if index <= self._snapshot_meta[0]:
            return
        if self._view.last_index < index or self.term(index) != term:
            raise FatalError(f"the snapshot at entry {index} of term {term} is not of this log")
        self._snapshot_meta = meta

    def snapshot_bytes(self) -> int:
        """Return how large the newest durable snapshot's file is, 0 for the empty one.

        Raises: FatalError if it is not there any more.
        """
        return self._snapshots.size_bytes(self._snapshot_meta) if self._snapshot_meta[0] else 0

    def open_snapshot(self) -> SnapshotReader | None:
        """Open the newest durable snapshot to send it, None for the empty one.  Blocking.

        Raises: FatalError if its file cannot be used any more.
        """
        if self._snapshot_meta[0] == 0:
            return None
        return _open(self._snapshots, self._snapshots.path_of(self._snapshot_meta))

    def begin_received(self, first_meta: SnapshotMeta | None = None) -> SnapshotWriter:
        """Begin to store a snapshot that another member sends.  Blocking.

        `first_meta` is where it stands, if it is one that the first release reads.  After `finish`
        comes `install`; until then a restart forgets it.
        Raises: FatalError if the disk refused.
        """
        return self._snapshots.begin_received(first_meta)

    def open_received(self, meta: SnapshotMeta) -> SnapshotReader:
        """Open a received snapshot that is finished and not installed yet.  Blocking.

        Raises: FatalError if its file cannot be used.
        """
        return _open(self._snapshots, self._snapshots.received_path_of(meta))

    def install(self, meta: SnapshotMeta, hard_state: HardState) -> None:
        """Let the log begin anew after a received snapshot that is finished.  Blocking, in the
        log's thread; one frame, durable on return.  `hard_state.commit` is the snapshot's index.

        Raises: FatalError if the disk refused, or if entries up to there are committed here.
        """
        term, vote, commit = hard_state
        self._wal.install((term, vote, commit), meta[0], meta[1])
        self._snapshots.adopt(meta)

    def installed(self, meta: SnapshotMeta, hard_state: HardState) -> None:
        """Make what `install` has made durable visible to readers."""
        self._view.restart(meta[0], meta[1])
        self._spans.restart(meta[0], meta[1])
        self._snapshot_meta = meta
        self._hard_state = hard_state

    def purge(self) -> list[str]:
        """Remove what retention lets go, oldest first, and return the paths.  Blocking, in the
        log's thread.

        Raises: FatalError if the disk refused.
        """
        index = self._snapshot_meta[0]
        removed = self._snapshots.retain(index, self._limits.snapshots_max)
        # What is kept behind the snapshot may be on disk alone.
        index = min(index, self._spans.compacted_index)
        return removed + self._wal.purge(index, self._limits.wals_max)

    def close(self) -> None:
        """Close the log's file; what `write` has returned from is safe."""
        self._wal.close()


def _rows(snapshots: Snapshots, choice: Choice) -> Iterator[tuple[int, list[Row]]]:
    """Yield the rows of the snapshot that was chosen; none for the empty one."""
    if choice.found is None:
        return
    with _open(snapshots, snapshots.path_of(choice.meta)) as reader:
        yield from reader.rows()


def _open(snapshots: Snapshots, path: str) -> SnapshotReader:
    try:
        return snapshots.open(path)
    except Damage as error:
        raise FatalError(f"snapshot {path}: {error}") from error
