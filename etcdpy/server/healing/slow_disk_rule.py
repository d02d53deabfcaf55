"""Decides when leadership leaves a slow disk. No I/O and no clock.

A *sample* is a member's mean WAL sync latency over a short interval. An idle member has none, and
a missing sample never counts as slow or as fast.
"""

from collections.abc import Collection
from typing import NamedTuple

from etcdpy.consensus.quorum import majority

#: The leader is slow while its latency exceeds both this and `SLOW_FACTOR` times the followers'.
SLOW_NS = 20_000_000
SLOW_FACTOR = 5
#: How long it must be slow without interruption.
SLOW_FOR_S = 30
#: The pause after any leadership transfer, so that leadership does not wander.
PAUSE_S = 600
#: A sample stands for this long, so that a cluster with few writes is judged too.
SAMPLE_EXPIRY_S = 10


class View(NamedTuple):
    """What one member knows about its cluster at one moment."""

    own_id: int
    led_term: int  # its term if it leads, otherwise 0
    voter_count: int
    followers: Collection[int]  # the other voters that are connected and keep up
    transfer_count: int  # the transfers that it has seen since its start
    now_s: float  # monotonic


class Transfer(NamedTuple):
    """A transfer that is due, with the two latencies."""

    to: int
    own_ns: int
    their_ns: int


class SlowDiskRule:
    """The samples and timers of one member. Call `decide` regularly, whatever its role."""

    def __init__(self) -> None:
        self._samples: dict[int, tuple[int, float]] = {}  # latency and time, by member ID
        self._term = 0
        self._slow_since_s: float | None = None
        self._transfer_count = 0
        self._paused_until_s = float("-inf")

    def add_sample(self, member_id: int, latency_ns: int, now_s: float) -> None:
        """Record the latest sample of this member or of a follower."""
        self._samples[member_id] = latency_ns, now_s

    def decide(self, view: View) -> Transfer | None:
        """Return the transfer that is due, if any. The pause then begins, even if it fails."""
        now_s = view.now_s
        if view.transfer_count != self._transfer_count:
            self._transfer_count = view.transfer_count
            self._paused_until_s = now_s + PAUSE_S
        if view.led_term != self._term:
            self._term = view.led_term
            self._slow_since_s = None
        self._samples = {
            member_id: (latency_ns, sampled_s)
            for member_id, (latency_ns, sampled_s) in self._samples.items()
            if now_s - sampled_s <= SAMPLE_EXPIRY_S
        }
        transfer = self._find_faster(view) if view.led_term else None
        if transfer is None:
            self._slow_since_s = None
            return None
        if self._slow_since_s is None:
            self._slow_since_s = now_s
        if now_s - self._slow_since_s < SLOW_FOR_S or now_s < self._paused_until_s:
            return None
        self._slow_since_s = None
        self._paused_until_s = now_s + PAUSE_S
        return transfer

    def _find_faster(self, view: View) -> Transfer | None:
        """Return the fastest follower, if the much faster ones form a quorum by themselves."""
        latencies = {member_id: latency_ns for member_id, (latency_ns, _) in self._samples.items()}
        own_ns = latencies.get(view.own_id, 0)
        faster = [
            member_id
            for member_id in view.followers
            if SLOW_FACTOR * latencies.get(member_id, own_ns) < own_ns
        ]
        if own_ns <= SLOW_NS or len(faster) < majority(view.voter_count):
            return None
        to = min(faster, key=latencies.__getitem__)
        return Transfer(to, own_ns, latencies[to])
