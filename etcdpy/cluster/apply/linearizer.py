"""Linearizable reads, which wait until this member has applied all acknowledged writes.

A read could wait forever if there is no leader, so this module times reads out. One periodic check
finds the expired reads, so a read needs no timer of its own. `applier` does the same for
proposals.

Source: spec/v2/cluster.md section 8.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from math import inf
from typing import NamedTuple, Protocol

from etcdpy.base.error_texts import RAFT_INTERNAL
from etcdpy.base.errors import EtcdError
from etcdpy.base.loops import running_loop
from etcdpy.consensus.pending_reads import Reader

#: A read counts as slow after this time, at which etcd retries its ReadIndex request.
SLOW_READ_THRESHOLD_S = 0.5


class _Read(NamedTuple):
    """A pending or resolved read, with its deadline in loop time."""

    deadline_s: float
    reader: Reader


class Reads(Protocol):
    """The part of the consensus driver that serves ReadIndex requests."""

    def read_index(self, reader: Reader) -> None:
        """Resolve `reader` once a local read is linearizable.

        Raises: EtcdError (TOO_MANY_REQUESTS) if too many reads are pending.
        """


class Linearizer:
    """Runs one member's linearizable reads and enforces their timeout."""

    def __init__(self, driver: Reads, timeout_s: float) -> None:
        self._driver = driver
        self._timeout_s = timeout_s
        self.failed_count = 0  # reads that timed out
        self.slow_count = 0  # reads that have waited for SLOW_READ_THRESHOLD_S
        self._slow_deadline_s = -inf  # the reads up to this deadline are in `slow_count`
        self._loop = running_loop()
        self._reads: deque[_Read] = deque()  # deadlines ascend

    def read(self) -> asyncio.Future[int]:
        """Return a future that completes when a local read is linearizable.

        The future fails with EtcdError (RAFT_INTERNAL) on a timeout.

        Raises: EtcdError (TOO_MANY_REQUESTS) if too many reads are pending.
        """
        future: asyncio.Future[int] = self._loop.create_future()
        self.linearize(future)
        return future

    def linearize(self, reader: Reader) -> None:
        """Like `read`, but resolve `reader` instead of creating a future."""
        self._driver.read_index(reader)
        if not reader.done():
            self._reads.append(_Read(self._loop.time() + self._timeout_s, reader))

    def expire(self, now_s: float, timeout_cause: Callable[[float], bytes]) -> None:
        """Fail the timed-out reads. `timeout_cause` returns the cause, given a start time."""
        # Drop every read that is over, because one whose client has left still holds its request.
        reads = deque(read for read in self._reads if not read.reader.done())
        self._reads = reads
        timeout_s = self._timeout_s
        slow_deadline_s = now_s + timeout_s - SLOW_READ_THRESHOLD_S
        for deadline_s, _ in reads:
            if deadline_s > slow_deadline_s:
                break
            if deadline_s > self._slow_deadline_s:
                self.slow_count += 1
        self._slow_deadline_s = slow_deadline_s
        while reads and reads[0].deadline_s <= now_s:
            deadline_s, reader = reads.popleft()
            if not reader.done():
                self.failed_count += 1
                cause = timeout_cause(deadline_s - timeout_s)
                reader.set_exception(EtcdError(RAFT_INTERNAL, cause))
