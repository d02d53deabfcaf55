"""Parse a member's WatchResponse once, and select its events for each client of a shared watch.

Clients differ in their event filters, their `prev_kv` option and their start revision. Clients with
the same options share one selection.
Source: spec/v3/watch.md section 3.
"""

from collections.abc import Iterator

from etcdpy.mvcc.watch.groups import NO_DELETES, NO_PUTS, WITH_PREV_KV
from etcdpy.pb import field_numbers, rpc_pb2, tags
from etcdpy.pb.requests import EVENT_DELETE
from etcdpy.pb.wire import Reader, length_delimited, number_field
from etcdpy.server.proxy.grpc.headers import revision_in


class Event:
    """An event, encoded as a WatchResponse field both with and without `prev_kv`."""

    __slots__ = ("is_delete", "key", "revision", "with_prev_kv", "without_prev_kv")

    def __init__(self, data: bytes) -> None:
        """Raises: MalformedError."""
        reader = Reader(data, "Event")
        kind = 0
        pair = b""
        has_prev_kv = False
        while reader.next():
            if reader.field == field_numbers.EVENT_TYPE:
                kind = reader.number("Type")
            elif reader.field == field_numbers.EVENT_KV:
                pair = reader.bytes("Kv")
            else:
                has_prev_kv = True
                reader.skip()
        self.is_delete = kind == EVENT_DELETE
        self.key = b""
        self.revision = 0
        kv_reader = Reader(pair, "KeyValue")
        while kv_reader.next() and kv_reader.field <= field_numbers.KEY_VALUE_MOD_REVISION:
            if kv_reader.field == field_numbers.KEY_VALUE_KEY:
                self.key = kv_reader.bytes("Key")
            else:
                # This reads create_revision too, which mod_revision then overwrites.
                self.revision = kv_reader.number("ModRevision")
        self.with_prev_kv = self.without_prev_kv = length_delimited(
            tags.WATCH_RESPONSE_EVENTS, data
        )
        if has_prev_kv:
            self.without_prev_kv = length_delimited(
                tags.WATCH_RESPONSE_EVENTS,
                number_field(tags.EVENT_TYPE, kind) + length_delimited(tags.EVENT_KV, pair),
            )


class ParsedWatchResponse:
    """A parsed WatchResponse. `header` is the encoded header field, and `revision` its revision.

    `id` is the watch ID, or negative if the response is not about a particular watch.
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
        reader = Reader(message, "WatchResponse", repeated_max=field_numbers.WATCH_RESPONSE_EVENTS)
        while reader.next():
            field = reader.field
            if field == field_numbers.WATCH_RESPONSE_EVENTS:
                self.events.append(Event(reader.bytes("Events")))
            elif field == field_numbers.WATCH_RESPONSE_HEADER:
                header = reader.bytes("Header")
                self.header = length_delimited(tags.WATCH_RESPONSE_HEADER, header)
                self.revision = revision_in(header)
            elif field == field_numbers.WATCH_RESPONSE_WATCH_ID:
                self.id = reader.number("WatchId")
            elif field == field_numbers.WATCH_RESPONSE_CREATED:
                self.is_created = reader.flag("Created")
            elif field == field_numbers.WATCH_RESPONSE_CANCELED:
                self.canceled = reader.flag("Canceled")
            elif field == field_numbers.WATCH_RESPONSE_COMPACT_REVISION:
                self.compacted = reader.number("CompactRevision")
            elif field == field_numbers.WATCH_RESPONSE_CANCEL_REASON:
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

    def header_at(self, revision: int) -> bytes:
        """Return the encoded header field with the given revision."""
        if revision == self.revision:
            return self.header
        response = rpc_pb2.WatchResponse.FromString(self.header)
        response.header.revision = revision
        return response.SerializeToString()

    def events_for(self, since: int, options: int) -> list[bytes]:
        """Return the encoded events from revision `since` on, for a watcher with these options."""
        if since > self.first:
            return [*self._select(since, options)]
        events = self._bodies.get(options)
        if events is None:
            events = self._bodies[options] = [*self._select(since, options)]
        return events

    def _select(self, since: int, options: int) -> Iterator[bytes]:
        skips_puts = options & NO_PUTS
        skips_deletes = options & NO_DELETES
        for event in self.events:
            is_skipped = skips_deletes if event.is_delete else skips_puts
            if event.revision >= since and not is_skipped:
                yield event.with_prev_kv if options & WITH_PREV_KV else event.without_prev_kv
