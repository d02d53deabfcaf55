"""Compactor: has history compacted where nobody does, as the member's settings say.

Every member notes how far the keys were a while ago, and the one that leads compacts: so the next
leader goes on at once.  The moments are etcd's.  By time, the first compaction comes when what has
to stay is full, and then one each time that it has passed again, but each hour at least; one that
fails is tried again after a tenth of that.  By revisions, one comes every five minutes.
Source: spec/v3/kv.md section 7.
"""

import logging
from collections import deque
from typing import Final, Protocol

from etcdpy.base.durations import NS_PER_S, format_duration
from etcdpy.base.errors import EtcdError
from etcdpy.base.logs import NOTICE, fields
from etcdpy.mvcc.command import COMPACT, Command
from etcdpy.pb.errors import COMPACTED, V3Error
from etcdpy.pb.requests import CompactionRequest
from etcdpy.v3.backend import Backend
from etcdpy.v3.loop import Loop

log = logging.getLogger("etcdpy.compactor")

_HOUR_NS: Final = 3_600 * NS_PER_S
#: How often what is too much by revisions goes.
REVISIONS_NS: Final = 300 * NS_PER_S
#: The shortest time for which history stays: each compaction is an entry of the log.
PERIOD_MIN_NS: Final = NS_PER_S // 10
#: How often the revision is noted between two compactions.
PARTS: Final = 10


class Rule(Protocol):
    """What has to stay."""

    kind: str
    retention: str  # in words
    named: dict[str, object]  # the same as fields of a log line
    interval_ns: int  # between two looks

    def tick(self, revision: int) -> int:
        """Note that the keys are at `revision`; return where to compact now, 0 for nowhere."""

    def compacted(self, revision: int) -> None:
        """Note that this has been done."""


class ByRevisions:
    """So many revisions stay."""

    def __init__(self, count: int) -> None:
        self.kind = "revision"
        self.retention = f"{count} revisions"
        self.named: dict[str, object] = {"revision_compaction_retention": count}
        self.interval_ns = REVISIONS_NS
        self._count = count
        self._last = 0

    def tick(self, revision: int) -> int:
        oldest = revision - self._count
        return oldest if oldest > 0 and oldest != self._last else 0

    def compacted(self, revision: int) -> None:
        self._last = revision


class ByTime:
    """What is not older than so long stays."""

    def __init__(self, period_ns: int, revision: int) -> None:
        """`revision` is where the keys are now."""
        self.kind = "periodic"
        self.retention = format_duration(period_ns)
        self.named: dict[str, object] = {"compact_period": self.retention}
        self.interval_ns = min(period_ns, _HOUR_NS) // PARTS
        self._parts = 0  # that have passed since the last compaction
        self._parts_min = -(-period_ns // self.interval_ns)  # until the next one
        self._revisions = deque([revision], self._parts_min + 1)

    def tick(self, revision: int) -> int:
        self._parts += 1
        oldest = self._revisions[0]
        self._revisions.append(revision)
        return oldest if self._parts >= self._parts_min else 0

    def compacted(self, revision: int) -> None:
        self._parts, self._parts_min = 0, PARTS


class Compactor:
    """Compacts by one rule, while its member leads; on one loop.

    It is who waits for what comes of a compaction, one at a time.
    """

    def __init__(self, backend: Backend, loop: Loop, rule: Rule) -> None:
        self._backend = backend
        self._loop = loop
        self._rule = rule
        self._revision = 0  # to which it compacts just now
        self._began_s = 0.0
        backend.repeat(rule.interval_ns / NS_PER_S, self._tick)

    def done(self) -> bool:
        """Tell that it waits."""
        return False

    def set_result(self, _result: object, /) -> None:
        """Hear that it is done."""
        took = format_duration(int((self._loop.time() - self._began_s) * NS_PER_S))
        text = f"Finished auto-compaction at revision {self._revision}"
        log.log(NOTICE, text, extra=self._fields("completed", took=took))
        self._rule.compacted(self._revision)
        self._revision = 0

    def set_exception(self, error: EtcdError, /) -> None:
        """Hear why it is not; that it was so already is as good."""
        if isinstance(error, V3Error) and error.kind is COMPACTED:
            self.set_result(None)
            return
        reason = error.cause.decode("utf-8", "replace")
        again = format_duration(self._rule.interval_ns)
        extra = self._fields("failed", retry_interval=again, error=reason)
        log.warning(
            "Failed auto-compaction at revision %d (%s)", self._revision, reason, extra=extra
        )
        self._revision = 0

    def _tick(self) -> None:
        backend, rule = self._backend, self._rule
        revision = rule.tick(backend.keys.store.revision)
        leads = backend.raft.leader_id == backend.member_id
        if not revision or not leads or not backend.is_capable or self._revision:
            return
        self._revision, self._began_s = revision, self._loop.time()
        text = f"Starting auto-compaction at revision {revision} (retention: {rule.retention})"
        log.log(NOTICE, text, extra=self._fields("starting"))
        try:
            backend.propose(Command(COMPACT, CompactionRequest(revision)), self)
        except EtcdError as error:
            self.set_exception(error)

    def _fields(self, done: str, **more: object) -> dict[str, object]:
        """Return what the JSON form of a line has."""
        rule = self._rule
        event = f"{done} auto {rule.kind} compaction"
        return fields(event, revision=self._revision, **rule.named, **more)


def start_compactor(backend: Backend, loop: Loop) -> None:
    """Have compacted what is not to stay, if there is such a thing."""
    period_ns, revisions = backend.retention
    if revisions:
        Compactor(backend, loop, ByRevisions(revisions))
    elif period_ns:
        rule = ByTime(max(PERIOD_MIN_NS, period_ns), backend.keys.store.revision)
        Compactor(backend, loop, rule)
