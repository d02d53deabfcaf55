"""Watchers, and the hub that matches live events to them.

The hub makes no callbacks. Watchers with new events collect in `ready`, and after each applied
command the caller takes them and wakes their owners. `history` matches past events.
Source: spec/v2/watch.md sections 3 (live) and 5.
"""

from collections.abc import Iterator
from typing import Any, Final

from etcdpy.tree.event import Event
from etcdpy.tree.paths import is_too_deep

PENDING_MAX: Final = 100  # events that a watcher buffers for a slow client, as in etcd
#: A stream that is behind gets its events in steps of this size, so that its client can pause it.
STEP_BYTES_MAX = 256 * 1024


def values_of(event: Event) -> tuple[bytes, bytes]:
    """Return the new and the previous value of an event. A missing one is empty."""
    prev = event.prev_node
    prev_value = None if prev is None else prev.value
    return (event.node.value or b"", prev_value or b"")


class Watcher:
    """One watch, created by `Tree.watch`. Call `take` to drain its events.

    `since` is the lowest index that it receives, and `start_index` the store index at its creation.
    `is_registered` is true while more events may arrive. A stream is unregistered when its buffer
    of `PENDING_MAX` events overflows. Once those events are taken, `Tree.resume` continues it.
    `owner` is for the caller's use.

    When a command concerns many watchers, the server wakes their owners in time slices, and sets
    `is_late` on those that wait. Such a watcher may hold almost `PENDING_MAX` events when the next
    command adds as many again. Its buffer is doubled, so that our own delay does not overflow it.
    """

    __slots__ = (
        "_pending",
        "is_late",
        "is_recursive",
        "is_registered",
        "is_stream",
        "owner",
        "path",
        "since",
        "start_index",
    )

    def __init__(
        self, path: bytes, *, is_recursive: bool, is_stream: bool, since: int, start_index: int
    ) -> None:
        self.path = path
        self.is_recursive = is_recursive
        self.is_stream = is_stream
        self.since = since
        self.start_index = start_index
        self.is_registered = False
        self.is_late = False
        self.owner: Any = None
        self._pending: list[Event] | None = None  # None while empty: most watchers only wait

    @property
    def pending_count(self) -> int:
        """The number of events that `take` would return."""
        return 0 if self._pending is None else len(self._pending)

    def take(self) -> list[Event]:
        """Remove and return the pending events, oldest first."""
        pending = self._pending
        self._pending = None
        return pending if pending is not None else []

    def take_step(self) -> list[Event]:
        """Like `take`, but stop after the event with which the values reach `STEP_BYTES_MAX`."""
        pending = self._pending
        if pending is not None and len(pending) > 1:
            size = 0
            for position, event in enumerate(pending):
                if size >= STEP_BYTES_MAX:
                    self._pending = pending[position:]
                    return pending[:position]
                size += sum(map(len, values_of(event)))
        return self.take()

    def peek(self, start: int) -> list[Event]:
        """Return the pending events after the first `start`, without removing them."""
        return [] if self._pending is None else self._pending[start:]

    def give_back(self, start: int) -> None:
        """Drop the events that `peek` returns, so that `Tree.resume` continues with them."""
        pending = self._pending
        assert pending is not None
        assert not self.is_registered
        self.since = pending[start].index
        self._pending = pending[:start] or None

    def add(self, event: Event) -> bool:
        """Buffer `event`, or return False if the buffer is full. Only the tree calls this."""
        if self._pending is None:
            self._pending = [event]
            return True
        count_max = 2 * PENDING_MAX if self.is_late else PENDING_MAX
        if len(self._pending) >= count_max:
            return False
        self._pending.append(event)
        return True


