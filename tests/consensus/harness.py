"""Shared by the consensus tests: in-memory storage, and a cluster with a manual network.

Nothing here uses asyncio. A member is a pump and a storage. `Cluster` runs their actions in order
and delivers messages only on request, so a test can drop, delay or reorder them.
"""

import random
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import replace
from functools import partial

from etcdpy.consensus.core import Raft
from etcdpy.consensus.inbox import Batch, SnapshotReport
from etcdpy.consensus.interfaces import Flusher
from etcdpy.consensus.membership import bootstrap_entries, bootstrap_hard_state
from etcdpy.consensus.messages import (
    ConfChange,
    ConfChangeKind,
    ConfState,
    EntriesRequest,
    Entry,
    HardState,
    Message,
    MessageKind,
    Quarantine,
    SnapshotMeta,
    SnapshotRequest,
    SoftState,
)
from etcdpy.consensus.pump import (
    Action,
    Apply,
    Install,
    Persist,
    Pump,
    ReleaseReads,
    SendAfterPersist,
    SendNow,
)
from etcdpy.consensus.state import RaftConfig, State
from etcdpy.consensus.terms import TermStart

_NO_HARD_STATE = HardState()
_NO_SNAPSHOT = SnapshotMeta()
_NOTHING = Batch()
_CONFIG = RaftConfig(1)  # each member replaces the ID with its own


class MemoryStorage:
    """An in-memory Storage. Only its durable state survives `reopened`."""

    def __init__(
        self,
        hard_state: HardState = _NO_HARD_STATE,
        meta: SnapshotMeta = _NO_SNAPSHOT,
        entries: Sequence[Entry] = (),
    ) -> None:
        self.hard_state = hard_state
        self.meta = meta
        self.compacted = SnapshotMeta(meta.index, meta.term)
        self.log: list[Entry] = list(entries)
        self.frames: list[tuple[HardState | None, tuple[Entry, ...]]] = []
        self._found = (hard_state, meta)
        self.evicted = 0  # the last index that is no longer in memory
        self.applied = meta.index
        self.term_starts: list[TermStart] = []  # as the snapshot stores them
        self.quarantine: Quarantine | None = None

    def reopened(self) -> MemoryStorage:
        """Return the storage as a restart finds it, with only the durable state."""
        kept = [entry for entry in self.log if entry.index > self.meta.index]
        storage = MemoryStorage(self.hard_state, self.meta, kept)
        storage.frames = self.frames
        storage.evicted = self.evicted
        storage.term_starts, storage.quarantine = self.term_starts, self.quarantine
        return storage

    def initial_state(self) -> tuple[HardState, SnapshotMeta]:
        return self._found

    def first_index(self) -> int:
        return self.compacted.index + 1

    def first_in_memory(self) -> int:
        return max(self.evicted, self.compacted.index) + 1

    def memory_bytes(self) -> int:
        return sum(len(entry.data) for entry in self.log if entry.index > self.applied)

    def applied_to(self, index: int) -> None:
        """Evict nothing: the test sets `evicted` itself."""
        self.applied = index

    def reader(self, low: int, high: int, bytes_max: int) -> Callable[[], list[Entry]]:
        assert self.first_index() <= low < high <= self.first_in_memory()
        return partial(self.entries, low, high, bytes_max)

    def last_index(self) -> int:
        return self.compacted.index + len(self.log)

    def term(self, index: int) -> int:
        if index == self.compacted.index:
            return self.compacted.term
        if not self.first_index() <= index <= self.last_index():
            raise LookupError(index)
        return self.log[index - self.first_index()].term

    def entries(self, low: int, high: int, bytes_max: int) -> list[Entry]:
        first = self.first_index()
        if low < first or high > self.last_index() + 1:
            raise LookupError((low, high))
        found: list[Entry] = []
        size_bytes = 0
        for entry in self.log[low - first : high - first]:
            size_bytes += len(entry.data)
            if found and size_bytes > bytes_max:
                break
            found.append(entry)
        return found

    def snapshot_meta(self) -> SnapshotMeta:
        return self.meta

    def write(self, hard_state: HardState | None, entries: Sequence[Entry]) -> None:
        self.frames.append((hard_state, tuple(entries)))

    def flusher(self) -> Flusher | None:
        return None

    def begin_write(self, hard_state: HardState | None, entries: Sequence[Entry]) -> int | None:
        return None

    def end_write(self, error: OSError | None) -> None:
        raise AssertionError(error)

    def mark_persisted(self, hard_state: HardState | None, entries: Sequence[Entry]) -> None:
        if hard_state is not None:
            self.hard_state = hard_state
        if entries:
            del self.log[entries[0].index - self.first_index() :]
            self.log.extend(entries)

    def compact(self, index: int) -> None:
        term = self.term(index)
        del self.log[: index - self.compacted.index]
        self.compacted = SnapshotMeta(index, term)

    def snapshot(self, meta: SnapshotMeta) -> None:
        """Record `meta` as the newest durable snapshot that this member has taken."""
        self.meta = meta

    def install(self, hard_state: HardState, meta: SnapshotMeta) -> None:
        """Replace the log with a received snapshot."""
        self.hard_state = hard_state
        self.meta = meta
        self.compacted = SnapshotMeta(meta.index, meta.term)
        self.log = []


