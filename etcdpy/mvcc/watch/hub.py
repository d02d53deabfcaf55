"""WatchHub: who is told of what, at once or by and by.

A watcher that is in step hears of each revision when it is settled.  One that is behind is taken
through the log of changes until it is in step too; it passes from the one to the other at one
revision, so that there is neither a gap nor a repetition.  Nobody is called: `take_batches` has what
there is to tell, and that counts as heard.  Who could not pass it on lets the watcher `leave`, and
has it `watch` again later, from where the news began.
Source: the v3 API's page on watches.
"""

from collections.abc import Sequence

from etcdpy.mvcc.slices import SLICE_KEYS, Slice
from etcdpy.mvcc.store import NEVER, Store
from etcdpy.mvcc.watch.events import EventBatch
from etcdpy.mvcc.watch.groups import Watcher
from etcdpy.mvcc.watch.synced import SyncedWatchers
from etcdpy.mvcc.watch.unsynced import UnsyncedWatchers


class WatchHub:
    """All watchers of a store."""

    __slots__ = ("_batches", "_deferred", "_slice", "_synced", "_unsynced")

    def __init__(self, slice_keys: int = SLICE_KEYS) -> None:
        self._synced = SyncedWatchers()
        self._unsynced = UnsyncedWatchers()
        self._deferred: dict[Watcher, None] = {}  # who came while a revision was being made
        self._batches: list[EventBatch] = []
        self._slice = Slice(slice_keys)

    @property
    def has_batches(self) -> bool:
        """Whether there is something to tell."""
        return bool(self._batches)

    @property
    def has_unsynced(self) -> bool:
        """Whether `catch_up` has something to do."""
        return not self._unsynced.is_idle

    @property
    def unsynced_count(self) -> int:
        """How many watchers are behind."""
        return self._unsynced.count

    def take_batches(self) -> list[EventBatch]:
        """Return what there is to tell, in order, and forget it."""
        batches, self._batches = self._batches, []
        return batches

    def watch(self, watcher: Watcher, store: Store) -> None:
        """Have a watcher hear of everything from its `since` on."""
        if watcher.since == 0 or (watcher.since < 0 and store.compacted == NEVER):
            watcher.since = store.revision + 1
        if watcher.since <= store.revision:
            self._unsynced.add(watcher)
        else:
            self._join(watcher, store.revision + 1)

    def leave(self, watcher: Watcher) -> None:
        """Have a watcher hear nothing any more; harmless when it has ended already."""
        if watcher.is_synced:
            self._synced.remove(watcher)
        elif watcher.group is not None:
            self._unsynced.remove(watcher)
        else:
            self._deferred.pop(watcher, None)

    def on_changes(self, store: Store, changes: Sequence[bytes]) -> None:
        """Take the changes that the revision which `store` is making has so far."""
        if not self._synced.is_idle:
            self._synced.on_changes(store, changes)

    def commit(self, revision: int) -> None:
        """Make news of a revision that has become the present."""
        if self._synced.is_in_progress:
            self._batches += self._synced.commit(revision)
        if self._deferred:
            for watcher in self._deferred:
                self._unsynced.add(watcher)
            self._deferred = {}

    def catch_up(self, store: Store) -> None:
        """Do a slice for those who are behind.

        Raises: whatever reading the history raises; call `abandon_catch_up` then.
        """
        for watcher in self._unsynced.step(store, self._slice):
            watcher.since = store.revision + 1
            self._join(watcher, watcher.since)
        self._batches += self._unsynced.batches
        self._unsynced.batches = []

    def abandon_catch_up(self) -> list[Watcher]:
        """Forget the watchers whose history could not be read, and return them to be failed."""
        self._batches += self._unsynced.batches
        self._unsynced.batches = []
        return self._unsynced.abandon_piece()

    def replace(self, old_store: Store, store: Store) -> None:
        """Go on with a received store: no position is lowered or raised."""
        late = list(self._deferred)
        self._deferred = {}
        for watcher in (*self._synced.leave(old_store.revision), *self._unsynced.leave(), *late):
            self.watch(watcher, store)

    def _join(self, watcher: Watcher, next_revision: int) -> None:
        """Have a watcher be in step, if that can be now."""
        watcher.group = None
        if self._synced.is_in_progress and watcher.since == next_revision:
            self._deferred[watcher] = None
        else:
            self._synced.add(watcher, next_revision)
