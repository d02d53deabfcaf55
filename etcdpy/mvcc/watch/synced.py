"""InStep: the watchers who have heard everything, and hear of each revision when it is settled."""

from collections.abc import Sequence
from itertools import chain

from sortedcontainers import SortedDict

from etcdpy.mvcc.store import Store
from etcdpy.mvcc.watch.events import EventBatch, distribute
from etcdpy.mvcc.watch.group_index import GroupIndex
from etcdpy.mvcc.watch.groups import Watcher, WatcherGroup


class SyncedWatchers:
    """Watchers by what they hear, and those who wait for a later revision than the next."""

    __slots__ = ("_index", "_matched", "_seen_count", "_waiting")

    def __init__(self) -> None:
        self._index = GroupIndex()
        self._waiting = SortedDict()  # since -> {watcher: None}
        self._seen_count = 0  # changes of the revision that is being made
        self._matched: dict[WatcherGroup, None] = {}  # who has events of it

    @property
    def is_in_progress(self) -> bool:
        """Whether some of a revision's changes are heard and not yet all: nobody can join now."""
        return self._seen_count > 0

    @property
    def is_idle(self) -> bool:
        """Whether nobody is here."""
        return self._index.is_empty and not self._waiting

    def add(self, watcher: Watcher, next_revision: int) -> None:
        """Take a watcher who is to hear `next_revision` first, or a later one."""
        watcher.is_synced = True
        if watcher.since > next_revision:
            self._waiting.setdefault(watcher.since, {})[watcher] = None
            return
        group = self._index.find_matching(watcher)
        if group is None:
            group = WatcherGroup(watcher.interval, watcher.options, next_revision)
            self._index.add(group)
        group.add(watcher)

    def remove(self, watcher: Watcher) -> None:
        """Forget a watcher who is here."""
        watcher.is_synced = False
        group, watcher.group = watcher.group, None
        if group is None:
            watchers = self._waiting[watcher.since]
            del watchers[watcher]
            if not watchers:
                del self._waiting[watcher.since]
            return
        del group.watchers[watcher]
        if not group.watchers:
            self._index.remove(group)

    def on_changes(self, store: Store, changes: Sequence[bytes]) -> None:
        """Take the changes that the revision which `store` is making has so far."""
        if not self._seen_count:
            for watcher in self._waiting.pop(store.next_revision, ()):
                self.add(watcher, store.next_revision)
        for place in range(self._seen_count, len(changes)):
            for group in distribute(self._index, store, changes[place]):
                self._matched[group] = None
        self._seen_count = len(changes)

    def commit(self, revision: int) -> list[EventBatch]:
        """Return the news of a revision whose changes were all heard."""
        matched, self._matched, self._seen_count = self._matched, {}, 0
        batches = []
        for group in matched:
            group.since, group.next = revision, revision + 1
            if group.watchers:
                batches.append(EventBatch(group, revision))
            group.reset(revision + 1)
        return batches

    def leave(self, revision: int) -> list[Watcher]:
        """Return all who are here, who have heard `revision` last, and forget them."""
        watchers: list[Watcher] = list(chain.from_iterable(self._waiting.values()))
        for group in self._index.groups():
            watchers += group.watchers
        for watcher in watchers:
            watcher.since = max(watcher.since, revision + 1)
            watcher.is_synced, watcher.group = False, None
        self._index, self._waiting, self._matched, self._seen_count = (
            GroupIndex(),
            SortedDict(),
            {},
            0,
        )
        return watchers