def bootstrapped(voters: Iterable[int], learners: Iterable[int] = ()) -> MemoryStorage:
    """Return the storage of a member of a new cluster."""
    changes = [ConfChange(ConfChangeKind.ADD_VOTER, voter) for voter in voters]
    changes += [ConfChange(ConfChangeKind.ADD_LEARNER, learner) for learner in learners]
    entries = bootstrap_entries(changes)
    return MemoryStorage(bootstrap_hard_state(entries), SnapshotMeta(), entries)


def with_log(
    terms: Sequence[int],
    voters: Sequence[int] = (1, 2, 3),
    *,
    learners: Sequence[int] = (),
    term: int | None = None,
    vote: int = 0,
    commit: int = 0,
) -> MemoryStorage:
    """Return a storage whose log has these terms after a snapshot of `voters` at (1, 1).

    Index 1 is the snapshot, so `terms[0]` is the term at index 2.
    """
    entries = [
        Entry(entry_term, index, 0, b"%d" % index) for index, entry_term in enumerate(terms, 2)
    ]
    term = max(terms, default=1) if term is None else term
    meta = SnapshotMeta(1, 1, ConfState(tuple(voters), tuple(learners)))
    return MemoryStorage(HardState(term, vote, max(commit, 1)), meta, entries)


class Member:
    """One pump on one storage, with a record of all its output."""

    def __init__(
        self,
        config: RaftConfig,
        storage: MemoryStorage,
        *,
        seed: int = 1,
        rejected: Collection[int] = (),
    ) -> None:
        self.config = config
        self.storage = storage
        self.seed = seed
        self.rejected = rejected
        # Entry data -> the number of apply calls that it still needs.
        self.slow: dict[bytes, int] = {}
        self.is_blocked = False  # whether a slow entry waits for the disk
        self.applied: list[Entry] = []
        self.released: list[int] = []
        self.soft_states: list[SoftState] = []
        self.sent: list[Message] = []
        self.snapshots: list[SnapshotRequest] = []
        self.reading: list[tuple[EntriesRequest, Callable[[], list[Entry]]]] = []
        self.trace: list[Action] = []
        self.restart()

    def restart(self) -> None:
        """Crash, and restart from the durable state."""
        self.storage = self.storage.reopened()
        starts = self.storage.term_starts
        quarantine = self.storage.quarantine
        config = replace(self.config, term_starts=starts, quarantine=quarantine)
        self.core = Raft(config, self.storage, random.Random(self.seed))
        self.pump = Pump(self.core)
        self.applied = [entry for entry in self.applied if entry.index <= self.storage.meta.index]

    @property
    def state(self) -> State:
        return self.core.state

    def run(self, batch: Batch = _NOTHING) -> list[Action]:
        """Run one batch and all batches that follow from it. Return the executed actions."""
        done = self.once(batch)
        while self.pump.has_work:
            done += self.once(Batch())
        return done

    def once(self, batch: Batch = _NOTHING) -> list[Action]:
        """Run exactly one batch."""
        done = self.do_all(self.pump.begin(batch))
        if self.pump.is_persisting:
            done += self.do_all(self.pump.persisted())
        self.trace += done
        return done

    def do_all(self, actions: Sequence[Action]) -> list[Action]:
        """Execute `actions` and their immediate follow-ups, and return them all."""
        done: list[Action] = []
        for action in actions:
            done.append(action)
            done += self.do_all(self.do(action))
        return done

    def do(self, action: Action) -> Sequence[Action]:
        """Execute one action as the driver does, and return its immediate follow-ups."""
        if isinstance(action, Apply):
            return self._apply(action.entries)
        if isinstance(action, (SendNow, SendAfterPersist)):
            self.sent += action.messages
        elif isinstance(action, Persist):
            self.storage.write(action.hard_state, action.entries)
            self.storage.mark_persisted(action.hard_state, action.entries)
        elif isinstance(action, Install):
            self.storage.install(*action)
            self.storage.term_starts = self.state.log.terms.newest(action.meta.index)
            self.applied = []
        elif isinstance(action, ReleaseReads):
            self.released += action.tokens
        elif isinstance(action, SnapshotRequest):
            self.snapshots.append(action)
        elif isinstance(action, EntriesRequest):
            _, low, high = action
            job = self.storage.reader(low, high, self.config.append_bytes_max)
            self.reading.append((action, job))
        else:
            assert isinstance(action, SoftState)
            self.soft_states.append(action)
            self.storage.quarantine = action.quarantine
        return ()

    def _apply(self, entries: Sequence[Entry]) -> Sequence[Action]:
        """Apply entries up to the first `slow` one that is still unfinished."""
        index = entries[0].index - 1
        for entry in entries:
            turns = self.slow.get(entry.data, 1) - 1
            if turns > 0:
                self.slow[entry.data] = turns
                break
            self.applied.append(entry)
            index = entry.index
        return self.pump.applied(
            index, self.rejected, self.is_blocked and index < entries[-1].index
        )

    def take_sent(self) -> list[Message]:
        sent, self.sent = self.sent, []
        return sent

    def step(self, *messages: Message) -> list[Message]:
        """Step `messages` and return what is sent."""
        self.run(Batch(messages=messages))
        return self.take_sent()

    def tick(self, count: int = 1) -> list[Message]:
        for _ in range(count):
            self.run(Batch(tick_count=1))
        return self.take_sent()

    def propose(self, *datas: bytes) -> list[Message]:
        self.run(Batch(proposals=datas))
        return self.take_sent()


