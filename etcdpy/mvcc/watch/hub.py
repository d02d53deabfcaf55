"""WatchHub: who is told of what, at once or by and by.

A watcher that is in step hears of each revision when it is settled.  One that is behind is taken
through the log of changes until it is in step too; it passes from the one to the other at one
revision, so that there is neither a gap nor a repetition.  Nobody is called: `take_news` has what
there is to tell, and that counts as heard.  Who could not pass it on lets the watcher `leave`, and
has it `watch` again later, from where the news began.
Source: the v3 API's page on watches.
"""

from collections.abc import Sequence

from etcdpy.mvcc.slices import SLICE_KEYS, Slice
from etcdpy.mvcc.store import NEVER, Store
from etcdpy.mvcc.watch.events import News
from etcdpy.mvcc.watch.groups import Watcher
from etcdpy.mvcc.watch.synced import InStep
from etcdpy.mvcc.watch.unsynced import CatchingUp


class WatchHub:
    """All watchers of a store."""

    __slots__ = ("_behind", "_in_step", "_late", "_news", "_slice")

    def __init__(self, slice_keys: int = SLICE_KEYS) -> None:
        self._in_step = InStep()
        self._behind = CatchingUp()
        self._late: dict[Watcher, None] = {}  # who came while a revision was being made
        self._news: list[News] = []
        self._slice = Slice(slice_keys)

    @property
    def has_news(self) -> bool:
        """Whether there is something to tell."""
        return bool(self._news)

    @property
    def is_behind(self) -> bool:
        """Whether `catch_up` has something to do."""
        return not self._behind.is_idle

    @property
    def behind_count(self) -> int:
        """How many watchers are behind."""
        return self._behind.count

    def take_news(self) -> list[News]:
        """Return what there is to tell, in order, and forget it."""
        news, self._news = self._news, []
        return news

    def watch(self, watcher: Watcher, store: Store) -> None:
        """Have a watcher hear of everything from its `since` on."""
        if watcher.since == 0 or (watcher.since < 0 and store.compacted == NEVER):
            watcher.since = store.revision + 1
        if watcher.since <= store.revision:
            self._behind.add(watcher)
        else:
            self._join(watcher, store.revision + 1)

    def leave(self, watcher: Watcher) -> None:
        """Have a watcher hear nothing any more; harmless when it has ended already."""
        if watcher.is_in_step:
            self._in_step.remove(watcher)
        elif watcher.audience is not None:
            self._behind.remove(watcher)
        else:
            self._late.pop(watcher, None)

    def hear(self, store: Store, changes: Sequence[bytes]) -> None:
        """Take the changes that the revision which `store` is making has so far."""
        if not self._in_step.is_idle:
            self._in_step.hear(store, changes)

    def settle(self, revision: int) -> None:
        """Make news of a revision that has become the present."""
        if self._in_step.is_amid:
            self._news += self._in_step.settle(revision)
        if self._late:
            for watcher in self._late:
                self._behind.add(watcher)
            self._late = {}

    def catch_up(self, store: Store) -> None:
        """Do a slice for those who are behind.

        Raises: whatever reading the history raises; call `abandon_catch_up` then.
        """
        for watcher in self._behind.go_on(store, self._slice):
            watcher.since = store.revision + 1
            self._join(watcher, watcher.since)
        self._news += self._behind.news
        self._behind.news = []

    def abandon_catch_up(self) -> list[Watcher]:
        """Forget the watchers whose history could not be read, and return them to be failed."""
        self._news += self._behind.news
        self._behind.news = []
        return self._behind.abandon_piece()

    def replace(self, former: Store, store: Store) -> None:
        """Go on with a received store: no position is lowered or raised."""
        late = list(self._late)
        self._late = {}
        for watcher in (*self._in_step.leave(former.revision), *self._behind.leave(), *late):
            self.watch(watcher, store)

    def _join(self, watcher: Watcher, next_revision: int) -> None:
        """Have a watcher be in step, if that can be now."""
        watcher.audience = None
        if self._in_step.is_amid and watcher.since == next_revision:
            self._late[watcher] = None
        else:
            self._in_step.add(watcher, next_revision)
