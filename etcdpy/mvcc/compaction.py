"""Compaction: what is no longer to be read goes, a slice at a time.

That a revision is compacted holds at once, for everybody; how far the old versions have really
gone is each member's own, and nobody can see it.  So neither a command nor a read waits for it.
The way leads over the changes of the revisions that go, not over all keys.
"""

from typing import Final

from etcdpy.mvcc.archive import Archive
from etcdpy.mvcc.store import Store
from etcdpy.mvcc.version import key_of
from etcdpy.pb.errors import COMPACTED, FUTURE_REVISION, V3Error

#: So many versions are freed in the time that it takes to look at one change.
_FREED_PER_CHANGE: Final = 20


def compact(store: Store, revision: int) -> None:
    """Refuse reads below `revision` from now on.  Raises: RefusedError."""
    if revision <= store.compacted:
        raise V3Error(COMPACTED)
    if revision > store.revision:
        raise V3Error(FUTURE_REVISION)
    store.compacted = revision


class Sweeper:
    """Removes the versions that nobody can read any more from one store."""

    __slots__ = ("_garbage", "_goal", "_place", "_store")

    def __init__(self, store: Store) -> None:
        self._store = store
        self._goal = 0  # the first revision that will be left, 0 while nothing is under way
        self._place = 0  # within the first revision's changes: there may be a million of them
        self._garbage: list[
            bytes
        ] = []  # changes of the revision before it: to be freed in parts too

    @property
    def is_done(self) -> bool:
        """Whether nothing is left that could go now."""
        if self._goal:
            return False
        store = self._store
        if store.archives:
            return store.floor < store.archives[0].end
        return store.floor <= store.history.changes.first

    @property
    def is_in_progress(self) -> bool:
        """Whether of some keys, but not of all, the versions below a certain revision are gone."""
        return self._goal > 0

    def sweep(self, changes_max: int) -> int:
        """Look at so many changes at most, drop what they have replaced, and return how many."""
        store, log, asked = self._store, self._store.history.changes, changes_max
        while changes_max > 0 and not self.is_done:
            self._goal = self._goal or store.floor
            if store.archives and store.archives[0].end <= self._goal:
                changes_max -= self._empty(store.archives[0], changes_max)
                continue
            if self._garbage:
                changes_max -= self._free(changes_max)
                continue
            if log.first >= self._goal:
                self._goal = 0
                continue
            changes = log.at(log.first)
            end = min(len(changes), self._place + changes_max)
            for place in range(self._place, end):
                store.forget(key_of(changes[place]), changes[place], place, self._goal)
            changes_max -= end - self._place
            self._place = end
            if end == len(changes):
                self._place = 0
                self._garbage = log.drop_first()
        return asked - changes_max

    def _free(self, changes_max: int) -> int:
        """Free what is gone, in the time of so many changes at most; return of how many."""
        before = len(self._garbage)
        del self._garbage[-changes_max * _FREED_PER_CHANGE :]
        return (before - len(self._garbage)) // _FREED_PER_CHANGE + 1

    def _empty(self, archive: Archive, keys_max: int) -> int:
        """Forget keys of an archive that nobody can read any more; return how many."""
        keys = archive.take_keys(keys_max)
        for key in keys:
            self._store.drop_tombstone(key, archive.end)
        if not keys:
            self._store.archives.remove(archive)
        return len(keys)
