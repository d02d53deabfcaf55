"""The blocked watches of one stream, which wait for a slow client or for other watches.

If the stream is blocked when a watch has events to send, they are buffered, and so are its later
events. A compaction therefore does not affect a client that is briefly busy. When the client
resumes reading, the watches send their buffered events round-robin, several revisions at a time.

Beyond `HELD_BYTES_MAX`, watches are suspended and read their events from the history later. They
resume together and share one pass. A pass collects only twice that limit before it sends, so little
is read in vain. `memory.py` limits the total for all streams.

A client that reconnects recreates its watches in a burst, often waiting for each create response
before it sends the next request. Such watches are delayed briefly and started as a batch, so that
they also share one pass, as do the batches of all streams that are due at the same tick.
"""

from collections import OrderedDict
from typing import Final, Protocol

from etcdpy.base.balances import check_balance
from etcdpy.http.grpc.calls import Call
from etcdpy.mvcc.watch.synced import MERGED_BYTES_MAX
from etcdpy.server.v3.scheduler import Scheduler
from etcdpy.server.v3.watch.dispatcher import Delivery
from etcdpy.server.v3.watch.lanes import Lane
from etcdpy.server.v3.watch.memory import (
    UNCOUNTED_BYTES,
    Allocation,
    StreamMemory,
    WatchMemory,
    allocation_of,
)
from etcdpy.server.v3.watch.ticker import Ticker

#: A stream is blocked while more than this many bytes are unsent. The limit allows for a few small
#: responses, which may be waiting only because other streams on the connection are sent first.
WAITING_BYTES_MAX: Final = 4 * 1024
#: A stream buffers no further events beyond this size, which equals one batch of history.
HELD_BYTES_MAX: Final = 16 * 1024 * 1024
#: Deliveries that are sent, or watches that are resumed or closed, in a step of about 1 ms.
WATCHES_PER_SLICE: Final = 200
#: A watch that starts fewer revisions back than this is cheap to serve, and is never delayed.
NEAR_REVISIONS: Final = 50
#: The first watch of a burst starts immediately, unless it is this far back and thus slow anyway.
FAR_REVISIONS: Final = 1_000
#: Delayed watches start after an interval of the ticker without a new watch, or at the latest after
#: this many intervals.
GATHER_ROUNDS_MAX: Final = 20
#: What a buffered delivery occupies besides its events' data, which may be far smaller: by itself,
#: for each event, and for each watcher.
_DELIVERY_BYTES: Final = 512
_EVENT_BYTES: Final = 48
_WATCHER_BYTES: Final = 16


class BlockedWatch(Protocol):
    """A watch that cannot send its events now."""

    def set_buffering(self, is_buffering: bool) -> None:
        """Record whether the watch has buffered events, which later ones must not overtake."""

    def suspend(self, since: int) -> None:
        """Stop receiving events until `resume`, which continues at revision `since`."""

    def deliver(self, delivery: Delivery) -> None:
        """Send the events that were buffered for the watch."""

    def resume(self) -> None:
        """Resume watching from the first revision that was neither sent nor buffered."""

    def fail_with_error(self, error: Exception) -> None:
        """End the watch's stream with an error."""


