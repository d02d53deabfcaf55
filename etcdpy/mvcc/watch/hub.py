"""The registry of all watchers, synced and unsynced.

A synced watcher receives each revision as it is committed. An unsynced watcher reads the history
until it catches up. It then becomes synced at an exact revision, so no event is skipped or
repeated.

The hub makes no callbacks. The caller collects events with `take_batches`, and they then count as
delivered. The revisions committed between two such calls share their batches. If the caller cannot
send a batch, it removes the watcher with `leave` and later calls `watch` again, starting at the
batch's first revision.
Source: spec/v3/watch.md.
"""

from etcdpy.mvcc.store import NOT_COMPACTED, Store
from etcdpy.mvcc.watch.events import EventBatch
from etcdpy.mvcc.watch.groups import Watcher
from etcdpy.mvcc.watch.synced import SyncedWatchers
from etcdpy.mvcc.watch.unsynced import UnsyncedWatchers
from etcdpy.mvcc.work_budget import KEYS_PER_SLICE, WorkBudget


class WatchHub:
    """All watchers of a store. While `is_watched` is false, writes need not be reported."""

    __slots__ = ("_batches", "_budget", "_deferred", "_synced", "_unsynced", "is_watched")

    def __init__(self, slice_keys: int = KEYS_PER_SLICE) -> None:
        self._synced = SyncedWatchers()
        self._unsynced = UnsyncedWatchers()
        # These watchers start at the revision that was partly written when they were added.
        self._deferred: dict[Watcher, None] = {}
        self._batches: list[EventBatch] = []
        self._budget = WorkBudget(slice_keys)
        self.is_watched = False

    @property
    def has_batches(self) -> bool:
        """Whether any event batches are waiting for `take_batches`."""
        return bool(self._batches)

    @property
    def has_unsynced(self) -> bool:
        """Whether `catch_up` has work to do."""
        return not self._unsynced.is_idle

    @property
    def unsynced_count(self) -> int:
        """The number of unsynced watchers."""
        return self._unsynced.count

    def take_batches(self) -> list[EventBatch]:
        """Remove and return the pending event batches, in order."""
        batches, self._batches = self._batches, []
        self._synced.open_batches.clear()
        return batches

    def watch(self, watcher: Watcher, store: Store) -> None:
        """Add a watcher, which receives all events from its `since` revision on."""
        if watcher.since == 0 or (watcher.since < 0 and store.compacted == NOT_COMPACTED):
            watcher.since = store.revision + 1
        if watcher.since <= store.revision:
            self._unsynced.add(watcher)
        else:
            self._join(watcher, store)

    def leave(self, watcher: Watcher) -> None:
        """Remove a watcher. It is safe to call this for a watcher that is already removed."""
        if watcher.is_synced:
            self._synced.remove(watcher)
        elif watcher.group is not None:
            self._unsynced.remove(watcher)
        else:
            self._deferred.pop(watcher, None)
        self.is_watched = bool(self._deferred) or not self._synced.is_idle

    def on_changes(self, store: Store) -> bool:
        """Match and clear `store.writes`, the new changes of the uncommitted revision.

        Return False if a previous version is still being read from disk; then call this again.
        """
        if self.is_watched and not self._synced.on_changes(store):
            return False
        store.clear_writes()
        return True

    def end_revision(self, store: Store) -> bool:
        """Match the last changes of a revision and batch its events. `store.commit` must follow.

        Return False if a previous version is still being read from disk; then call this again.
        """
        synced = self._synced
        if not synced.on_changes(store):
            return False
        synced.commit(store.next_revision, self._batches)
        if self._deferred:
            for watcher in self._deferred:
                self._unsynced.add(watcher)
            self._deferred = {}
        return True

    def catch_up(self, store: Store) -> None:
        """Read one batch of history for the unsynced watchers.

        Raises: any error from reading the history. The caller must then call `abandon_catch_up`.
        """
        for watcher in self._unsynced.step(store, self._budget):
            watcher.since = store.revision + 1
            self._join(watcher, store)
        self._batches += self._unsynced.batches
        self._unsynced.batches = []

    def abandon_catch_up(self) -> list[Watcher]:
        """Remove and return the watchers whose history could not be read; the caller fails them."""
        self._batches += self._unsynced.batches
        self._unsynced.batches = []
        return self._unsynced.abandon_piece()

    def replace(self, old_store: Store, store: Store) -> None:
        """Move all watchers to a store restored from a snapshot, keeping their positions."""
        late = list(self._deferred)
        self._deferred = {}
        for watcher in (*self._synced.leave(old_store.revision), *self._unsynced.leave(), *late):
            self.watch(watcher, store)

    def _join(self, watcher: Watcher, store: Store) -> None:
        """Make a watcher synced, or defer it if its first revision is already partly written."""
        watcher.group = None
        self.is_watched = True
        is_writing = store.next_revision != store.revision
        if is_writing and watcher.since == store.next_revision:
            self._deferred[watcher] = None
        else:
            self._synced.add(watcher, store.revision + 1)
