"""Chooses the snapshot and the part of the log from which a member recovers.

The choice must not lose data. It is the newest intact snapshot that matches an entry of the log,
plus all later entries. An older snapshot replaces a corrupt one only if the log reaches back to it.
A snapshot is corrupt if its checksums or its content are wrong. Nothing is changed on disk until
everything has been read and found to be consistent.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Final, NamedTuple

from etcdpy.base.errors import FatalError
from etcdpy.base.levels import LEVEL_V2
from etcdpy.consensus.messages import Entry, SnapshotMeta
from etcdpy.store.damage import DamagedStoreError
from etcdpy.store.disk.files import Files, opened
from etcdpy.store.snapshots.directory import Skipped, SnapshotInfo, Snapshots
from etcdpy.store.snapshots.file_format import CorruptSnapshotError
from etcdpy.store.snapshots.reader import SnapshotReader
from etcdpy.store.wal.replay import UNKNOWN_TERM, Replay, replay
from etcdpy.store.wal.segments import Segment
from etcdpy.store.wal.spans import read_entries_in

#: How far `extend_back` reads before the snapshot's segment. A backup holds back no more than this.
COVERED_BYTES_MAX: Final = 512 << 20


class NoSnapshotError(DamagedStoreError):
    """The log needs a snapshot, and none of the files can be used."""


class RecoveryPoint(NamedTuple):
    """The snapshot and the replayed log that recovery has chosen."""

    meta: SnapshotMeta
    level: int  # the cluster's feature level at the snapshot
    snapshot: SnapshotInfo | None  # None for the empty snapshot
    log: Replay
    skipped: Skipped


def choose(
    snapshots: Snapshots,
    candidates: list[SnapshotInfo],
    segments: list[Segment],
    memory_bytes: int,
    accept: Callable[[RecoveryPoint], None] | None = None,
) -> RecoveryPoint:
    """Choose the newest of `candidates` (sorted newest first) that is intact and matches the log.

    `accept` validates a candidate's content, and raises CorruptSnapshotError to try an older one.

    Raises: NoSnapshotError if none can be used; DamagedStoreError if part of the log is missing.
    """
    skipped: Skipped = {}
    for snapshot in candidates:
        try:
            meta, level = _check(snapshots, snapshot)
        except CorruptSnapshotError as damage:
            skipped[snapshot] = str(damage)
            continue
        log = replay(snapshots.files, segments, snapshot.index, memory_bytes)
        if not log.joins(snapshot.index, snapshot.term):
            skipped[snapshot] = _problem(snapshot, log, segments)
            continue
        choice = RecoveryPoint(meta, level, snapshot, log, skipped)
        problem = _find_rejection(choice, accept)
        if problem is None:
            return choice
        skipped[snapshot] = problem
    log = replay(snapshots.files, segments, 0, memory_bytes)
    problem = f"the log begins after entry {log.spans.compacted_index}"
    if log.joins(0, 0):
        choice = RecoveryPoint(SnapshotMeta(), LEVEL_V2, None, log, skipped)
        problem = _find_rejection(choice, accept)
        if problem is None:
            return choice
    reasons = "; ".join(f"{snapshot.path}: {reason}" for snapshot, reason in skipped.items())
    raise NoSnapshotError(
        f"{segments[0].path}: {problem}, and no usable snapshot covers the gap:"
        f" {reasons or 'there is none'}"
    )


def extend_back(files: Files, log: Replay, segments: list[Segment]) -> None:
    """Make `log.spans` also locate the entries before the snapshot that are still on disk.

    The member does not need them, so an error in an older segment only leaves them out.
    """
    if log.floor == 0:
        return
    start = 0  # the segment with which `log` was replayed
    for position, segment in enumerate(segments):
        if segment.header.last_index <= log.floor:
            start = position
    first = start
    size_bytes = 0
    with suppress(FatalError):
        while first > 0 and size_bytes < COVERED_BYTES_MAX:
            first -= 1
            with opened(files, segments[first].path) as handle:
                size_bytes += files.size(handle)
        if first < start:
            # This floor precedes every segment, so that all of them are read.
            log.spans = replay(files, segments[first:], -1, 0).spans
    # Raft needs the term of the entry before the first. Entry 1 is left out too, so that a new
    # member gets the snapshot: after an earlier release's restore, the log lacks the keys.
    spans = log.spans
    if spans.compacted_index == 0 or spans.term(spans.compacted_index) == UNKNOWN_TERM:
        spans.compact(spans.compacted_index + 1)


def read_entries(files: Files, log: Replay, last_index: int) -> Iterator[Entry]:
    """Yield the entries of a replayed log up to `last_index`. Raises: FatalError."""
    for entries in read_batches(files, log, log.spans.compacted_index + 1, last_index):
        yield from entries


def read_batches(files: Files, log: Replay, index: int, last_index: int) -> Iterator[list[Entry]]:
    """Yield the entries from `index` to `last_index`, a span at a time. Raises: FatalError."""
    while index <= last_index:
        entries = read_entries_in(files, log.spans.read_range(index, last_index + 1))
        yield entries
        index += len(entries)


def _find_rejection(
    choice: RecoveryPoint, accept: Callable[[RecoveryPoint], None] | None
) -> str | None:
    """Return the reason why `accept` rejects `choice`, or None if it accepts it."""
    try:
        if accept is not None:
            accept(choice)
    except CorruptSnapshotError as damage:
        return str(damage)
    return None


def _check(snapshots: Snapshots, snapshot: SnapshotInfo) -> tuple[SnapshotMeta, int]:
    """Verify a whole snapshot file, and return its metadata and feature level.

    Raises: CorruptSnapshotError, FatalError.
    """
    with SnapshotReader(snapshots.files, snapshot.path, snapshots.store_id) as reader:
        if (reader.meta.index, reader.meta.term) != (snapshot.index, snapshot.term):
            raise CorruptSnapshotError("its name does not match its index and term")
        reader.verify()
        return reader.meta, reader.level


def _problem(snapshot: SnapshotInfo, log: Replay, segments: list[Segment]) -> str:
    """Return why an intact snapshot that does not match the log can safely be skipped.

    Raises: DamagedStoreError if it cannot, because a member's own snapshots always match its log.
    """
    if snapshot.is_received:
        return "it had not been installed yet when the process exited"
    if snapshot.index < log.spans.compacted_index:
        return f"the log begins later, after entry {log.spans.compacted_index}"
    if snapshot.index > log.end.index:
        raise DamagedStoreError(
            f"{segments[-1].path}: the log ends at entry {log.end.index}, before snapshot "
            f"{snapshot.path}: segments are missing"
        )
    raise DamagedStoreError(
        f"snapshot {snapshot.path}: the log has an entry of another term at its index"
    )
