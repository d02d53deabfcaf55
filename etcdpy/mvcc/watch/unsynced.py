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
from etcdpy.mvcc.watch.events import News, spread
from etcdpy.mvcc.watch.group_index import AudienceIndex
from etcdpy.mvcc.watch.groups import Audience, Watcher

#: So many revisions with events are told at once: the API's number.
REVISIONS_MAX: Final = 1_000
#: What is told at once ends after the revision with which it has so many bytes.
SIZE_MAX_BYTES: Final = 16 * 1024 * 1024
#: So many revisions are a piece.
PIECE_REVISIONS: Final = 1_000


class CatchingUp:
    """Audiences by the next revision that is to be looked through for them.

    Those who are there with the same wishes, and have begun at the same revision, are one audience.
    """

    __slots__ = ("_audiences", "_is_near", "_travelling", "_work", "news")

    def __init__(self) -> None:
        self._audiences = SortedDict()  # next -> {wishes: audience}
        self._travelling: list[Audience] = []  # those of the piece that is under way
        self._work: Work[list[Audience]] | None = None
        self._is_near = False  # whether the last piece was one near the end
        self.news: list[News] = []

    @property
    def is_idle(self) -> bool:
        """Whether nobody is behind."""
        return not self._audiences and self._work is None

    @property
    def count(self) -> int:
        """How many are behind."""
        return sum(len(audience.watchers) for audience in self._all())

    def _all(self) -> Iterator[Audience]:
        filed = (there.values() for there in self._audiences.values())
        return chain(self._travelling, *filed)

    def add(self, watcher: Watcher) -> None:
        """Take a watcher whose `since` was settled."""
        audience = Audience(watcher.interval, watcher.wishes, watcher.since)
        audience.add(watcher)
        self._file(audience)

    def remove(self, watcher: Watcher) -> None:
        """Forget a watcher who is here."""
        assert watcher.audience is not None
        del watcher.audience.watchers[watcher]
        watcher.audience = None

    def go_on(self, store: Store, slice_: Slice) -> list[Watcher]:
        """Do a slice; return those who have heard all now.  `news` has what there is to tell.

        Raises: whatever reading the history raises; call `abandon_piece` then.
        """
        if self._work is None:
            self._end_compacted(store)
            if not self._audiences:
                return []
            self._work = self._read_piece(store, slice_)
        try:
            next(self._work)
        except StopIteration as done:
            self._work, self._travelling = None, []
            return list(chain.from_iterable(audience.watchers for audience in done.value))
        return []

    def abandon_piece(self) -> list[Watcher]:
        """Forget the watchers of the piece that could not be read, and return them."""
        watchers = [watcher for audience in self._travelling for watcher in audience.watchers]
        for watcher in watchers:
            watcher.audience = None
        self._work, self._travelling = None, []
        return watchers

    def leave(self) -> list[Watcher]:
        """Return all who are here, each with where it has to go on, and forget them."""
        watchers = []
        for audience in self._all():
            for watcher in audience.watchers:
                watcher.since, watcher.audience = audience.since, None
                watchers.append(watcher)
        self._audiences, self._travelling, self._work = SortedDict(), [], None
        return watchers

    def _file(self, audience: Audience) -> None:
        """Put an audience to its next revision, or its watchers to the same audience there."""
        same = self._audiences.setdefault(audience.next, {}).setdefault(
            (audience.interval, audience.wishes, audience.since), audience
        )
        if same is not audience:
            for watcher in audience.watchers:
                same.add(watcher)

    def _end_compacted(self, store: Store) -> None:
        """Tell those whose next revision is compacted what they have, and that this was all."""
        while self._audiences and self._audiences.peekitem(0)[0] < store.compacted:
            for audience in self._audiences.popitem(0)[1].values():
                self._tell(audience, store.revision)
                if audience.watchers:
                    self.news.append(News(audience, store.revision, store.compacted))
                for watcher in audience.watchers:
                    watcher.audience = None

    def _tell(self, audience: Audience, revision: int) -> None:
        """Make news of an audience's events."""
        if audience.events and audience.watchers:
            self.news.append(News(audience, revision))
        audience.empty(audience.next)

    def _choose_piece(self, revision: int) -> int:
        """Return the revision that the next piece begins with; `revision` is the present one."""
        near = self._audiences.bisect_left(revision + 1 - PIECE_REVISIONS)
        self._is_near = not self._is_near and near < len(self._audiences)
        first: int = self._audiences.peekitem(near if self._is_near else 0)[0]
        return first

    def _read_piece(self, store: Store, slice_: Slice) -> Work[list[Audience]]:
        """Take all whose way leads through a piece to its end; return them if it is the present."""
        first = self._choose_piece(store.revision)
        end = min(first + PIECE_REVISIONS, store.revision + 1)
        for place in list(self._audiences.irange(first, end, (True, False))):
            self._travelling += self._audiences.pop(place).values()
        store.pin(first)
        try:
            yield from self._collect(store, slice_, first, end)
        finally:
            store.unpin(first)
        arrived = self._travelling if end > store.revision else []
        for audience in self._travelling:
            audience.next = end
            if arrived:
                self._tell(audience, store.revision)
            elif audience.watchers:
                self._file(audience)
        return arrived

    def _collect(self, store: Store, slice_: Slice, first: int, end: int) -> Work[None]:
        """Give the travelling audiences their events of the revisions `[first, end)`."""
        index, joined, oldest = AudienceIndex(), 0, store.first
        for revision in range(first, end):
            while joined < len(self._travelling) and self._travelling[joined].next == revision:
                index.add(self._travelling[joined])
                joined += 1
            told: dict[Audience, None] = {}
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
                while (audiences := _try_spread(index, store, version)) is None:
                    yield
                for audience in audiences:
                    told[audience] = None
                # An event is a copy of its value, and of the previous one.
                if slice_.spend(weight_of(audiences[0].events[-1]) if audiences else 1):
                    yield
            for audience in told:
                audience.revisions += 1
                if audience.revisions == REVISIONS_MAX or audience.size_bytes >= SIZE_MAX_BYTES:
                    audience.next = revision + 1
                    self._tell(audience, store.revision)


def _try_spread(index: AudienceIndex, store: Store, version: bytes) -> list[Audience] | None:
    """Do `spread`; return None if it needs an older version that is still being fetched."""
    try:
        return spread(index, store, version)
    except NotAtHandError:
        return None
