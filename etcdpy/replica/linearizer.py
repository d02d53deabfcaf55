"""Quorum reads that wait until this member has all that was acknowledged before them.

A read can wait for a leader that never comes: its time is bounded here, as that of proposals is in
`apply`, by a look at all of them now and then, without a timer for each.
Source: spec/v2/cluster.md section 8.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from typing import NamedTuple, Protocol

from etcdpy.base.error_texts import RAFT_INTERNAL
from etcdpy.base.errors import EtcdError
from etcdpy.consensus.pending_reads import Reader

#: etcd asks its leader again after so long, and calls the read slow.
SLOW_S = 0.5


class _Read(NamedTuple):
    """One that waits, or was answered; deadlines are loop times."""

    deadline_s: float
    reader: Reader


class Reads(Protocol):
    """Who finds the index that a read must see: the driver."""

    def read_index(self, reader: Reader) -> None:
        """Tell `reader` that index.  Raises: EtcdError 121 when too much waits already."""

    def confirm_leader(self, reader: Reader) -> None:
        """Notify `reader` once a quorum has confirmed the leader.  Raises: EtcdError 121."""


class Linearizer:
    """The quorum reads of one member, on its loop."""

    def __init__(self, driver: Reads, timeout_s: float) -> None:
        self._driver = driver
        self._timeout_s = timeout_s
        self.failed_count = 0  # for want of a quorum, in time
        self.slow_count = 0  # reads that have waited for SLOW_S
        self._counted = 0  # of `reads`, from the first on
        self._loop = asyncio.get_running_loop()
        self._reads: deque[_Read] = deque()  # deadlines ascend

    def read(self) -> "asyncio.Future[int]":
        """Return a future that is done when a read of the local tree is linearizable.

        It has EtcdError 300 when that can't be known in time.
        Raises: EtcdError 121 when too much waits already.
        """
        future: asyncio.Future[int] = self._loop.create_future()
        self.linearize(future)
        return future

    def linearize(self, reader: Reader) -> None:
        """Tell `reader` what `read` returns a future of, without making one."""
        self._driver.read_index(reader)
        if not reader.done():
            self._reads.append(_Read(self._loop.time() + self._timeout_s, reader))

    def confirm_leader(self, reader: Reader) -> None:
        """Like `tell`, but committed entries may still be unapplied when `reader` is notified."""
        self._driver.confirm_leader(reader)
        self._reads.append(_Read(self._loop.time() + self._timeout_s, reader))

    def expire(self, now_s: float, explain: Callable[[float], bytes]) -> None:
        """Fail the reads whose time is up; `explain` returns the cause for when one began."""
        reads, timeout_s = self._reads, self._timeout_s
        while self._counted < len(reads):
            deadline_s, reader = reads[self._counted]
            if deadline_s - timeout_s + SLOW_S > now_s:
                break
            self.slow_count += not reader.done()
            self._counted += 1
        while reads and (reads[0].reader.done() or reads[0].deadline_s <= now_s):
            deadline_s, reader = reads.popleft()
            self._counted = max(0, self._counted - 1)
            if not reader.done():
                self.failed_count += 1
                cause = explain(deadline_s - timeout_s)
                reader.set_exception(EtcdError(RAFT_INTERNAL, cause))