class WatchHub:
    """The registered watchers, by path.

    `count` is their number, and the tree skips the hub while it is 0. `ready` is the set of
    watchers that have received events since the last `take_ready`.
    """

    __slots__ = ("_by_path", "count", "ready")

    def __init__(self) -> None:
        # The watchers of each path, in order of arrival. A path without watchers has no entry.
        self._by_path: dict[bytes, dict[Watcher, None]] = {}
        self.count = 0
        self.ready: dict[Watcher, None] = {}

    @property
    def path_count(self) -> int:
        """How many different paths are watched."""
        return len(self._by_path)

    def add(self, watcher: Watcher) -> None:
        """Register `watcher`."""
        watcher.is_registered = True
        self._by_path.setdefault(watcher.path, {})[watcher] = None
        self.count += 1

    def remove(self, watcher: Watcher) -> None:
        """Unregister `watcher` if it is registered. Its pending events are kept."""
        if watcher.is_registered:
            self._forget([watcher], self._by_path[watcher.path])

    def watchers(self) -> Iterator[Watcher]:
        """Yield all registered watchers. None may be added or removed during the iteration."""
        for watchers in self._by_path.values():
            yield from watchers

    def take_ready(self) -> list[Watcher]:
        """Return the watchers that have received events since the last call."""
        ready, self.ready = self.ready, {}
        return list(ready)

    def paths_below(self, prefix: bytes) -> list[bytes]:
        """Return the watched paths that begin with `prefix`."""
        return [path for path in self._by_path if path.startswith(prefix)]

    def notify_removed(self, path: bytes, event: Event) -> None:
        """Notify all watchers on `path`, whose node `event` has removed."""
        watchers = self._by_path.get(path)
        if watchers is not None:
            self._deliver(watchers, event, is_everyone=True)

    def notify(self, event: Event) -> None:
        """Notify all watchers on the event's key, and the recursive watchers on its ancestors.

        A watcher on an ancestor is skipped if a component between its path and the key is hidden.
        """
        by_path = self._by_path
        key = event.node.key
        # A component that begins with "_" hides the key from the ancestors above that component.
        # The search therefore starts at the last such component: for /1/_a/b/_c/d, at /1/_a/b/_c.
        last_hidden_start = key.rfind(b"/_")  # -1 if there is none
        if last_hidden_start < 0 and b"/" in by_path:
            self._deliver(by_path[b"/"], event, is_everyone=False)
        ancestor_end = key.find(b"/", max(last_hidden_start, 0) + 1)
        if ancestor_end > 0 and is_too_deep(key):
            self._notify_watched_ancestors(event, ancestor_end)
            ancestor_end = -1
        while ancestor_end > 0:
            watchers = by_path.get(key[:ancestor_end])
            if watchers is not None:
                self._deliver(watchers, event, is_everyone=False)
            ancestor_end = key.find(b"/", ancestor_end + 1)
        watchers = by_path.get(key)
        if watchers is not None:
            self._deliver(watchers, event, is_everyone=True)

    def _notify_watched_ancestors(self, event: Event, first_end: int) -> None:
        """Notify the ancestors whose paths have at least `first_end` bytes.

        This goes through the watched paths, because building the path of each ancestor costs the
        square of the key's depth.
        """
        key = event.node.key
        for path, watchers in list(self._by_path.items()):
            if len(path) >= first_end and key.startswith(path + b"/"):
                self._deliver(watchers, event, is_everyone=False)

    def _deliver(self, watchers: dict[Watcher, None], event: Event, *, is_everyone: bool) -> None:
        """Add `event` to the watchers of one path: all of them, or only the recursive ones."""
        index = event.index
        ready = self.ready
        ended: list[Watcher] = []
        for watcher in watchers:
            if index < watcher.since or not (is_everyone or watcher.is_recursive):
                continue
            if not watcher.add(event):
                watcher.since = index
                ended.append(watcher)
                continue
            ready[watcher] = None
            if not watcher.is_stream:
                ended.append(watcher)
        if ended:
            self._forget(ended, watchers)

    def _forget(self, ended: list[Watcher], watchers: dict[Watcher, None]) -> None:
        """Unregister the `ended` watchers, which must all be in one path's `watchers`."""
        self.count -= len(ended)
        for watcher in ended:
            watcher.is_registered = False
            del watchers[watcher]
        if not watchers:
            del self._by_path[ended[0].path]
