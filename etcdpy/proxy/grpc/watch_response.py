"""News: one answer of a member to a shared watch, and what each client is told of it.

Clients want different things of the same events: puts or deletions only, values from before or not,
and each from its own revision on.  What is the same for several of them is made once.
Source: spec/v3/watch.md section 3.
"""

from collections.abc import Iterator
from typing import Final

from etcdpy.mvcc.watch.groups import NO_DELETES, NO_PUTS, WITH_PREV_KV
from etcdpy.pb.wire import Reader, number_field, sized
from etcdpy.proxy.grpc.headers import revision_in

_EVENTS: Final = b"\x5a"
_DELETE: Final = 1


class Event:
    """One event: `with_former` and `without` it are its bytes, as an answer's field."""

    __slots__ = ("is_delete", "key", "revision", "with_former", "without")

    def __init__(self, data: bytes) -> None:
        """Raises: MalformedError."""
        reader = Reader(data, "Event")
        kind, pair, has_former = 0, b"", False
        while reader.next():
            if reader.field == 1:
                kind = reader.number("Type")
            elif reader.field == 2:
                pair = reader.bytes("Kv")
            else:
                has_former = True
                reader.skip()
        self.is_delete = kind == _DELETE
        self.key, self.revision = b"", 0
        about = Reader(pair, "KeyValue")
        while about.next() and about.field <= 3:
            if about.field == 1:
                self.key = about.bytes("Key")
            else:
                self.revision = about.number("ModRevision")  # after that of the creation
        self.with_former = self.without = sized(_EVENTS, data)
        if has_former:
            self.without = sized(_EVENTS, number_field(b"\x08", kind) + sized(b"\x12", pair))


class ParsedWatchResponse:
    """An answer, taken apart; `header` is its field 1 as it came, `revision` what that says.

    `id` is the watch's, negative where the answer is about no watch in particular.
    """

    __slots__ = (
        "_bodies",
        "canceled",
        "compacted",
        "events",
        "header",
        "id",
        "is_created",
        "reason",
        "revision",
    )

    def __init__(self, message: bytes) -> None:
        """Raises: MalformedError."""
        self.header = b""
        self.revision = self.id = 0
        self.is_created = self.canceled = False
        self.compacted = 0
        self.reason = ""
        self.events: list[Event] = []
        self._bodies: dict[int, list[bytes]] = {}
        reader = Reader(message, "WatchResponse", repeated_max=11)
        while reader.next():
            field = reader.field
            if field == 11:
                self.events.append(Event(reader.bytes("Events")))
            elif field == 1:
                header = reader.bytes("Header")
                self.header = sized(b"\x0a", header)
                self.revision = revision_in(header)
            elif field == 2:
                self.id = reader.number("WatchId")
            elif field == 3:
                self.is_created = reader.flag("Created")
            elif field == 4:
                self.canceled = reader.flag("Canceled")
            elif field == 5:
                self.compacted = reader.number("CompactRevision")
            elif field == 6:
                self.reason = reader.bytes("CancelReason").decode("utf-8", "replace")
            else:
                reader.skip()

    @property
    def first(self) -> int:
        """The revision of the first event."""
        return self.events[0].revision

    @property
    def last(self) -> int:
        """The revision of the last event."""
        return self.events[-1].revision

    def events_for(self, since: int, wishes: int) -> list[bytes]:
        """Return the events from a revision on for who has these wishes."""
        if since > self.first:
            return [*self._select(since, wishes)]
        found = self._bodies.get(wishes)
        if found is None:
            found = self._bodies[wishes] = [*self._select(since, wishes)]
        return found

    def _select(self, since: int, wishes: int) -> Iterator[bytes]:
        unwanted = {False: wishes & NO_PUTS, True: wishes & NO_DELETES}
        for event in self.events:
            if event.revision >= since and not unwanted[event.is_delete]:
                yield event.with_former if wishes & WITH_PREV_KV else event.without