class BlockedWatches:
    """The blocked watches of a stream. Each may have buffered events, be suspended, or both."""

    __slots__ = (
        "_ahead_bytes",
        "_awaiting_resume",
        "_buffered",
        "_delayed_starts",
        "_holders",
        "_is_in_burst",
        "_is_scheduled",
        "_rounds",
        "_scheduler",
        "_seen_count",
        "_ticker",
        "call",
        "lane",
        "memory",
    )

    def __init__(
        self, call: Call, scheduler: Scheduler, ticker: Ticker, memory: WatchMemory
    ) -> None:
        self.memory = StreamMemory(memory, call)
        self.memory.on_room = self.resume
        self.memory.drop_held = self._drop_buffered
        self._ticker = ticker
        self.call = call
        self.lane = Lane(call.sender.origin.v3_client(call.head.token), call.sender)
        self._scheduler = scheduler
        self._buffered: OrderedDict[BlockedWatch, list[Delivery]] = OrderedDict()
        # How many watches have buffered each delivery. Its memory is counted only once.
        self._holders: dict[Delivery, int] = {}
        self._awaiting_resume: OrderedDict[BlockedWatch, None] = OrderedDict()
        # How many buffered bytes are sent before the watches in `_awaiting_resume` resume. Events
        # that are buffered later do not count, so they cannot starve those watches.
        self._ahead_bytes = 0
        self._is_scheduled = False
        self._delayed_starts: dict[BlockedWatch, None] = {}  # new watches that `gather` has delayed
        self._is_in_burst = False
        self._rounds = 0
        self._seen_count = 0  # size of `_delayed_starts` when the interval began

    def gather(self, watch: BlockedWatch, revisions: int) -> bool:
        """Return True and queue a new watch if it should wait to share a pass over the history.

        `revisions` is how far in the past the watch starts.
        """
        if revisions < NEAR_REVISIONS:
            return False
        is_delayed = self._is_in_burst or revisions >= FAR_REVISIONS
        if is_delayed:
            self._delayed_starts[watch] = None
        if not self._is_in_burst:
            self._is_in_burst = True
            self._seen_count = len(self._delayed_starts)
            self._ticker.add(self)
        return is_delayed

    def on_tick(self) -> bool:
        """Start the delayed watches if it is time, and return whether the burst continues."""
        self._is_in_burst = is_growing = len(self._delayed_starts) > self._seen_count
        self._rounds += 1
        if not is_growing or self._rounds >= GATHER_ROUNDS_MAX:
            for watch in self._delayed_starts:
                self._await_resume(watch)
            self._delayed_starts = {}
            self._rounds = 0
            self.resume()
        self._seen_count = len(self._delayed_starts)
        return self._is_in_burst

    def close(self) -> None:
        """Stop waiting for ticks; the stream removes its watches itself."""
        self.memory.close()
        self._ticker.remove(self)

    def add(self, watch: BlockedWatch, delivery: Delivery) -> None:
        """Buffer a delivery that a watch cannot send now; suspend the watch if there is no room."""
        batch = delivery.batch
        if not self._hold(delivery):
            self._suspend(watch, batch.since)
            return
        self._backlog_of(watch).append(delivery)
        # The buffer is now full, so the watch's next events would be read only to be dropped.
        if self.memory.held_bytes >= HELD_BYTES_MAX:
            self._suspend(watch, batch.until)

    def put_back(self, watch: BlockedWatch, rest: Delivery) -> None:
        """Buffer the rest of a delivery that was partly sent, before the watch's later events."""
        if self._hold(rest):
            self._backlog_of(watch).insert(0, rest)
        else:
            self._discard(watch)
            self._suspend(watch, rest.batch.since)

    def _backlog_of(self, watch: BlockedWatch) -> list[Delivery]:
        backlog = self._buffered.get(watch)
        if backlog is None:
            backlog = self._buffered[watch] = []
            watch.set_buffering(True)
        return backlog

    def _suspend(self, watch: BlockedWatch, since: int) -> None:
        watch.suspend(since)
        self._await_resume(watch)

    def _await_resume(self, watch: BlockedWatch) -> None:
        if not self._awaiting_resume:
            self._ahead_bytes = self.memory.held_bytes
        self._awaiting_resume[watch] = None

    def _drop_buffered(self) -> None:
        """Drop the buffered events. They will be read from the history again."""
        while self._buffered:
            watch, backlog = next(iter(self._buffered.items()))
            self._discard(watch)
            self._suspend(watch, backlog[0].batch.since)

    def _discard(self, watch: BlockedWatch) -> None:
        """Drop a watch's buffered events."""
        for delivery in self._buffered.pop(watch, []):
            self._release(delivery)
        watch.set_buffering(False)

    def remove(self, watch: BlockedWatch) -> None:
        """Remove a watch that has ended."""
        self._discard(watch)
        self._awaiting_resume.pop(watch, None)
        self._delayed_starts.pop(watch, None)

    def resume(self) -> None:
        """Serve the blocked watches for as long as the client keeps up."""
        self.memory.release_sent()
        if not self._is_scheduled and self._has_work:
            self._is_scheduled = True
            self._scheduler.add(self, self.lane.client, self.lane.connection)

    def step(self) -> bool:
        """Serve one batch of watches, and return whether more remain."""
        left = WATCHES_PER_SLICE
        while left > 0:
            if not self._has_work:
                self._is_scheduled = False
                check_balance(bool(self._buffered) == bool(self._holders), "the buffered events")
                return False
            is_resuming = bool(self._awaiting_resume) and self._ahead_bytes <= 0
            watch = next(iter(self._awaiting_resume if is_resuming else self._buffered))
            left -= 1
            try:
                if is_resuming:
                    del self._awaiting_resume[watch]
                    watch.resume()
                else:
                    sent_count = self._send_buffered(watch)
                    left -= sent_count - 1  # the first delivery was counted above
            # an error must not affect the other streams on the scheduler
            except Exception as error:
                watch.fail_with_error(error)
        return True

    @property
    def _has_work(self) -> bool:
        if self.call.is_over or self.call.waiting_bytes > WAITING_BYTES_MAX:
            return False
        if not self._buffered and not self._awaiting_resume:
            return False
        # Ask about the smallest size that counts against the memory limits.
        return not self.memory.must_wait(UNCOUNTED_BYTES + 1)

    def _send_buffered(self, watch: BlockedWatch) -> int:
        """Send a watch's oldest deliveries as one, and return their number."""
        backlog = self._buffered[watch]
        count = _joinable_count(backlog)
        deliveries = backlog[:count]
        del backlog[:count]
        if backlog:
            self._buffered.move_to_end(watch)
        else:
            self._discard(watch)
        for delivery in deliveries:
            self._release(delivery)
        last = deliveries.pop()
        watch.deliver(last.preceded_by(deliveries) if deliveries else last)
        return count

    def _hold(self, delivery: Delivery) -> bool:
        """Count a delivery until `_release`; return False if there is no room for it."""
        count = self._holders.get(delivery, 0)
        if not count:
            allocations = _allocations_of(delivery)
            if self.memory.held_bytes >= HELD_BYTES_MAX or not self.memory.hold(allocations):
                return False
        self._holders[delivery] = count + 1
        return True

    def _release(self, delivery: Delivery) -> None:
        count = self._holders.pop(delivery) - 1
        if count:
            self._holders[delivery] = count
            return
        allocations = _allocations_of(delivery)
        self._ahead_bytes -= sum(allocation.size_bytes for allocation in allocations)
        self.memory.release(allocations)


def _allocations_of(delivery: Delivery) -> list[Allocation]:
    """Return the memory of a delivery: its events, which others may share, and its own."""
    batch = delivery.batch
    own_bytes = (
        _DELIVERY_BYTES + len(batch.events) * _EVENT_BYTES + len(batch.watchers) * _WATCHER_BYTES
    )
    own = Allocation(id(delivery), 0, own_bytes)  # it contains no events
    return [allocation_of(batch.events, batch.size_bytes), own] if batch.events else [own]


def _joinable_count(backlog: list[Delivery]) -> int:
    """Return how many of the first deliveries fit into one response; at least one.

    Batches from the history stay as they are, with at most as many revisions as in etcd.
    """
    size_bytes = 0
    for index, delivery in enumerate(backlog):
        size_bytes += delivery.batch.size_bytes
        if size_bytes > MERGED_BYTES_MAX or delivery.is_history or delivery.batch.compacted:
            return max(index, 1)
    return len(backlog)
