"""Counters, rates and latencies for peer traffic, which the stats and metrics endpoints read.

This module has no sockets or clocks; the caller passes in the time.

Source: spec/v2/observability.md sections 3.1 and 3.2.
"""

import math
from collections import Counter, deque
from dataclasses import dataclass, field
from typing import Any, NamedTuple

#: The minimum latency that etcd reports for a follower that has never responded.
_NEVER_MS = float(2**63)
#: A rate is computed over this many messages, and is 0 if the newest is older than the age limit.
RATE_SAMPLES_MAX = 200
RATE_AGE_S_MAX = 1.0
#: Limit for tracked unacknowledged appends, equal to Raft's in-flight limit.
AWAITED_COUNT_MAX = 256


@dataclass(slots=True, eq=False, repr=False)
class PeerCounters:
    """Totals for one peer since it was added."""

    sent_bytes: int = 0
    sent_frames: int = 0
    sent_messages: int = 0
    received_bytes: int = 0
    received_frames: int = 0
    received_messages: int = 0
    dropped_messages: int = 0  # because there was no connection or the queue was full
    dials_failed: int = 0
    streams_opened: int = 0  # outgoing streams
    streams_accepted: int = 0
    snapshots_sent: int = 0
    snapshots_failed: int = 0
    snapshots_received: int = 0
    snapshots_rejected: int = 0
    disconnected: int = 0  # times that the peer became inactive


@dataclass(slots=True, eq=False, repr=False)
class TransportCounters:
    """Totals for all peers, including unknown ones."""

    rejected: Counter[str] = field(default_factory=Counter)  # incoming connections, by Cause
    failed: Counter[str] = field(default_factory=Counter)  # outgoing connections, by Cause


class Rate(NamedTuple):
    """Messages and bytes per second."""

    messages: float
    size_bytes: float


class RateWindow:
    """Counts messages and computes the rate of the most recent ones."""

    def __init__(self) -> None:
        self.count = 0
        self._samples: deque[tuple[float, int]] = deque(maxlen=RATE_SAMPLES_MAX)

    def add(self, now_s: float, size_bytes: int) -> None:
        """Count one message. `now_s` must never decrease."""
        self.count += 1
        self._samples.append((now_s, size_bytes))

    def rate(self, now_s: float) -> Rate:
        """Return the current rate, or 0 if the samples are too old or span no time."""
        samples = self._samples
        if not samples:
            return Rate(0.0, 0.0)
        oldest_s, _ = samples[0]
        newest_s, _ = samples[-1]
        if now_s - newest_s > RATE_AGE_S_MAX:
            samples.clear()
            return Rate(0.0, 0.0)
        elapsed_s = newest_s - oldest_s
        if elapsed_s <= 0:
            return Rate(0.0, 0.0)
        return Rate(len(samples) / elapsed_s, sum(size for _, size in samples) / elapsed_s)


class AppendStats:
    """The appends that this member has received and sent, for `/v2/stats/self`."""

    def __init__(self) -> None:
        self.received = RateWindow()  # from the leader
        self.sent = RateWindow()  # to all followers

    def render(self, now_s: float) -> dict[str, Any]:
        """Return the fields in the API's order; a rate of 0 is left out."""
        rendered: dict[str, Any] = {}
        for word, window in (("recv", self.received), ("send", self.sent)):
            rendered[f"{word}AppendRequestCnt"] = window.count
            rate = window.rate(now_s)
            if rate.messages:
                rendered[f"{word}PkgRate"] = rate.messages
            if rate.size_bytes:
                rendered[f"{word}BandwidthRate"] = rate.size_bytes
        return rendered


class FollowerStats:
    """One follower's append latency and counts, for `/v2/stats/leader`."""

    def __init__(self) -> None:
        self.succeeded_count = 0
        self.failed_count = 0
        self._current_ms = 0.0
        self._minimum_ms = _NEVER_MS
        self._maximum_ms = 0.0
        self._sum = 0.0
        self._square_sum = 0.0
        # The last index and the send time of each unacknowledged append, oldest first.
        self._awaited: deque[tuple[int, float]] = deque(maxlen=AWAITED_COUNT_MAX)

    def append_sent(self, last_index: int, now_s: float) -> None:
        """Record that an append with entries up to `last_index` was sent."""
        self._awaited.append((last_index, now_s))

    def append_acknowledged(self, index: int, now_s: float) -> None:
        """Record that the follower has acknowledged all entries up to `index`.

        This records a latency sample for each earlier append, whose response was lost, and for the
        first append that ended at `index`. An empty probe sent later can end at the same index, and
        waits for its own response.
        """
        awaited = self._awaited
        while awaited and awaited[0][0] <= index:
            last_index, sent_s = awaited.popleft()
            self._succeeded((now_s - sent_s) * 1000)
            if last_index == index:
                break

    def connection_lost(self) -> None:
        """Count all unacknowledged appends as failed, because they or their responses are lost."""
        self.failed_count += len(self._awaited)
        self._awaited.clear()

    def _succeeded(self, latency_ms: float) -> None:
        self.succeeded_count += 1
        self._current_ms = latency_ms
        self._sum += latency_ms
        self._square_sum += latency_ms * latency_ms
        if not self._minimum_ms <= latency_ms <= self._maximum_ms:
            self._minimum_ms = min(self._minimum_ms, latency_ms)
            self._maximum_ms = max(self._maximum_ms, latency_ms)

    def render(self) -> dict[str, Any]:
        """Return the follower's JSON object, with fields in the API's order and latencies in ms."""
        average = deviation = 0.0
        if self.succeeded_count:
            average = self._sum / self.succeeded_count
            # Rounding can put the difference of two nearly equal numbers below zero.
            variance = self._square_sum / self.succeeded_count - average * average
            deviation = math.sqrt(max(0.0, variance))
        return {
            "latency": {
                "current": self._current_ms,
                "average": average,
                "standardDeviation": deviation,
                "minimum": self._minimum_ms,
                "maximum": self._maximum_ms,
            },
            "counts": {"fail": self.failed_count, "success": self.succeeded_count},
        }
