"""Counters and histograms for watches, leases, compaction and maintenance.

They are local to a member and survive when a snapshot replaces its store. This package has no
clock, so the callers measure the durations.
"""

from typing import Final

from etcdpy.base.go.durations import NS_PER_MS
from etcdpy.base.histograms import Buckets, Histogram

#: Histogram buckets, as in etcd. They are in seconds unless the name ends in `_MS`.
#: `PAUSE_BUCKETS_MS` is for the time that one compaction batch blocks the event loop.
HASH_BUCKETS: Final = Buckets(0.01, 15)
SNAPSHOT_SAVE_BUCKETS: Final = Buckets(0.01, 17)
DEFRAGMENTATION_BUCKETS: Final = Buckets(0.1, 13)
PAUSE_BUCKETS_MS: Final = Buckets(1, 13)
COMPACTION_BUCKETS_MS: Final = Buckets(100, 14)
TTL_BUCKETS: Final = Buckets(1, 24)
#: In seconds: reading a range from the store, and queueing responses on watch streams.
RANGE_BUCKETS: Final = Buckets(0.0001, 20)
WATCH_SEND_BUCKETS: Final = Buckets(0.001, 14)


class Metrics:
    """The v3 metrics of one member. Durations are in nanoseconds, lease TTLs in seconds."""

    __slots__ = (
        "blocked_count",
        "compacted_count",
        "compacted_s",
        "compactions",
        "defragmentations",
        "defragmenting_count",
        "events_count",
        "expired_count",
        "failed_ranges",
        "granted_count",
        "hashes",
        "history_hashes",
        "pauses",
        "ranges",
        "renewed_count",
        "revoked_count",
        "snapshot_saves",
        "ttls",
        "waiting_count",
        "watch_controls",
        "watch_progress",
        "watch_sends",
        "watch_sends_per_event",
        "watches_count",
    )

    def __init__(self) -> None:
        self.watches_count = 0  # open watches
        self.blocked_count = 0  # open watches that are blocked by backpressure
        self.waiting_count = 0  # pending deliveries, one per watcher and event batch
        self.events_count = 0
        self.granted_count = 0
        self.renewed_count = 0
        self.revoked_count = 0
        self.expired_count = 0
        self.ttls = Histogram(1, TTL_BUCKETS.count)
        self.compacted_count = 0  # changes processed by compaction
        self.compacted_s = 0.0  # Unix time at which the last compaction finished
        self.pauses = Histogram(NS_PER_MS, PAUSE_BUCKETS_MS.count)
        self.compactions = Histogram(100 * NS_PER_MS, COMPACTION_BUCKETS_MS.count)
        self.hashes = Histogram.of_durations(HASH_BUCKETS)
        self.history_hashes = Histogram.of_durations(HASH_BUCKETS)
        self.snapshot_saves = Histogram.of_durations(SNAPSHOT_SAVE_BUCKETS)
        self.defragmentations = Histogram.of_durations(DEFRAGMENTATION_BUCKETS)
        self.defragmenting_count = 0  # defragmentations in progress
        self.ranges = Histogram.of_durations(RANGE_BUCKETS)
        self.failed_ranges = Histogram.of_durations(RANGE_BUCKETS)
        self.watch_sends = Histogram.of_durations(WATCH_SEND_BUCKETS)
        self.watch_sends_per_event = Histogram.of_durations(WATCH_SEND_BUCKETS)
        self.watch_controls = Histogram.of_durations(WATCH_SEND_BUCKETS)
        self.watch_progress = Histogram.of_durations(WATCH_SEND_BUCKETS)

    def observe_sends(self, took_ns: int, watcher_count: int, event_count: int) -> None:
        """Record that the same events were sent to several watchers.

        Each watcher is counted with an equal share of `took_ns`.
        """
        if watcher_count and event_count:
            each_ns = took_ns // watcher_count
            self.watch_sends.observe_many(each_ns, watcher_count)
            self.watch_sends_per_event.observe_many(each_ns // event_count, watcher_count)
