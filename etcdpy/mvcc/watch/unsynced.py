"""Unsynced watchers, which are behind the store and catch up from its history.

The history is read in pieces of `PIECE_REVISIONS` revisions. Watchers within the same piece share
one read and end up at the same revision, so watchers that are far behind soon advance together.
Every second piece is taken from near the end of the history, so that a watcher that has missed
little does not wait for those that have missed a lot.
"""

from bisect import bisect_left
from collections.abc import Iterator
from itertools import chain
from typing import Final

from sortedcontainers import SortedDict

from etcdpy.mvcc.encoded_kv import key_of
from etcdpy.mvcc.engine.reader import CacheMissError
from etcdpy.mvcc.fetching import fetch_run
from etcdpy.mvcc.store import Store
from etcdpy.mvcc.watch.events import EventBatch, distribute, event_revision, new_plain_events
from etcdpy.mvcc.watch.group_index import GroupIndex
from etcdpy.mvcc.watch.groups import Watcher, WatcherGroup
from etcdpy.mvcc.work_budget import BYTES_PER_KEY, Work, WorkBudget

#: Maximum number of revisions with events in one batch, as in etcd.
REVISIONS_MAX: Final = 1_000
#: A batch ends after the revision that brings it to this size.
SIZE_MAX_BYTES: Final = 16 * 1024 * 1024
#: The batches of all groups end once they have collected this much together.
COLLECTED_BYTES_MAX: Final = 2 * SIZE_MAX_BYTES
#: Number of revisions in one piece of the history.
PIECE_REVISIONS: Final = 1_000


class _Scan:
    """Matches runs of consecutive changes to groups, each of which joins at its next revision."""

    def __init__(self, groups: list[WatcherGroup]) -> None:
        """`groups` must be ordered by their next revision."""
        self._groups = groups
        self._index = GroupIndex()
        self._joined_count = 0
        self._options = 0  # the combined options of all groups that have joined
        self._is_aligned = False
        self._versions: list[bytes] = []
        self._revisions: list[int] = []  # the revision of each of `_versions`
        # The key and the event of each of `_versions`, used only while no group has options.
        self._keys: list[bytes] = []
        self._events: list[bytes] = []
        self._first_serial = 0
        self._at = 0
        self.is_waiting = False  # a previous version is being read from disk
        # The batches of these groups are full, and end with the current revision.
        self.full: dict[WatcherGroup, None] = {}

    @property
    def is_run_over(self) -> bool:
        """Whether all changes of the run have been matched."""
        return self._at == len(self._versions)

    @property
    def revision(self) -> int:
        """The revision of the last change that was matched."""
        return self._revisions[self._at - 1]

    @property
    def may_go_on(self) -> bool:
        """Whether indexing the groups again would neither merge nor drop any."""
        return not self._is_aligned and all(group.watchers for group in self._groups)

    def align_groups(self) -> None:
        """Move all groups that have joined to the end of the current revision."""
        self._is_aligned = True
        for group in self._groups[: self._joined_count]:
            group.next = self.revision + 1

    def begin_run(self, versions: list[bytes], revisions: list[int], first_serial: int) -> None:
        """Set the next changes to match."""
        self._versions = versions
        self._revisions = revisions
        self._first_serial = first_serial
        self._at = 0
        self._keys = []
        self._events = []

    def _join(self, revision: int, end: int) -> int:
        """Index the groups that need `revision`; return where the next one joins, or `end`."""
        while self._joined_count < len(self._groups):
            group = self._groups[self._joined_count]
            if group.next > revision:
                return group.next
            self._index.add(group)
            self._options |= group.options
            self._joined_count += 1
        return end

    def match(self, store: Store, end: int, keys_max: int, room_bytes: int) -> tuple[int, int]:
        """Match at most one slice of changes; return their number and the size of their events.

        This stops after a revision that fills a batch, or `room_bytes`.
        """
        versions = self._versions
        revisions = self._revisions
        full = self.full
        begin = at = self._at
        end = self._join(revisions[at], end)
        if full or room_bytes <= 0:
            end = revisions[at] + 1
        stop = min(bisect_left(revisions, end), at + keys_max)
        is_unfiltered = not self._options
        self.is_waiting = False
        if is_unfiltered and not self._keys:
            self._keys = list(map(key_of, versions))
            self._events = new_plain_events(versions, self._keys)
        find = self._index.finder()
        keys = self._keys
        events = self._events
        total_bytes = 0
        slice_bytes = keys_max * BYTES_PER_KEY
        checked_bytes = min(room_bytes, slice_bytes)
        while at < stop:
            groups = find(keys[at]) if is_unfiltered else self._try_distribute(store, at)
            if groups:
                event = events[at] if is_unfiltered else groups[0].events[-1]
                after = revisions[at] + 1
                size_bytes = len(event)
                for group in groups:
                    if is_unfiltered:
                        group.events.append(event)
                        group.size_bytes += size_bytes
                    if group.next < after:
                        group.next = after
                        group.revisions += 1
                    if group.revisions == REVISIONS_MAX or group.size_bytes >= SIZE_MAX_BYTES:
                        full[group] = None
                        stop = bisect_left(revisions, after, at, stop)
                total_bytes += size_bytes
                if total_bytes >= checked_bytes:
                    # A full slice stops at once. A lack of room stops at the end of the revision.
                    is_over = total_bytes >= slice_bytes
                    stop = at if is_over else bisect_left(revisions, after, at, stop)
            elif self.is_waiting:
                break
            at += 1
        self._at = at
        return at - begin, total_bytes

    def _try_distribute(self, store: Store, at: int) -> list[WatcherGroup] | None:
        """Call `distribute`; return None if a previous version is still being read from disk."""
        try:
            return distribute(self._index, store, self._versions[at], self._first_serial + at)
        except CacheMissError:
            store.engine.wait()
            self.is_waiting = True
            return None


