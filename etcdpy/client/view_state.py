"""The local copy of a key range. One worker changes it, and any thread may read it."""

from collections.abc import Iterable, Iterator, Mapping
from threading import RLock

from etcdpy.client.arguments import to_bytes
from etcdpy.client.per_process import PerProcess
from etcdpy.client.results import Event, EventType, KeyValue


class ViewSnapshot(Mapping[bytes, KeyValue]):
    """The immutable contents of a view at one revision, in key order, from `View.snapshot`."""

    __slots__ = ("_kvs", "_revision")

    def __init__(self, kvs: dict[bytes, KeyValue], revision: int, /) -> None:
        self._kvs = kvs
        self._revision = revision

    @property
    def revision(self) -> int:
        """The revision at which the store had exactly these pairs."""
        return self._revision

    def __getitem__(self, key: str | bytes) -> KeyValue:
        return self._kvs[to_bytes(key, "key")]

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._kvs)

    def __len__(self) -> int:
        return len(self._kvs)

    def __repr__(self) -> str:
        return f"<ViewSnapshot of {len(self)} keys at revision {self._revision}>"


class ViewState:
    """The pairs at `revision`, which is 0 until the first `replace`.

    A change costs time in proportion to its own size. The pairs are copied only for a snapshot.
    """

    def __init__(self) -> None:
        self.revision = 0
        self._kvs: dict[bytes, KeyValue] = {}
        # This caches the snapshot of the current revision, once a reader has asked for it.
        self._snapshot: ViewSnapshot | None = None
        self._mutex = PerProcess(RLock)  # reentrant, because a signal handler may read the view
        #: The changes that `on_change` has not finished with, with `prev_kv`. Each is noted before
        #: it is made, so that a child which is forked at any moment can report it.
        self.unreported: list[Event] = []

    def get(self, key: bytes) -> KeyValue:
        """Return one pair. Raises: KeyError."""
        with self._mutex.get():
            return self._kvs[key]

    def count(self) -> int:
        """Return the number of keys."""
        with self._mutex.get():
            return len(self._kvs)

    def snapshot(self) -> ViewSnapshot:
        """Return all pairs with their revision."""
        with self._mutex.get():
            if self._snapshot is None:
                kvs = {key: self._kvs[key] for key in sorted(self._kvs)}
                self._snapshot = ViewSnapshot(kvs, self.revision)
            return self._snapshot

    def apply(self, events: Iterable[Event], revision: int) -> None:
        """Atomically apply all events of one revision."""
        with self._mutex.get():
            self._snapshot = None
            for event in events:
                self.unreported.append(Event(event.type, event.kv, self._kvs.get(event.key)))
                if event.type is EventType.PUT:
                    self._kvs[event.key] = event.kv
                else:
                    self._kvs.pop(event.key, None)
            self.revision = revision

    def replace(self, kvs: dict[bytes, KeyValue], revision: int) -> None:
        """Atomically replace all pairs, and note the differences in key order.

        Whole pairs are compared, because a restored cluster reuses revisions for other values.
        """
        old = self._kvs
        events = [
            Event(EventType.PUT, kv, old.get(key)) for key, kv in kvs.items() if kv != old.get(key)
        ]
        for key in old.keys() - kvs.keys():
            deleted = KeyValue(
                key, b"", create_revision=0, mod_revision=revision, version=0, lease=0
            )
            events.append(Event(EventType.DELETE, deleted, old[key]))
        self.unreported += sorted(events, key=lambda event: event.key)
        with self._mutex.get():
            self._kvs = kvs
            self.revision = revision
            self._snapshot = None
