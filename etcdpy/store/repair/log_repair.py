"""Reads the log and chooses the snapshot, repairing damage to the log that loses nothing.

A damaged or missing part is harmless if a snapshot that has been loaded covers it. The segments up
to that part get the suffix `.broken`. If the last of them also has entries that are needed, the log
is first copied from the snapshot onward into one new segment. That segment continues no other, so a
start after a crash finds a log that is broken just before it, and finishes the repair.

The result is an ordinary log, which earlier releases read too.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import NamedTuple

import msgpack

from etcdpy.store.damage import DamagedStoreError, RepairKind
from etcdpy.store.directory.names import UNFINISHED_SEGMENT
from etcdpy.store.disk.files import Files, fatal_on_os_error, parent, remove_files
from etcdpy.store.findings import Repaired
from etcdpy.store.repair.intact_log import IntactLog, find_intact_log
from etcdpy.store.repair.recovery import RecoveryPoint, choose, read_batches
from etcdpy.store.snapshots.directory import SnapshotInfo, Snapshots
from etcdpy.store.wal.record import SALT_BYTES, SegmentLink
from etcdpy.store.wal.replay import Replay, replay
from etcdpy.store.wal.segments import (
    BROKEN_SEGMENT_SUFFIX,
    SEGMENT_SUFFIX,
    Scan,
    Segment,
    create_segment,
    list_segments,
    scan,
)


class ChosenLog(NamedTuple):
    """The log as it is on disk, where to recover from, and what was repaired."""

    scanned: Scan
    choice: RecoveryPoint
    repairs: list[Repaired]


def choose_and_repair(
    snapshots: Snapshots,
    candidates: list[SnapshotInfo],
    directory: str,
    memory_bytes: int,
    accept: Callable[[RecoveryPoint], None] | None,
) -> ChosenLog:
    """Scan the log in `directory` and call `recovery.choose`, which explains the other arguments.

    Raises: DamagedStoreError, having changed nothing, if data is lost; FatalError on a disk error.
    """
    files = snapshots.files
    store_id = snapshots.store_id
    try:
        scanned = scan(files, directory, store_id)
    except DamagedStoreError as error:
        problem = str(error)
    else:
        choice = choose(snapshots, candidates, scanned.segments, memory_bytes, accept)
        return ChosenLog(scanned, choice, [])
    paths, _, _ = list_segments(files, directory)
    own_terms = {
        snapshot.index: snapshot.term for snapshot in candidates if not snapshot.is_received
    }
    intact = find_intact_log(files, directory, paths, store_id, {0: 0} | own_terms)
    if not intact.segments:
        raise DamagedStoreError(problem)
    is_whole = len(intact.segments) == len(paths) and not intact.is_partial
    try:
        choice = choose(snapshots, candidates, intact.segments, memory_bytes, accept)
    except DamagedStoreError as error:
        if is_whole:
            raise
        raise DamagedStoreError(f"{problem}, and no usable snapshot covers that part") from error
    repairs = [patch.apply(files) for patch in intact.patches]
    if not is_whole:
        kept = _keep_needed(files, intact, choice, own_terms)
        broken = [path for path in paths if path not in kept]
        _set_aside(files, broken)
        detail = (
            f"{problem}; no data is lost, because the snapshot at index {choice.meta.index} covers"
            f" that part; the segments before {kept[0]} are kept as *{BROKEN_SEGMENT_SUFFIX}"
        )
        repairs.append(Repaired(RepairKind.WAL, directory, detail))
    scanned = scan(files, directory, store_id)
    log = replay(files, scanned.segments, choice.meta.index, memory_bytes)
    return ChosenLog(scanned, choice._replace(log=log), repairs)


def _keep_needed(
    files: Files, intact: IntactLog, choice: RecoveryPoint, terms: dict[int, int]
) -> list[str]:
    """Return the paths of undamaged segments with all that is needed, writing one if necessary.

    `terms` has the terms of the member's own snapshots, by index.
    """
    segments = intact.segments
    if not intact.is_partial:
        return [segment.path for segment in segments]
    log = replay(files, segments, -1, 0)  # this floor precedes every segment
    index, term, _ = choice.meta
    # The previous snapshot remains a fallback if the intact part reaches back to it.
    older_indexes = [snapshot_index for snapshot_index in terms if snapshot_index < index]
    previous = max(older_indexes, default=None)
    if previous is not None and log.joins(previous, terms[previous]):
        index = previous
        term = terms[previous]
    if len(segments) > 1 and segments[1].header.last_index <= index:
        return [segment.path for segment in segments[1:]]
    return [_copy_log(files, segments[-1], log, index, term)]


def _copy_log(files: Files, last: Segment, log: Replay, index: int, term: int) -> str:
    """Durably write the log after entry `index` as the segment after `last`; return its path."""
    directory = parent(last.path)
    hard_state = log.end.hard_state
    current_term, vote, commit = hard_state
    header = last.header._replace(
        sequence=last.header.sequence + 1,
        salt=files.random_bytes(SALT_BYTES),
        previous=SegmentLink(0, 0, 0),
        last_index=index,
        last_term=term,
        hard_state=(current_term, vote, min(commit, index)),
    )

    def bodies() -> Iterator[bytes]:
        for entries in read_batches(files, log, index + 1, log.end.index):
            yield msgpack.packb((None, entries))
        yield msgpack.packb((hard_state, ()))

    with fatal_on_os_error("copy the intact part of the log in", directory):
        remove_files(files, directory, UNFINISHED_SEGMENT)
        try:
            created = create_segment(files, directory, header, bodies())
        except OSError:
            with suppress(OSError):  # the copy may be what has filled the disk
                remove_files(files, directory, UNFINISHED_SEGMENT)
            raise
    files.close(created.handle)
    return created.segment.path


def _set_aside(files: Files, paths: list[str]) -> None:
    directory = parent(paths[0])
    with fatal_on_os_error("set aside the damaged segments in", directory):
        files.fsync_dir(directory)  # a copy's writer may have been killed before this
        for path in paths:
            files.rename(path, path.removesuffix(SEGMENT_SUFFIX) + BROKEN_SEGMENT_SUFFIX)
        files.fsync_dir(directory)
