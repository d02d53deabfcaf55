"""InStep: the watchers who have heard everything, and hear of each revision when it is settled."""

from collections.abc import Sequence
from itertools import chain

from sortedcontainers import SortedDict

from etcdpy.mvcc.store import Store
from etcdpy.mvcc.watch.events import News, spread
from etcdpy.mvcc.watch.group_index import AudienceIndex
from etcdpy.mvcc.watch.groups import Audience, Watcher


class InStep:
    """Watchers by what they hear, and those who wait for a later revision than the next."""

    __slots__ = ("_heard", "_index", "_told", "_waiting")

    def __init__(self) -> None:
        self._index = AudienceIndex()
        self._waiting = SortedDict()  # since -> {watcher: None}
        self._heard = 0  # changes of the revision that is being made
        self._told: dict[Audience, None] = {}  # who has events of it

    @property
    def is_amid(self) -> bool:
        """Whether some of a revision's changes are heard and not yet all: nobody can join now."""
        return self._heard > 0

    @property
    def is_idle(self) -> bool:
        """Whether nobody is here."""
        return self._index.is_empty and not self._waiting

    def add(self, watcher: Watcher, next_revision: int) -> None:
        """Take a watcher who is to hear `next_revision` first, or a later one."""
        watcher.is_in_step = True
        if watcher.since > next_revision:
            self._waiting.setdefault(watcher.since, {})[watcher] = None
            return
        audience = self._index.find_like(watcher)
        if audience is None:
            audience = Audience(watcher.interval, watcher.wishes, next_revision)
            self._index.add(audience)
        audience.add(watcher)

    def remove(self, watcher: Watcher) -> None:
        """Forget a watcher who is here."""
        watcher.is_in_step = False
        audience, watcher.audience = watcher.audience, None
        if audience is None:
            watchers = self._waiting[watcher.since]
            del watchers[watcher]
            if not watchers:
                del self._waiting[watcher.since]
            return
        del audience.watchers[watcher]
        if not audience.watchers:
            self._index.remove(audience)

    def hear(self, store: Store, changes: Sequence[bytes]) -> None:
        """Take the changes that the revision which `store` is making has so far."""
        if not self._heard:
            for watcher in self._waiting.pop(store.next_revision, ()):
                self.add(watcher, store.next_revision)
        for place in range(self._heard, len(changes)):
            for audience in spread(self._index, store, changes[place]):
                self._told[audience] = None
        self._heard = len(changes)

    def settle(self, revision: int) -> list[News]:
        """Return the news of a revision whose changes were all heard."""
        told, self._told, self._heard = self._told, {}, 0
        news = []
        for audience in told:
            audience.since, audience.next = revision, revision + 1
            if audience.watchers:
                news.append(News(audience, revision))
            audience.empty(revision + 1)
        return news

    def leave(self, revision: int) -> list[Watcher]:
        """Return all who are here, who have heard `revision` last, and forget them."""
        watchers: list[Watcher] = list(chain.from_iterable(self._waiting.values()))
        for audience in self._index.audiences():
            watchers += audience.watchers
        for watcher in watchers:
            watcher.since = max(watcher.since, revision + 1)
            watcher.is_in_step, watcher.audience = False, None
        self._index, self._waiting, self._told, self._heard = AudienceIndex(), SortedDict(), {}, 0
        return watchers
