"""Synced watchers, which are up to date and receive each revision as it is committed."""

from contextlib import suppress
from itertools import chain
from typing import Final

from sortedcontainers import SortedDict

from etcdpy.base.errors import UnreadableVersionError
from etcdpy.mvcc.encoded_kv import key_of
from etcdpy.mvcc.engine.reader import CacheMissError
from etcdpy.mvcc.fetching import load_some
from etcdpy.mvcc.store import Store
from etcdpy.mvcc.watch.events import EventBatch, distribute
from etcdpy.mvcc.watch.group_index import GroupIndex
from etcdpy.mvcc.watch.groups import Watcher, WatcherGroup
from etcdpy.mvcc.work_budget import KEYS_PER_SLICE

#: If a previous version has to be read from disk, up to this many are read together.
_PREFETCH_COUNT: Final = 32
#: From this many changes on, it pays to check first whether any of them is watched.
_BULK_WRITES_MIN: Final = 64
#: Consecutive revisions share a batch, and so a response, up to this size. It is far below the
#: 4 MiB that gRPC clients accept by default, and below the smallest fragment size.
MERGED_BYTES_MAX: Final = 128 * 1024


class SyncedWatchers:
    """The groups of synced watchers, and the watchers that start at a future revision."""

    __slots__ = ("_index", "_matched", "_waiting", "open_batches")

    def __init__(self) -> None:
        self._index = GroupIndex()
        self._waiting = SortedDict()  # since -> {watcher: None}
        self._matched: dict[WatcherGroup, None] = {}  # groups with events in the next revision
        #: The batches that later revisions may extend. The owner clears this when it takes them.
        self.open_batches: dict[WatcherGroup, EventBatch] = {}

    @property
    def is_idle(self) -> bool:
        """Whether there are no synced watchers."""
        return self._index.is_empty and not self._waiting

    def add(self, watcher: Watcher, next_revision: int) -> None:
        """Add a watcher that starts at `next_revision` or later."""
        watcher.is_synced = True
        if watcher.since > next_revision:
            self._waiting.setdefault(watcher.since, {})[watcher] = None
            return
        group = self._index.find_matching(watcher)
        if group is None:
            group = WatcherGroup(watcher.interval, watcher.options, next_revision)
            self._index.add(group)
        group.add(watcher)
        self.open_batches.pop(group, None)

    def remove(self, watcher: Watcher) -> None:
        """Remove a watcher, which must be synced."""
        watcher.is_synced = False
        group, watcher.group = watcher.group, None
        if group is None:
            watchers = self._waiting[watcher.since]
            del watchers[watcher]
            if not watchers:
                del self._waiting[watcher.since]
            return
        del group.watchers[watcher]
        self.open_batches.pop(group, None)
        if not group.watchers:
            self._index.remove(group)
            self._matched.pop(group, None)

    def on_changes(self, store: Store) -> bool:
        """Match `store.writes` to the groups.

        Return False to wait for a value. `store.writes` then holds only the unmatched changes.
        """
        if self._waiting:
            for watcher in self._waiting.pop(store.next_revision, ()):
                self.add(watcher, store.next_revision)
        if len(store.writes) >= _BULK_WRITES_MIN:
            keys = list(map(key_of, store.writes))
            if not self._index.may_match(keys):
                return True
        first_serial = store.engine.queue.end - len(store.writes)
        at = 0
        for version in store.writes:
            try:
                groups = distribute(
                    self._index, store, version, first_serial + at, store.replaced[at]
                )
            except CacheMissError:
                del store.writes[:at], store.replaced[:at]
                following = [entry for entry in store.replaced[1:_PREFETCH_COUNT] if entry]
                # This only prefetches, and an unreadable version may never be needed.
                with suppress(UnreadableVersionError):
                    load_some(store, following, 0, KEYS_PER_SLICE, True)
                store.engine.wait()
                return False
            except UnreadableVersionError as error:
                if not error.may_recover:
                    raise
                del store.writes[:at], store.replaced[:at]
                return False
            for group in groups:
                self._matched[group] = None
            at += 1  # noqa: SIM113 (`enumerate` is slower for the usual single change)
        return True

    def commit(self, revision: int, batches: list[EventBatch]) -> None:
        """Add the events of a fully matched revision to open batches, or to new `batches`."""
        for group in self._matched:
            batch = self.open_batches.get(group)
            if batch is not None and batch.size_bytes + group.size_bytes <= MERGED_BYTES_MAX:
                batch.extend(group.events, group.size_bytes, revision)
            else:
                if group.needs_ordering:
                    group.order_by_connection()
                group.since = revision
                group.next = revision + 1
                batch = self.open_batches[group] = EventBatch(group, revision)
                batches.append(batch)
            group.events = []
            group.size_bytes = 0
        self._matched.clear()

    def leave(self, revision: int) -> list[Watcher]:
        """Remove and return all watchers, with `since` set to a revision after `revision`."""
        watchers: list[Watcher] = list(chain.from_iterable(self._waiting.values()))
        for group in self._index.groups():
            watchers += group.watchers
        for watcher in watchers:
            watcher.since = max(watcher.since, revision + 1)
            watcher.is_synced = False
            watcher.group = None
        self._index = GroupIndex()
        self._waiting = SortedDict()
        self._matched = {}
        self.open_batches = {}
        return watchers
