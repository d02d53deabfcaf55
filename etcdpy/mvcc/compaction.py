"""Compaction: removes old versions in the background, in short steps.

The compacted revision takes effect immediately on every member. Each member then frees the old
versions at its own pace. Clients cannot observe this, so neither commands nor reads wait for it.
The sweep follows the links of the changes in the compacted revisions, and never reads the disk.
Where a pin stops it, it only measures the rest, so that the quota need not wait for a reader.
"""

from typing import Final

from etcdpy.mvcc.history import FOLLOWS_TOMBSTONE, IS_TOMBSTONE
from etcdpy.mvcc.store import VERSION_BYTES, Store
from etcdpy.mvcc.work_budget import KEYS_PER_SLICE, Work
from etcdpy.pb.errors import COMPACTED, FUTURE_REVISION, V3Error

#: Cleaning one part of the tombstone index takes about as long as this many changes.
_CHANGES_PER_PART: Final = 32


def compact(store: Store, revision: int) -> None:
    """Reject future reads below `revision`.

    Raises: V3Error if the revision is already compacted or in the future.
    """
    if revision <= store.compacted:
        raise V3Error(COMPACTED)
    if revision > store.revision:
        raise V3Error(FUTURE_REVISION)
    store.compacted = revision


def bump_store(store: Store, revision: int) -> None:
    """Move the store to a higher revision and compact it there, without copying any version.

    The result equals that of `snapshot restore --bump-revision --mark-compacted`. The discarded
    versions stay in their files until the member rewrites those. The whole sweep runs in this call.
    """
    assert revision > store.revision
    assert not store.readers_count
    store.compacted = revision
    sweeper = Sweeper(store)
    while not sweeper.is_done:
        sweeper.sweep(KEYS_PER_SLICE)
    store.skip_to(revision)


class Sweeper:
    """Discards the versions of a store that compaction has made unreadable.

    These are the versions that were replaced at or before the store's floor, and the tombstones
    before it. The changes of the floor itself stay, for watchers that start there.
    """

    __slots__ = (
        "_end", "_goal", "_inherited", "_kept", "_measured", "_measuring", "_next_key", "_serial",
        "_store", "obsolete_bytes",
    )  # fmt: skip

    def __init__(self, store: Store) -> None:
        self._store = store
        self._goal = 0  # the floor that is being swept to, or 0 if no sweep is in progress
        self._next_key: bytes | None = None  # position in the index of tombstones
        self._serial = 0  # the serial number of the next change to process
        self._kept = self._end = 0  # the changes of the goal are `[_kept, _end)`
        # The store may have arrived with versions below this revision that were not swept yet.
        self._inherited = store.compacted
        self._measured = 0  # the last compacted revision that was measured
        self._measuring: Work[tuple[int, int]] | None = None
        #: What the store's `dropped_bytes` will be once it is swept to the revision `_measured`.
        self.obsolete_bytes = 0

    @property
    def held_bytes(self) -> int:
        """The size of the compacted versions that had to be kept for readers."""
        return max(0, self.obsolete_bytes - self._store.dropped_bytes)

    @property
    def is_size_known(self) -> bool:
        """Whether the compacted versions that came with the snapshot are swept or measured."""
        return self._inherited <= max(self._store.swept, self._measured)

    @property
    def is_done(self) -> bool:
        """Whether there is nothing left to remove or to measure for now."""
        return self.is_swept and self._store.compacted <= max(self._store.swept, self._measured)

    @property
    def is_swept(self) -> bool:
        """Whether there is nothing left to remove for now."""
        return not self._goal and self._store.floor <= self._store.swept

    @property
    def is_in_progress(self) -> bool:
        """Whether a sweep has begun, so that only some keys have lost their old versions."""
        return self._goal > 0

    def sweep(self, changes_max: int) -> int:
        """Sweep with a budget of `changes_max` changes, and return the number processed."""
        count = 0
        while changes_max > 0 and not self.is_done:
            if self.is_swept:
                self._continue_measuring()
                changes_max -= KEYS_PER_SLICE
                continue
            if not self._goal:
                self._begin()
            if self._next_key is not None:
                self._next_key = self._store.tombstones.remove_older(self._next_key, self._kept)
                changes_max -= _CHANGES_PER_PART
                continue
            begin = self._serial
            end = min(self._end, self._serial + changes_max)
            self._discard(begin, end)
            count += end - begin
            changes_max -= end - begin
            self._serial = end
            if end == self._end:
                self._store.swept = self._goal
                self._goal = 0
        return count

    def _begin(self) -> None:
        store = self._store
        revisions = self._store.revisions
        self._goal = store.floor
        self._measuring = None
        self._serial = revisions.begin(revisions.first)
        self._kept = revisions.begin(self._goal)
        self._end = revisions.begin(self._goal + 1)
        self._next_key = b"" if len(store.tombstones) else None
        revisions.drop_before(self._goal)

    def _discard(self, begin: int, end: int) -> None:
        """Discard the versions that the changes `[begin, end)` replaced, and old tombstones."""
        store = self._store
        kept = self._kept
        for serial in range(begin, end):
            link = store.history.link_of(serial)
            previous = link >> 2
            if 0 < previous < kept:
                store.discard(previous)
            if link & IS_TOMBSTONE and serial < kept:
                store.discard(serial)
        store.history.drop(begin, min(end, kept))

    def _continue_measuring(self) -> None:
        store = self._store
        if self._measuring is None:
            if self._measured > store.swept:  # continue, so that each change is visited only once
                self._measuring = _measure(store, self._measured, self.obsolete_bytes)
            else:
                self._measuring = _measure(store, 0, store.dropped_bytes)
        try:
            next(self._measuring)
        except StopIteration as done:
            self._measured, self.obsolete_bytes = done.value
            self._measuring = None


def _measure(store: Store, measured: int, total_bytes: int) -> Work[tuple[int, int]]:
    """Return the compacted revision, and `total_bytes` plus what a sweep to it would discard.

    The total already covers a sweep to `measured`, unless that is 0. No sweep may run meanwhile.
    """
    goal = store.compacted
    revisions = store.revisions
    begin = revisions.begin(measured)
    kept = revisions.begin(goal)
    measured_end = revisions.begin(measured + 1) if measured else begin
    for serial in range(begin, revisions.begin(goal + 1)):
        link = store.history.link_of(serial)
        previous = link >> 2
        # A tombstone is counted at its own serial number. The earlier measurement has counted the
        # older versions that the changes of the revision `measured` replaced.
        is_counted = link & FOLLOWS_TOMBSTONE or (serial < measured_end and previous < begin)
        if 0 < previous < kept and not is_counted:
            total_bytes += _size_of(store, previous)
        if link & IS_TOMBSTONE and serial < kept:
            total_bytes += _size_of(store, serial)
        if (serial + 1 - begin) % KEYS_PER_SLICE == 0:
            yield
    return goal, total_bytes


def _size_of(store: Store, serial: int) -> int:
    size = store.engine.size_of(serial)
    return size + VERSION_BYTES if size else 0