class Cluster:
    """Members connected by a wire that delivers messages only on request."""

    def __init__(self, storages: dict[int, MemoryStorage], config: RaftConfig = _CONFIG) -> None:
        self.members = {
            member_id: Member(replace(config, member_id=member_id), storage, seed=member_id)
            for member_id, storage in storages.items()
        }
        self.wire: list[Message] = []
        self.cut: set[tuple[int, int]] = set()  # (sender, receiver) links that drop all messages

    @classmethod
    def of(cls, count: int, config: RaftConfig = _CONFIG) -> Cluster:
        ids = range(1, count + 1)
        cluster = cls({member_id: bootstrapped(ids) for member_id in ids}, config)
        for member in cluster.members.values():
            member.run()
        return cluster

    def __getitem__(self, member_id: int) -> Member:
        return self.members[member_id]

    def isolate(self, member_id: int) -> None:
        for other in self.members:
            self.cut |= {(member_id, other), (other, member_id)}

    def heal(self) -> None:
        self.cut.clear()

    def collect(self) -> None:
        """Move the members' outgoing messages onto the wire, dropping those on cut links."""
        for member in self.members.values():
            for message in member.take_sent():
                if (message.sender, message.to) not in self.cut:
                    self.wire.append(message)
            for request in member.snapshots:
                member.run(Batch(snapshot_reports=[SnapshotReport(request.to, True)]))
                if (request.message.sender, request.to) not in self.cut:
                    self.wire.append(request.message)
            member.snapshots = []

    def deliver(self) -> bool:
        """Deliver the wire's messages, one batch per member. Return whether there were any."""
        self.collect()
        wire, self.wire = self.wire, []
        for member_id in sorted({message.to for message in wire}):
            messages = [message for message in wire if message.to == member_id]
            if member_id in self.members:
                self.members[member_id].run(Batch(messages=messages))
        return bool(wire)

    def settle(self) -> None:
        """Deliver messages until the wire is empty."""
        for _ in range(1000):
            if not self.deliver():
                return
        raise AssertionError("the wire does not become silent")

    def elect(self, member_id: int) -> None:
        member = self.members[member_id]
        member.core.step_batch(Batch(must_campaign=True))
        member.run()
        self.settle()
        assert member.state.is_leader

    def tick(self, member_id: int, count: int = 1) -> None:
        for _ in range(count):
            self.members[member_id].run(Batch(tick_count=1))


KIND = MessageKind
