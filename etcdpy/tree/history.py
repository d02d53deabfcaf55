"""The history of the last 1000 events, which serves watches that have a `waitIndex`.

Each increment of the store index is exactly one event, refreshes included. Event indexes therefore
have no gaps, and the newest one equals the store index.
Source: spec/v2/watch.md sections 3 (history) and 4.
"""

from collections import deque
from collections.abc import Iterable, Iterator
from itertools import islice

from etcdpy.base.error_texts import EVENT_INDEX_CLEARED
from etcdpy.base.errors import EtcdError
from etcdpy.tree.event import DELETE, EXPIRE, Event
from etcdpy.tree.paths import below

EVENTS_MAX = 1000  # as in etcd; clients rely on the size of this window


class History:
    """A ring buffer of events in ascending index order, with no gaps."""

    __slots__ = ("_events", "append")

    def __init__(self, events: Iterable[Event] = ()) -> None:
        self._events: deque[Event] = deque(events, maxlen=EVENTS_MAX)
        self.append = self._events.append  # bound directly to save one call per write

    def __len__(self) -> int:
        return len(self._events)

    def __iter__(self) -> Iterator[Event]:
        return iter(self._events)

    def scan(self, path: bytes, *, is_recursive: bool, since: int, index: int) -> Event | None:
        """Return the first event with an index of at least `since` that matches a watch on `path`.

        `index` is the store index. Matching is looser than for live events: hidden keys match, and
        a directory removal matches by string prefix, ignoring path component boundaries.
        Raises: EtcdError EVENT_INDEX_CLEARED if `since` is older than the oldest event in the
            history.
        """
        oldest = index - len(self._events) + 1
        if since < oldest:
            cause = b"the requested history has been cleared [%d/%d]" % (oldest, since)
            raise EtcdError(EVENT_INDEX_CLEARED, cause, index)
        if since > index:
            return None
        prefix = below(path) if is_recursive else None
        for event in islice(self._events, since - oldest, None):
            if not event.is_refresh and _matches(event, path, prefix):
                return event
        return None


def _matches(event: Event, path: bytes, prefix: bytes | None) -> bool:
    key = event.node.key
    if key == path or (prefix is not None and key.startswith(prefix)):
        return True
    is_directory_gone = event.action in (DELETE, EXPIRE) and event.node.is_dir
    return is_directory_gone and path.startswith(key)
