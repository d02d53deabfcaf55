"""Watchers, and audiences: watchers that hear the same.

Changes are matched and encoded for an audience, not for each of its watchers.
"""

from typing import Final

from etcdpy.pb.interval import KeyInterval

#: What a watcher wishes, added up.
NO_PUTS: Final = 1
NO_DELETES: Final = 2
WITH_FORMER: Final = 4  # the version before comes along


class Watcher:
    """Who hears of an interval's changes from revision `since` on; `owner` is its stream's.

    It is a position and no queue.  While it `is_in_step` it hears of each revision at once, and
    `since` is only where that began.
    """

    __slots__ = ("audience", "interval", "is_in_step", "owner", "since", "wishes")

    def __init__(
        self, interval: KeyInterval, since: int = 0, wishes: int = 0, owner: object = None
    ) -> None:
        """`since` 0 is the next revision."""
        self.interval = interval
        self.since = since
        self.wishes = wishes
        self.owner = owner
        self.is_in_step = False
        self.audience: Audience | None = None


class Audience:
    """Watchers of one interval that have the same wishes and are at the same revision.

    `events` are those of the `revisions` revisions from `since` on that have any for them; `next`
    is the first revision that was not looked through for them.
    """

    __slots__ = (
        "events",
        "interval",
        "next",
        "revisions",
        "since",
        "size_bytes",
        "watchers",
        "wishes",
    )

    def __init__(self, interval: KeyInterval, wishes: int, since: int) -> None:
        self.interval = interval
        self.wishes = wishes
        self.watchers: dict[Watcher, None] = {}  # in the order in which they came
        self.empty(since)

    def add(self, watcher: Watcher) -> None:
        """Take a watcher who is where this audience is."""
        self.watchers[watcher] = None
        watcher.audience = self
        watcher.interval = self.interval  # an equal one, and a quarter of a watcher's memory

    def empty(self, since: int) -> None:
        """Begin anew at a revision, without events."""
        self.since = self.next = since
        self.events: list[bytes] = []
        self.revisions = 0
        self.size_bytes = 0
