"""One watch on a stream.

While the client keeps up, the watch receives each revision. When responses start to queue, the
watch is blocked and its events are buffered (see `blocked.py`). When the buffers are full, it is
suspended and remembers only its position. Once the client has read everything, the watch resumes
from the history, or is cancelled if that history has been compacted.
Source: spec/v3/watch.md sections 3 to 7.
"""

from typing import Final

from etcdpy.http.usage.prefixes import V3, prefix_of
from etcdpy.mvcc.watch.events import EventBatch
from etcdpy.mvcc.watch.groups import NO_DELETES, NO_PUTS, WITH_PREV_KV, Watcher
from etcdpy.mvcc.watch.synced import MERGED_BYTES_MAX
from etcdpy.pb import tags
from etcdpy.pb.generated import rpc_pb2
from etcdpy.pb.interval import KeyInterval
from etcdpy.pb.wire import number_field
from etcdpy.server.v3.context import ServiceContext
from etcdpy.server.v3.responses import PIECE_BYTES
from etcdpy.server.v3.watch.blocked import WAITING_BYTES_MAX, BlockedWatches
from etcdpy.server.v3.watch.dispatcher import Delivery, Dispatcher
from etcdpy.server.v3.watch.splitting import split_responses

#: Omits the revision from a response header.
NO_REVISION: Final = 0

CREATED: Final = number_field(tags.WATCH_RESPONSE_CREATED, 1)
CANCELED: Final = number_field(tags.WATCH_RESPONSE_CANCELED, 1)
#: The watcher options by the number of a `WatchCreateRequest.FilterType`: NOPUT and NODELETE.
_FILTERS: Final = {0: NO_PUTS, 1: NO_DELETES}


