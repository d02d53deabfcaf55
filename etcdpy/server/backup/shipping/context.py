"""`Context`: what the parts of the shipper share for as long as the member runs."""

import asyncio
import logging
from typing import Final, NamedTuple

from etcdpy.base.go.durations import NS_PER_MS
from etcdpy.base.system.steady_clock import steady_ns
from etcdpy.server.backup.archive import Archive
from etcdpy.server.backup.shipping.marks import Mark, Marks
from etcdpy.server.backup.shipping.status import Counters
from etcdpy.server.backup.shipping.worker import Worker
from etcdpy.server.replica.replica import Replica
from etcdpy.tree.command import Command, encode
from etcdpy.tree.machine import NUMBER as TREE_MACHINE

log = logging.getLogger("etcdpy.backup")

#: No periodic work waits for more than this share of the retention period.
RETENTION_SHARE: Final = 1 / 4
#: The wall clock has been set if it has moved by more than this against the monotonic clock.
STEP_MIN_MS: Final = 100


class Policy(NamedTuple):
    """The member's settings."""

    retention_s: float  # 0 keeps everything
    allows_unencrypted: bool  # even after an encrypted timeline


class Context:
    """The member, the target, and what is known about the member's history. Use it on the loop."""

    def __init__(self, replica: Replica, archive: Archive, policy: Policy) -> None:
        self.replica = replica
        self.archive = archive
        self.retention_s = policy.retention_s
        self.allows_unencrypted = policy.allows_unencrypted
        self.counters = Counters()
        self.marks = Marks()
        self.log_worker = Worker("backup-log")
        self.checkpoint_worker = Worker("backup-checkpoint")
        self.verify_worker = Worker("backup-verify")
        #: The marks of the newest snapshot and of the last one begun after it, by log index.
        self._captures: dict[int, Mark] = {}
        #: How far the wall clock is ahead of the monotonic clock.
        self._offset_ms = (replica.clock.now_ns() - steady_ns()) // NS_PER_MS

    def now_ms(self) -> int:
        """Return the Unix time, rounded up so that a mark never predates its entry.

        If the clock has been set, all recorded times move with it. Ages therefore stay right, and a
        wrong clock leaves a trace only in the objects that are uploaded while it is wrong.
        """
        before_ns = steady_ns()
        now_ns = self.replica.clock.now_ns()
        after_ns = steady_ns()
        step_ms = (now_ns - before_ns) // NS_PER_MS - self._offset_ms
        uncertainty_ms = (after_ns - before_ns) // NS_PER_MS
        if abs(step_ms) > STEP_MIN_MS + uncertainty_ms:
            self._offset_ms += step_ms
            self.marks.shift(step_ms)
            self._captures = {at: mark.shifted(step_ms) for at, mark in self._captures.items()}
            counters = self.counters
            counters.last_success_ms += step_ms if counters.last_success_ms else 0
            counters.verified_ms += step_ms if counters.verified_ms else 0
        return -(-now_ns // NS_PER_MS)

    def mark(self) -> Mark:
        """Record and return the mark of the last applied entry."""
        applied = self.replica.status.applied
        revision = self.replica.kv_machine.store.revision
        self.marks.add(Mark(applied, revision, self.now_ms()))
        return self.marks.last

    def age_s_after(self, index: int) -> float:
        """Return the age of the entry after `index`, or 0 if it has not been applied."""
        if self.mark().log_index <= index:
            return 0.0
        return max(0, self.now_ms() - self.marks.time_of(index + 1)) / 1000

    def limit_interval_s(self, interval_s: float) -> float:
        """Return an interval, shortened as needed to fit the retention period."""
        limit_s = self.retention_s * RETENTION_SHARE  # 0 if everything is kept
        return min(interval_s, limit_s) if limit_s else interval_s

    def note_damage(self, problem: str) -> None:
        """Count and log that the target has lost something."""
        self.counters.damage_count += 1
        log.warning("the backup to %s is damaged: %s", self.archive.target.url, problem)

    async def propose(self, command: Command) -> None:
        """Apply a command to the cluster's v2 store. Raises: EtcdError."""
        applied: asyncio.Future[object] = asyncio.get_running_loop().create_future()
        self.replica.proposer.propose(TREE_MACHINE, command, encode(command), applied)
        await applied

    def note_capture(self) -> None:
        """Record that the state as it is now becomes a snapshot, unless that fails."""
        mark = self.mark()
        saved = self.find_snapshot()
        self._captures = {
            capture.log_index: capture for capture in (saved, mark) if capture is not None
        }

    def find_snapshot(self) -> Mark | None:
        """Return the mark of the newest snapshot, if the member has taken it since it started.

        No other snapshot becomes a checkpoint, because its time is unknown.
        """
        return self._captures.get(self.replica.storage.snapshot_meta().index)
