"""Watchers, and audiences: watchers that hear the same.

Changes are matched and encoded for an audience, not for each of its watchers.
"""

from typing import Final

from etcdpy.pb.interval import KeyInterval

#: What a watcher wishes, added up.
NO_PUTS: Final = 1
NO_DELETES: Final = 2
WITH_PREV_KV: Final = 4  # the version before comes along


class Watcher:
    """Who hears of an interval's changes from revision `since` on; `owner` is its stream's.

    It is a position and no queue.  While it `is_synced` it hears of each revision at once, and
    `since` is only where that began.
    """

    __slots__ = ("group", "interval", "is_synced", "options", "owner", "since")

    def __init__(
        self, interval: KeyInterval, since: int = 0, options: int = 0, owner: object = None
    ) -> None:
        """`since` 0 is the next revision."""
        self.interval = interval
        self.since = since
        self.options = options
        self.owner = owner
        self.is_synced = False
        self.group: WatcherGroup | None = None


class WatcherGroup:
    """Watchers of one interval that have the same wishes and are at the same revision.

    `events` are those of the `revisions` revisions from `since` on that have any for them; `next`
    is the first revision that was not looked through for them.
    """

    __slots__ = (
        "events",
        "interval",
        "next",
        "options",
        "revisions",
        "since",
        "size_bytes",
        "watchers",
    )

    def __init__(self, interval: KeyInterval, options: int, since: int) -> None:
        self.interval = interval
        self.options = options
        self.watchers: dict[Watcher, None] = {}  # in the order in which they came
        self.reset(since)

    def add(self, watcher: Watcher) -> None:
        """Take a watcher who is where this audience is."""
        self.watchers[watcher] = None
        watcher.group = self
        watcher.interval = self.interval  # an equal one, and a quarter of a watcher's memory

    def reset(self, since: int) -> None:
        """Begin anew at a revision, without events."""
        self.since = self.next = since
        self.events: list[bytes] = []
        self.revisions = 0
        self.size_bytes = 0