class Subscription:
    """One watch. `watcher` is None while the watch is suspended and after it has ended.

    `has_sent_events` says whether events were sent since the last periodic progress check.
    """

    __slots__ = (
        "_blocked",
        "_blocked_at",
        "_call",
        "_context",
        "_dispatcher",
        "_is_buffering",
        "_is_over",
        "_metrics",
        "_usage",
        "has_sent_events",
        "id_field",
        "interval",
        "is_denied",
        "lane",
        "options",
        "start_revision",
        "wants_fragments",
        "wants_progress",
        "watcher",
    )

    def __init__(
        self,
        blocked: BlockedWatches,
        context: ServiceContext,
        dispatcher: Dispatcher,
        id_: int,
        request: rpc_pb2.WatchCreateRequest,
    ) -> None:
        self.id_field = number_field(tags.WATCH_RESPONSE_WATCH_ID, id_)
        self.interval = interval_of(request)
        self.options = options_of(request)
        self.start_revision = request.start_revision
        self.wants_progress = request.progress_notify
        self.wants_fragments = request.fragment
        self.has_sent_events = False
        #: The client has lost its permission. Until the watch ends, it gets no events or progress.
        self.is_denied = False
        self.watcher: Watcher | None = None
        self._blocked_at = 0  # the revision to resume from, or 0 if not suspended
        self._is_buffering = False  # whether events wait in the stream's buffer
        self._blocked = blocked
        self._call = blocked.call
        self.lane = blocked.lane
        self._context = context
        self._dispatcher = dispatcher
        self._metrics = context.kv_machine.metrics
        self._metrics.watches_count += 1
        self._is_over = False
        meter = self._call.metrics.request_meter
        prefix = prefix_of(V3, request.key, bool(request.range_end))
        self._usage = None if meter is None else meter.open_watch(self._call, prefix)

    @property
    def is_current(self) -> bool:
        """Whether the watch is synced: not catching up, blocked or ended."""
        return self.watcher is not None and self.watcher.is_synced and not self._is_buffering

    @property
    def is_over(self) -> bool:
        """Whether the watch has ended."""
        return self._is_over

    def may_report(self, revision: int) -> bool:
        """Return whether this watch may be sent a progress notification with `revision`.

        The watch must be synced, and `revision` must not be below its start revision. Clients
        resume after the last revision that they were sent, and would otherwise receive events that
        they did not request.
        """
        return self.is_current and revision >= self.start_revision and not self.is_denied

    def start(self, since: int) -> None:
        """Start a new watch at revision `since`; 0 means the next revision."""
        store = self._context.kv_machine.store
        is_in_history = since > 0 and since >= store.compacted
        if is_in_history and self._blocked.gather(self, store.revision - since):
            self.suspend(since)
        else:
            self.listen(since)

    def listen(self, since: int) -> None:
        """Register a watcher for all events from revision `since` on."""
        self.watcher = watcher = Watcher(self.interval, since, self.options, self)
        watcher.connection = self._call.sender
        self._dispatcher.watch(watcher)
        self.interval = watcher.interval  # share the object with the watcher's group

    def end(self) -> None:
        """End the watch permanently."""
        self._count_end()
        self._set_blocked(0, is_buffering=False)
        self._leave()
        self._blocked.remove(self)

    def _count_end(self) -> None:
        if not self._is_over:
            self._is_over = True
            self._metrics.watches_count -= 1
            if self._usage is not None:
                self._usage.close()

    def _leave(self) -> None:
        watcher, self.watcher = self.watcher, None
        if watcher is not None:
            self._dispatcher.leave(watcher)

    def _set_blocked(self, since: int, *, is_buffering: bool) -> None:
        was_blocked = self._is_buffering or self._blocked_at != 0
        self._blocked_at = since
        self._is_buffering = is_buffering
        is_blocked = is_buffering or since != 0
        self._metrics.blocked_count += int(is_blocked) - int(was_blocked)

    # The `BlockedWatch` interface

    def set_buffering(self, is_buffering: bool) -> None:
        """Record whether the watch has buffered events, which later ones must not overtake."""
        self._set_blocked(self._blocked_at, is_buffering=is_buffering)

    def suspend(self, since: int) -> None:
        """Stop receiving events until `resume`, which continues at revision `since`."""
        self._leave()
        self._set_blocked(since, is_buffering=self._is_buffering)

    def resume(self) -> None:
        """Resume the watch if it is suspended, because the client has caught up."""
        since = self._blocked_at
        if since:
            self._set_blocked(0, is_buffering=self._is_buffering)
            self.listen(since)

    def deliver(self, delivery: Delivery) -> None:
        """Send events, or the response that ends a watch on compacted history."""
        batch = delivery.batch
        if batch.compacted:
            self.end()
            compacted = number_field(tags.WATCH_RESPONSE_COMPACT_REVISION, batch.compacted)
            self.send(NO_REVISION, CANCELED + compacted)
        else:
            self._send_events(delivery, self._context.headers.at(batch.revision))

    # The dispatcher's `Listener` interface

    def on_events(self, delivery: Delivery) -> None:
        """Send a batch of events, or buffer it if there is backpressure."""
        batch = delivery.batch
        blocked = self._blocked
        size_bytes = batch.size_bytes
        if (
            self._is_buffering
            or self._call.waiting_bytes > WAITING_BYTES_MAX
            or (size_bytes > WAITING_BYTES_MAX and blocked.memory.must_wait(size_bytes))
        ):
            blocked.add(self, delivery)
        elif batch.compacted:
            self.deliver(delivery)
        else:
            if not delivery.header:
                delivery.header = self._context.headers.at(batch.revision)
            self._send_events(delivery, delivery.header)

    def fall_behind(self, batch: EventBatch) -> None:
        """Drop this batch, and read it and all later events from the history instead."""
        self._leave()
        self.listen(batch.since)

    def fail_with_error(self, error: Exception) -> None:
        """End the whole stream, because the client would otherwise miss events."""
        self._call.abort_with_error(error)

    # Messages

    def send(self, revision: int, fields: bytes = b"") -> None:
        """Send a WatchResponse."""
        self._call.send(self._head_at(revision) + fields)

    def _head_at(self, revision: int) -> bytes:
        return self._context.headers.at(revision) + self.id_field

    def _send_events(self, delivery: Delivery, header: bytes) -> None:
        if self.is_denied:
            return
        self.has_sent_events = True
        batch = delivery.batch
        call = self._call
        size_bytes = batch.size_bytes
        if size_bytes > PIECE_BYTES and not self._can_send_at_once(size_bytes):
            self._send_shared(delivery)
            return
        self._metrics.events_count += len(batch.events)
        # `send` and `WatchUsage.count` are inlined for speed.
        call.send(b"".join([header, self.id_field, *batch.events]))
        if self._usage is not None:
            usage = self._usage.usage
            usage.event_bytes_left -= size_bytes
            if usage.event_bytes_left < 0:
                self._usage.sample()
        if call.waiting_bytes:
            self._blocked.memory.charge_copied_response(size_bytes)

    def _can_send_at_once(self, size_bytes: int) -> bool:
        """Return whether a copy of large events would leave without waiting for the client."""
        call = self._call
        return (
            size_bytes <= MERGED_BYTES_MAX
            and size_bytes < call.window
            and size_bytes < call.sender.window
            and not call.sender.is_writing_paused
            and not self.wants_fragments
        )

    def _send_shared(self, delivery: Delivery) -> None:
        """Send large events without copying them, as fast as the client reads."""
        batch = delivery.batch
        memory = self._blocked.memory
        count = memory.sendable_count(batch.events)
        is_whole = count == len(batch.events)
        events = batch.events if is_whole else batch.events[:count]
        revision = batch.revision if is_whole else None
        self._metrics.events_count += count
        if self._usage is not None:
            self._usage.count(sum(map(len, events)))
        fragment_bytes = self._context.backend.limits.message_bytes if self.wants_fragments else 0
        for head, part in split_responses(events, revision, self._head_at, fragment_bytes):
            memory.send(head, part)
        if not is_whole:  # memory is short: the rest waits until this piece is read
            self._blocked.put_back(self, delivery.after(count))


def interval_of(request: rpc_pb2.WatchCreateRequest) -> KeyInterval:
    """Return the watched key range. An empty key stands for the smallest possible key."""
    return KeyInterval(request.key or b"\0", request.range_end)


def options_of(request: rpc_pb2.WatchCreateRequest) -> int:
    """Return the watcher options for a request: its filters and `prev_kv`."""
    options = WITH_PREV_KV if request.prev_kv else 0
    for kind in request.filters:
        options |= _FILTERS.get(kind, 0)
    return options