class UnsyncedWatchers:
    """Groups of unsynced watchers, indexed by the next revision to scan for them.

    Groups that reach the same revision are merged if their key range, options and `since` are
    equal.
    """

    __slots__ = ("_active", "_collected_bytes", "_groups", "_is_near", "_work", "batches")

    def __init__(self) -> None:
        self._groups = SortedDict()  # next revision -> {(interval, options, since): group}
        self._active: list[WatcherGroup] = []  # the groups in the piece that is being read
        self._work: Work[list[WatcherGroup]] | None = None
        self._is_near = False  # whether the previous piece was near the end of the log
        # The size of the events collected since all groups were last empty. Shared ones count once.
        self._collected_bytes = 0
        self.batches: list[EventBatch] = []

    @property
    def is_idle(self) -> bool:
        """Whether there are no unsynced watchers."""
        return not self._groups and self._work is None

    @property
    def count(self) -> int:
        """The number of unsynced watchers."""
        return sum(len(group.watchers) for group in self._all())

    def _all(self) -> Iterator[WatcherGroup]:
        filed = (at_revision.values() for at_revision in self._groups.values())
        return chain(self._active, *filed)

    def add(self, watcher: Watcher) -> None:
        """Add a watcher whose `since` has been resolved to an actual revision."""
        group = WatcherGroup(watcher.interval, watcher.options, watcher.since)
        group.add(watcher)
        self._index_group(group)

    def remove(self, watcher: Watcher) -> None:
        """Remove a watcher, which must be unsynced."""
        assert watcher.group is not None
        del watcher.group.watchers[watcher]
        watcher.group = None

    def step(self, store: Store, budget: WorkBudget) -> list[Watcher]:
        """Run one step and return the watchers that have caught up.

        Their events are appended to `batches`.
        Raises: any error from reading the history. The caller must then call `abandon_piece`.
        """
        if self._work is None:
            self._end_compacted(store)
            if not self._groups:
                return []
            self._work = self._read_piece(store, budget)
        try:
            next(self._work)
        except StopIteration as done:
            self._work = None
            self._active = []
            if not self._groups:
                self._collected_bytes = 0
            return list(chain.from_iterable(group.watchers for group in done.value))
        return []

    def abandon_piece(self) -> list[Watcher]:
        """Remove and return the watchers of the piece that could not be read."""
        watchers = [watcher for group in self._active for watcher in group.watchers]
        for watcher in watchers:
            watcher.group = None
        self._work = None
        self._active = []
        return watchers

    def leave(self) -> list[Watcher]:
        """Remove and return all watchers, with `since` set to their first unsent revision."""
        watchers = []
        for group in self._all():
            for watcher in group.watchers:
                watcher.since = group.since
                watcher.group = None
                watchers.append(watcher)
        self._groups = SortedDict()
        self._active = []
        self._work = None
        return watchers

    def _index_group(self, group: WatcherGroup) -> None:
        """Index a group by its next revision, merging it into an equal group if there is one."""
        at_revision = self._groups.setdefault(group.next, {})
        same = at_revision.setdefault((group.interval, group.options, group.since), group)
        if same is not group:
            for watcher in group.watchers:
                same.add(watcher)

    def _end_compacted(self, store: Store) -> None:
        """Cancel the groups whose next revision is compacted, after flushing their events."""
        while self._groups and self._groups.peekitem(0)[0] < store.compacted:
            _, at_revision = self._groups.popitem(0)
            for group in at_revision.values():
                self._flush(group)
                if group.watchers:
                    self.batches.append(EventBatch(group, store.revision, store.compacted))
                for watcher in group.watchers:
                    watcher.group = None

    def _flush(self, group: WatcherGroup, revision: int = 0) -> None:
        """Move a group's collected events into a batch.

        `revision` is the store's if the group has caught up. Otherwise the batch carries its last
        event's revision, because some clients resume after the revision in the header.
        """
        if group.events and group.watchers:
            self.batches.append(EventBatch(group, revision or event_revision(group.events[-1])))
        group.reset(group.next)

    def _flush_all(self) -> None:
        """Move the collected events of all groups into batches."""
        filed = [group for at_revision in self._groups.values() for group in at_revision.values()]
        self._groups = SortedDict()
        self._collected_bytes = 0
        for group in (*self._active, *filed):
            self._flush(group)
        for group in filed:  # the flush has changed their keys
            self._index_group(group)

    def _choose_piece(self, revision: int) -> int:
        """Return the first revision of the next piece. `revision` is the current revision."""
        near = self._groups.bisect_left(revision + 1 - PIECE_REVISIONS)
        self._is_near = not self._is_near and near < len(self._groups)
        first: int = self._groups.peekitem(near if self._is_near else 0)[0]
        return first

    def _read_piece(self, store: Store, budget: WorkBudget) -> Work[list[WatcherGroup]]:
        """Read one piece for the groups positioned in it; return the groups that caught up.

        They go on to the following pieces while no other group waits, which saves indexing them.
        """
        first = self._choose_piece(store.revision)
        end = min(first + PIECE_REVISIONS, store.revision + 1)
        for place in list(self._groups.irange(first, end, inclusive=(True, False))):
            self._active += self._groups.pop(place).values()
        scan = _Scan(self._active)
        while True:
            store.pin(first)
            try:
                yield from self._collect(store, budget, scan, first, end)
            finally:
                store.unpin(first)
            if self._groups or not (store.compacted <= end <= store.revision and scan.may_go_on):
                break
            first, end = end, min(end + PIECE_REVISIONS, store.revision + 1)
        caught_up = self._active if end > store.revision else []
        for group in self._active:
            group.next = end
            if caught_up:
                self._flush(group, store.revision)
            elif group.watchers:
                self._index_group(group)
        return caught_up

    def _collect(
        self, store: Store, budget: WorkBudget, scan: _Scan, first: int, end: int
    ) -> Work[None]:
        """Add the events of the revisions `[first, end)` to the active groups."""
        revisions = store.revisions
        serial = revisions.begin(first)
        last = revisions.begin(end)
        if serial == last and end <= store.revision:
            yield  # a restore can skip billions of revisions
        while serial < last:
            versions = (yield from fetch_run(store, serial, last)).versions
            assert versions, "the pinned history has no gaps"
            scan.begin_run(versions, revisions.list_between(serial, serial + len(versions)), serial)
            if budget.spend(sum(map(len, versions)) // BYTES_PER_KEY):
                yield
            while not scan.is_run_over:
                room_bytes = COLLECTED_BYTES_MAX - self._collected_bytes
                count, size_bytes = scan.match(store, end, budget.keys_per_slice, room_bytes)
                serial += count
                self._collected_bytes += size_bytes
                is_revision_over = count > 0 and serial == revisions.begin(scan.revision + 1)
                if is_revision_over:
                    self._flush_full(scan)
                # An event copies the value and possibly the previous value, so count its size.
                if budget.spend(count + size_bytes // BYTES_PER_KEY) or scan.is_waiting:
                    yield

    def _flush_full(self, scan: _Scan) -> None:
        """End the batches that have reached a limit. The scan must be at the end of a revision."""
        for group in scan.full:
            self._flush(group)
        scan.full.clear()
        if self._collected_bytes >= COLLECTED_BYTES_MAX:
            scan.align_groups()
            self._flush_all()
