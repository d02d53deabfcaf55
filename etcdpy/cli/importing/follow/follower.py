"""Keeps the mirror up to date with the source's revisions and compactions."""

from collections.abc import Callable
from time import monotonic
from typing import Final

from etcdpy.cli.importing.errors import SourceError
from etcdpy.cli.importing.follow.events import Changes, EventStream, overtaken
from etcdpy.cli.importing.follow.mirror import Mirror
from etcdpy.cli.importing.follow.source import OUTAGE_S_MAX, Source
from etcdpy.mvcc.store import FIRST_REVISION

#: A stream that lags and has sent nothing for this long is replaced.
STALL_S: Final = 5.0
_POLL_S: Final = 0.1


class Follower:
    """Moves revisions from the source to the mirror. The methods raise FatalError.

    `changed` collects the keys of new revisions, once the caller has set it. `observer` is called
    with each revision before the mirror takes it.
    """

    def __init__(self, source: Source, mirror: Mirror) -> None:
        self.source = source
        self.mirror = mirror
        self.store = mirror.store
        self.changed: set[bytes] | None = None
        self.observer: Callable[[Changes], None] | None = None
        self._events = EventStream(source, mirror.store.revision)

    def poll(self, timeout_s: float) -> bool:
        """Add the revisions of the next response, and return whether there were any."""
        revisions = self._events.poll(timeout_s)
        for changes in revisions:
            expected = self.store.revision + 1
            # Before 3.5.18, a watch from the compacted revision silently skips its deletions.
            if changes[0].kv.mod_revision > expected and self.source.is_compacted(expected - 1):
                raise overtaken(self.source, expected)
            if self.observer is not None:
                self.observer(changes)
            self.mirror.add_revision(changes)
            if self.changed is not None:
                self.changed.update(event.kv.key for event in changes)
        return bool(revisions)

    def follow_until(self, end_s: float) -> None:
        """Add revisions until a time on the monotonic clock."""
        while (left_s := end_s - monotonic()) > 0:
            self.poll(left_s)

    def reach(self, revision: int, on_progress: Callable[[], None] = lambda: None) -> None:
        """Add revisions until the mirror has at least this one, which the source has reported."""
        progress_s = opened_s = monotonic()
        while self.store.revision < revision:
            if self.poll(_POLL_S):
                progress_s = opened_s = monotonic()
                on_progress()
            elif monotonic() - opened_s > STALL_S:
                self._check_stall(monotonic() - progress_s)
                self._events.reconnect()
                opened_s = monotonic()

    def catch_up(self) -> None:
        """Add all revisions that the source has committed so far."""
        known = self.store.revision
        revision = self.source.revision()
        if revision < known:
            raise SourceError(
                f"{self.source.name} went back from revision {known} to {revision}:"
                " was it restored from a backup?"
            )
        self.reach(revision)

    def repeat_compactions(self) -> None:
        """Compact the mirror as far as the source, or up to its own revision if that is lower."""
        # The compacted revision is the oldest readable one. Only HashKV reports it, which is slow.
        low, high = max(self.store.compacted, FIRST_REVISION), self.store.revision
        if not self.source.is_compacted(low):
            return
        while high - low > 1:
            middle = (low + high) // 2
            if self.source.is_compacted(middle):
                low = middle
            else:
                high = middle
        self.mirror.compact(high)

    def tidy(self) -> None:
        """Free the memory and disk space of what the source has discarded."""
        self.repeat_compactions()
        self.mirror.forget_unused_leases()
        for _ in self.mirror.release_space():
            self.catch_up()

    def _check_stall(self, stalled_s: float) -> None:
        missing = self.store.revision + 1
        if self.source.is_compacted(missing - 1):
            raise overtaken(self.source, missing)
        if stalled_s > OUTAGE_S_MAX:
            raise SourceError(f"{self.source.name} does not send revision {missing} to a watch")
