"""Which snapshot and which part of the log a restart goes on from.

No data may be lost by this decision: it is for the newest whole snapshot that is a point of the
log, and all of the log after it.  An older snapshot takes the place of a damaged one only where the
log reaches back to it.  A snapshot is damaged if its checksums or its content are wrong.  Nothing
is changed on disk before all has been read and found to fit together.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass

from etcdpy.base.errors import FatalError
from etcdpy.base.levels import V2
from etcdpy.consensus.messages import Entry, SnapshotMeta
from etcdpy.store.files import Files
from etcdpy.store.replay import Replay, replay
from etcdpy.store.segments import Segment
from etcdpy.store.snapshot_file import CorruptSnapshotError
from etcdpy.store.snapshot_reader import SnapshotReader
from etcdpy.store.snapshots import Skipped, SnapshotInfo, Snapshots
from etcdpy.store.spans import read_entries_in


class NoSnapshotError(FatalError):
    """The log needs a snapshot, and none of the files can be used."""


@dataclass(frozen=True, slots=True)
class RecoveryPoint:
    """What to go on from."""

    meta: SnapshotMeta
    level: int  # of the cluster at that place
    found: SnapshotInfo | None  # None: from the empty snapshot
    log: Replay
    skipped: Skipped


def choose(
    snapshots: Snapshots,
    candidates: list[SnapshotInfo],
    segments: list[Segment],
    memory_bytes: int,
    accept: Callable[[RecoveryPoint], None] | None = None,
) -> RecoveryPoint:
    """Return the newest of `candidates` (newest first) that is whole and joins the log.

    `accept` checks the content of a choice, and raises Damage to have an older one tried.
    Raises: NoSnapshotError if none can be used; FatalError if a part of the log is lost.
    """
    skipped: Skipped = {}
    for found in candidates:
        try:
            meta, level = _check(snapshots, found)
        except CorruptSnapshotError as damage:
            skipped[found] = str(damage)
            continue
        log = replay(snapshots.files, segments, found.index, memory_bytes)
        if not log.joins(found.index, found.term):
            skipped[found] = _problem(found, log, segments)
            continue
        choice = RecoveryPoint(meta, level, found, log, skipped)
        problem = _find_objection(choice, accept)
        if problem is None:
            return choice
        skipped[found] = problem
    log = replay(snapshots.files, segments, 0, memory_bytes)
    problem = f"the log begins after entry {log.spans.compacted_index}"
    if log.joins(0, 0):
        choice = RecoveryPoint(SnapshotMeta(), V2, None, log, skipped)
        problem = _find_objection(choice, accept)
        if problem is None:
            return choice
    reasons = "; ".join(f"{found.path}: {reason}" for found, reason in skipped.items())
    raise NoSnapshotError(
        f"{segments[0].path}: {problem}, and no snapshot joins it: {reasons or 'there is none'}"
    )


def read_entries(files: Files, log: Replay, last_index: int) -> Iterator[Entry]:
    """Yield the entries of a replayed log up to `last_index`.  Raises: FatalError."""
    index = log.spans.compacted_index + 1
    while index <= last_index:
        entries = read_entries_in(files, log.spans.read_range(index, last_index + 1))
        yield from entries
        index += len(entries)


def _find_objection(
    choice: RecoveryPoint, accept: Callable[[RecoveryPoint], None] | None
) -> str | None:
    """Return why `accept` rejects a choice, None if it does not."""
    try:
        if accept is not None:
            accept(choice)
    except CorruptSnapshotError as damage:
        return str(damage)
    return None


def _check(snapshots: Snapshots, found: SnapshotInfo) -> tuple[SnapshotMeta, int]:
    """Return where a snapshot stands, once it was read whole.  Raises: Damage, FatalError."""
    with SnapshotReader(snapshots.files, found.path, snapshots.store_id) as reader:
        if reader.meta[:2] != (found.index, found.term):
            raise CorruptSnapshotError("its name does not say where it stands")
        reader.verify()
        return reader.meta, reader.level


def _problem(found: SnapshotInfo, log: Replay, segments: list[Segment]) -> str:
    """Return why a whole snapshot that does not join the log can be done without.

    Raises: FatalError if it cannot: this member's own snapshots are points of its log.
    """
    if found.is_received:
        return "it had not yet replaced the log when the process ended"
    if found.index < log.spans.compacted_index:
        return f"the log begins later, after entry {log.spans.compacted_index}"
    if found.index > log.end.index:
        raise FatalError(
            f"{segments[-1].path}: the log ends at entry {log.end.index}, before snapshot "
            f"{found.path}: segments are missing"
        )
    raise FatalError(f"snapshot {found.path}: the log has an entry of another term at its index")
