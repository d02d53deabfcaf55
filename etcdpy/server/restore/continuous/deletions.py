"""Joins the log entries of a run of deletions, which `backup log` lists as one row."""

from collections import deque
from collections.abc import Callable
from typing import Final

from etcdpy.base.deletion_runs import NAMESPACES, RUN_GAP_MS
from etcdpy.server.restore.continuous.changes import LISTED_DELETIONS_MAX, Changes, RunName

#: The pause that ends a run while one of its objects is terminating. A pod gets 30 s to stop.
TERMINATING_GAP_MS: Final = 60_000
#: The same for a Namespace. It can be stuck forever, and later entries wait in memory meanwhile.
NAMESPACE_GAP_MS: Final = 600_000


class Deletion:
    """One request, or a run of them. In Kubernetes, it begins when an object is marked."""

    def __init__(self, first: Changes) -> None:
        self.first = self.last = first
        self.is_open = first.run is not None
        self.key_count = 0
        self.lowest = self.highest = b""
        self.terminating: set[bytes] = set()  # marked, and not yet deleted
        self.has_namespace = False

    @property
    def is_one_row(self) -> bool:
        """Whether a summary replaces the rows of its entries."""
        return self.first is not self.last and self.key_count > LISTED_DELETIONS_MAX

    def add(self, entry: Changes) -> None:
        """Add the next entry."""
        self.last = entry
        self.terminating.update(entry.marked)
        self.terminating.difference_update(entry.deleted)
        self.has_namespace |= any(key.startswith(NAMESPACES) for key in entry.marked)
        if entry.deleted:
            lowest = min(entry.deleted)
            self.lowest = min(self.lowest or lowest, lowest)
            self.highest = max(self.highest, *entry.deleted)
            self.key_count += sum(
                change.key_count for change in entry.changes if change.action != "put"
            )

    def has_ended_by(self, time_ms: int) -> bool:
        """Return whether the run has paused too long. A Namespace's ends when it is gone."""
        if self.has_namespace:
            return not self.terminating or time_ms - self.last.time_ms > NAMESPACE_GAP_MS
        gap_ms = TERMINATING_GAP_MS if self.terminating else RUN_GAP_MS
        return time_ms - self.last.time_ms > gap_ms


class DeletionGrouper:
    """Passes each entry on, in order, with its deletion, once that is complete."""

    def __init__(self, report: Callable[[Changes, Deletion | None], None]) -> None:
        self._report = report
        self._waiting: deque[tuple[Changes, Deletion | None]] = deque()
        self._open: dict[RunName, Deletion] = {}
        self._created: dict[tuple[str, bytes], int] = {}  # the positions of keys made during runs

    def add(self, entry: Changes) -> None:
        """Take the next entry."""
        deletion = self._deletion_of(entry)
        if deletion is not None:
            deletion.add(entry)
        for key in entry.deleted:
            self._created.pop((entry.api, key), None)
        if self._open:
            created = [(entry.api, touch.key) for touch in entry.touches if touch.before is None]
            self._created.update(dict.fromkeys(created, entry.position))
        self._waiting.append((entry, deletion))
        while self._waiting:
            _, oldest = self._waiting[0]
            if oldest is not None and oldest.is_open:
                if not oldest.has_ended_by(entry.time_ms):
                    return
                self._close(oldest)
            self._report(*self._waiting.popleft())

    def finish(self) -> None:
        """Pass on the remaining entries. Their runs stay open, because they may continue."""
        self._open.clear()
        while self._waiting:
            self._report(*self._waiting.popleft())

    def _deletion_of(self, entry: Changes) -> Deletion | None:
        if entry.run is None:
            is_expiry = entry.changes[0].action == "expire"
            return Deletion(entry) if entry.deleted and not is_expiry else None
        run = self._open.get(entry.run)
        begins_anew = any(key.startswith(NAMESPACES) for key in entry.marked)
        if run is not None and (begins_anew or run.has_ended_by(entry.time_ms)):
            self._close(run)
            run = None
        if run is None:
            run = self._open[entry.run] = Deletion(entry)
        elif entry.position > run.last.position + 1 and all(
            self._created.get((entry.api, key), 0) > run.first.position
            for key in entry.deleted + entry.marked
        ):
            # The entry deletes only keys that were created during the run. If it counted, a lock
            # or a queue would prolong the run forever.
            return None
        return run

    def _close(self, run: Deletion) -> None:
        assert run.first.run is not None
        run.is_open = False
        del self._open[run.first.run]
        if not self._open:
            self._created.clear()
