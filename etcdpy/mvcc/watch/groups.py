"""Watchers, and groups of watchers that receive the same events.

A change is matched and encoded once per group instead of once per watcher.
"""

from typing import Final

from etcdpy.pb.interval import KeyInterval

#: Watcher options, combined as bit flags.
NO_PUTS: Final = 1
NO_DELETES: Final = 2
WITH_PREV_KV: Final = 4  # events include the previous version of the key

#: A larger group is not ordered by connection, which would block the event loop for too long.
ORDERED_WATCHERS_MAX: Final = 10_000


class Watcher:
    """A watch on a key range, from revision `since` on.

    A watcher stores only its position in the history and has no event queue. While `is_synced` is
    true, it receives each revision as it is committed and `since` is not advanced. `owner` is
    opaque here; the watch stream uses it to route events. `connection` is opaque too.
    """

    __slots__ = ("connection", "group", "interval", "is_synced", "options", "owner", "since")

    def __init__(
        self, interval: KeyInterval, since: int = 0, options: int = 0, owner: object = None
    ) -> None:
        """A `since` of 0 means the next revision."""
        self.interval = interval
        self.since = since
        self.options = options
        self.owner = owner
        self.connection: object = None
        self.is_synced = False
        self.group: WatcherGroup | None = None


class WatcherGroup:
    """A group of watchers with the same key range, options and revision.

    `events` holds the events collected from revision `since` on, and `revisions` counts the
    revisions that contributed to them. `next` is the first revision that has not been scanned.
    """

    __slots__ = (
        "events",
        "interval",
        "needs_ordering",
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
        self.watchers: dict[Watcher, None] = {}  # an ordered set; the first stays the first
        self.needs_ordering = False
        self.reset(since)

    def add(self, watcher: Watcher) -> None:
        """Add a watcher that is at the same revision as the group."""
        self.watchers[watcher] = None
        # Two watchers are always neighbours, and a group that is too large is left as it is.
        count = len(self.watchers)
        self.needs_ordering = 2 < count <= ORDERED_WATCHERS_MAX
        watcher.group = self
        watcher.interval = self.interval  # sharing the object saves a quarter of a watcher's memory

    def order_by_connection(self) -> None:
        """Make the watchers of each connection neighbours, so that one write notifies them all."""
        by_connection: dict[object, list[Watcher]] = {}
        for watcher in self.watchers:
            by_connection.setdefault(watcher.connection, []).append(watcher)
        self.watchers = {
            watcher: None for neighbours in by_connection.values() for watcher in neighbours
        }
        self.needs_ordering = False

    def reset(self, since: int) -> None:
        """Discard the collected events and start again at revision `since`."""
        self.since = self.next = since
        self.events: list[bytes] = []
        self.revisions = 0
        self.size_bytes = 0
