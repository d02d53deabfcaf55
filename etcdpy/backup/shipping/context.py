"""`Context`: what the parts of the shipper share for as long as the member runs."""

from collections.abc import Callable
from typing import NamedTuple

from etcdpy.backup.archive import Archive
from etcdpy.backup.shipping.marks import Mark, Marks
from etcdpy.backup.shipping.status import Counters
from etcdpy.backup.shipping.worker import Worker
from etcdpy.base.durations import NS_PER_MS
from etcdpy.consensus.status import Status
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.replica.linearizer import Linearizer
from etcdpy.replica.proposer import Proposer
from etcdpy.store.engine.directory import VersionDirectory
from etcdpy.store.storage import Storage
from etcdpy.tree.tree import Tree


class Source(NamedTuple):
    """The components of the member that is backed up."""

    raft: Status
    storage: Storage
    versions: VersionDirectory
    tree: Tree
    kv_machine: KVStateMachine
    proposer: Proposer
    linearizer: Linearizer
    request_snapshot: Callable[[], None]
    now_ns: Callable[[], int]  # the wall clock


class Context:
    """The member, the target, and what is known about the member's history. Use it on the loop."""

    def __init__(self, source: Source, archive: Archive, retention_s: float) -> None:
        """A `retention_s` of 0 keeps everything."""
        self.source = source
        self.archive = archive
        self.retention_s = retention_s
        self.counters = Counters()
        self.marks = Marks()
        self.log_worker = Worker("backup-log")
        self.checkpoint_worker = Worker("backup-checkpoint")
        self._captures: dict[int, Mark] = {}  # of the newest snapshot and those begun after it

    def now_ms(self) -> int:
        """Return the Unix time, rounded up so that a mark never predates its entry."""
        return -(-self.source.now_ns() // NS_PER_MS)

    def mark(self) -> Mark:
        """Record and return the mark of the last applied entry."""
        source = self.source
        self.marks.add(Mark(source.raft.applied, source.kv_machine.store.revision, self.now_ms()))
        return self.marks.last

    def note_capture(self) -> None:
        """Record that the state as it is now becomes a snapshot, unless that fails."""
        saved, mark = self.find_snapshot(), self.mark()
        self._captures = {one.log_index: one for one in (saved, mark) if one is not None}

    def find_snapshot(self) -> Mark | None:
        """Return the mark of the newest snapshot, if the member has taken it since it started.

        No other snapshot becomes a checkpoint, because its time is unknown.
        """
        return self._captures.get(self.source.storage.snapshot_meta().index)
