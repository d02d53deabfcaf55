"""CatchingUp: the watchers who are behind, on their way through the log of changes.

The way is made in pieces.  Who is in the same piece shares the reading, and is then at the same
place: so many who are far behind soon go together.  Every other piece is one near the end: who has
missed little does not wait for who has missed much.
"""

from collections.abc import Iterator, Sequence
from itertools import chain
from typing import Final

from sortedcontainers import SortedDict

from etcdpy.mvcc.archive import NotAtHandError
from etcdpy.mvcc.fetching import changes_of
from etcdpy.mvcc.slices import Slice, Work, weight_of
from etcdpy.mvcc.store import Store
from etcdpy.mvcc.watch.events import EventBatch, distribute
from etcdpy.mvcc.watch.group_index import GroupIndex
from etcdpy.mvcc.watch.groups import Watcher, WatcherGroup

#: So many revisions with events are told at once: the API's number.
REVISIONS_MAX: Final = 1_000
#: What is told at once ends after the revision with which it has so many bytes.
SIZE_MAX_BYTES: Final = 16 * 1024 * 1024
#: So many revisions are a piece.
PIECE_REVISIONS: Final = 1_000


class UnsyncedWatchers:
    """Audiences by the next revision that is to be looked through for them.

    Those who are there with the same wishes, and have begun at the same revision, are one audience.
    """

    __slots__ = ("_active", "_groups", "_is_near", "_work", "batches")

    def __init__(self) -> None:
        self._groups = SortedDict()  # next -> {wishes: audience}
        self._active: list[WatcherGroup] = []  # those of the piece that is under way
        self._work: Work[list[WatcherGroup]] | None = None
        self._is_near = False  # whether the last piece was one near the end
        self.batches: list[EventBatch] = []

    @property
    def is_idle(self) -> bool:
        """Whether nobody is behind."""
        return not self._groups and self._work is None

    @property
    def count(self) -> int:
        """How many are behind."""
        return sum(len(group.watchers) for group in self._all())

    def _all(self) -> Iterator[WatcherGroup]:
        filed = (at_revision.values() for at_revision in self._groups.values())
        return chain(self._active, *filed)

    def add(self, watcher: Watcher) -> None:
        """Take a watcher whose `since` was settled."""
        group = WatcherGroup(watcher.interval, watcher.options, watcher.since)
        group.add(watcher)
        self._index_group(group)

    def remove(self, watcher: Watcher) -> None:
        """Forget a watcher who is here."""
        assert watcher.group is not None
        del watcher.group.watchers[watcher]
        watcher.group = None

    def step(self, store: Store, slice_: Slice) -> list[Watcher]:
        """Do a slice; return those who have heard all now.  `batches` has what there is to tell.

        Raises: whatever reading the history raises; call `abandon_piece` then.
        """
        if self._work is None:
            self._end_compacted(store)
            if not self._groups:
                return []
            self._work = self._read_piece(store, slice_)
        try:
            next(self._work)
        except StopIteration as done:
            self._work, self._active = None, []
            return list(chain.from_iterable(group.watchers for group in done.value))
        return []

    def abandon_piece(self) -> list[Watcher]:
        """Forget the watchers of the piece that could not be read, and return them."""
        watchers = [watcher for group in self._active for watcher in group.watchers]
        for watcher in watchers:
            watcher.group = None
        self._work, self._active = None, []
        return watchers

    def leave(self) -> list[Watcher]:
        """Return all who are here, each with where it has to go on, and forget them."""
        watchers = []
        for group in self._all():
            for watcher in group.watchers:
                watcher.since, watcher.group = group.since, None
                watchers.append(watcher)
        self._groups, self._active, self._work = SortedDict(), [], None
        return watchers

    def _index_group(self, group: WatcherGroup) -> None:
        """Put an audience to its next revision, or its watchers to the same audience there."""
        same = self._groups.setdefault(group.next, {}).setdefault(
            (group.interval, group.options, group.since), group
        )
        if same is not group:
            for watcher in group.watchers:
                same.add(watcher)

    def _end_compacted(self, store: Store) -> None:
        """Tell those whose next revision is compacted what they have, and that this was all."""
        while self._groups and self._groups.peekitem(0)[0] < store.compacted:
            for group in self._groups.popitem(0)[1].values():
                self._flush(group, store.revision)
                if group.watchers:
                    self.batches.append(EventBatch(group, store.revision, store.compacted))
                for watcher in group.watchers:
                    watcher.group = None

    def _flush(self, group: WatcherGroup, revision: int) -> None:
        """Make news of an audience's events."""
        if group.events and group.watchers:
            self.batches.append(EventBatch(group, revision))
        group.reset(group.next)

    def _choose_piece(self, revision: int) -> int:
        """Return the revision that the next piece begins with; `revision` is the present one."""
        near = self._groups.bisect_left(revision + 1 - PIECE_REVISIONS)
        self._is_near = not self._is_near and near < len(self._groups)
        first: int = self._groups.peekitem(near if self._is_near else 0)[0]
        return first

    def _read_piece(self, store: Store, slice_: Slice) -> Work[list[WatcherGroup]]:
        """Take all whose way leads through a piece to its end; return them if it is the present."""
        first = self._choose_piece(store.revision)
        end = min(first + PIECE_REVISIONS, store.revision + 1)
        for place in list(self._groups.irange(first, end, (True, False))):
            self._active += self._groups.pop(place).values()
        store.pin(first)
        try:
            yield from self._collect(store, slice_, first, end)
        finally:
            store.unpin(first)
        caught_up = self._active if end > store.revision else []
        for group in self._active:
            group.next = end
            if caught_up:
                self._flush(group, store.revision)
            elif group.watchers:
                self._index_group(group)
        return caught_up

    def _collect(self, store: Store, slice_: Slice, first: int, end: int) -> Work[None]:
        """Give the travelling audiences their events of the revisions `[first, end)`."""
        index, joined, oldest = GroupIndex(), 0, store.first
        for revision in range(first, end):
            while joined < len(self._active) and self._active[joined].next == revision:
                index.add(self._active[joined])
                joined += 1
            matched: dict[WatcherGroup, None] = {}
            # Generators only where the disk has to be waited for: they doubled the time of a pass
            # (`benchmarks/v3/resuming.py`).
            changes: Sequence[bytes] | None
            try:
                changes = store.changes_at(revision) if revision >= oldest else ()
            except NotAtHandError:
                changes = None
            if changes is None:
                changes = yield from changes_of(store, revision)
            for version in changes:
                while (groups := _try_distribute(index, store, version)) is None:
                    yield
                for group in groups:
                    matched[group] = None
                # An event is a copy of its value, and of the previous one.
                if slice_.spend(weight_of(groups[0].events[-1]) if groups else 1):
                    yield
            for group in matched:
                group.revisions += 1
                if group.revisions == REVISIONS_MAX or group.size_bytes >= SIZE_MAX_BYTES:
                    group.next = revision + 1
                    self._flush(group, store.revision)


def _try_distribute(index: GroupIndex, store: Store, version: bytes) -> list[WatcherGroup] | None:
    """Do `distribute`; return None if it needs an older version that is still being fetched."""
    try:
        return distribute(index, store, version)
    except NotAtHandError:
        return None
