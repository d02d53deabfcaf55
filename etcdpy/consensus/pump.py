"""Turns a batch of input into ordered actions. Pure; used by both the driver and the simulator.

Raft's safety depends on the order of I/O, so this module returns that order as data:

    begin      SoftState, SendNow, SnapshotRequest and EntriesRequest, Persist, Apply, ReleaseReads
    persisted  SendAfterPersist, Apply, ReleaseReads
    applied    ReleaseReads
    resume     Apply

If there is nothing to persist, `begin` also returns the actions listed for `persisted`. If a
received snapshot must be installed, the order is ReleaseReads, Install, Persist.

The caller runs the actions in order. After an Apply it calls `applied` and immediately runs the
actions returned. An Install must finish before the next action, but a Persist only has to be
started, so that durable entries are applied while the disk is busy. Both must finish before
`persisted` is called. As a result, no vote is requested or granted and no entry is acknowledged
before it is on disk, and no read is served before its index is applied. To simulate a crash,
discard the pump and create a new one from the recovered storage.

Applying an entry may take several event loop iterations. While an entry is unfinished, the caller
passes the index before it to `applied`, and each `begin` returns that entry and the later entries
again. All other work continues meanwhile. A received snapshot supersedes the unfinished entry.
While a Persist runs, the caller may call `resume` to get an Apply with the unfinished entries. This
is safe because the core receives no message meanwhile: the effect is the same as if the previous
Apply had applied more entries.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from etcdpy.consensus.core import Raft, Ready
from etcdpy.consensus.inbox import Batch
from etcdpy.consensus.messages import (
    EntriesRequest,
    Entry,
    HardState,
    Message,
    ReadState,
    SnapshotMeta,
    SnapshotRequest,
    SoftState,
)


class SendNow:
    """Send messages that do not depend on the upcoming write."""

    __slots__ = ("messages",)

    def __init__(self, messages: Sequence[Message]) -> None:
        self.messages = messages


class Apply:
    """Apply as many entries as fit in one event loop iteration, then call `Pump.applied`."""

    __slots__ = ("entries",)

    def __init__(self, entries: Sequence[Entry]) -> None:
        self.entries = entries  # ascending, not empty


class ReleaseReads:
    """Serve these reads, because every entry that they must see has been applied."""

    __slots__ = ("tokens",)

    def __init__(self, tokens: Sequence[int]) -> None:
        self.tokens = tokens


class Install(NamedTuple):
    """Durably replace the log and the application state with the received snapshot."""

    hard_state: HardState
    meta: SnapshotMeta


@dataclass(slots=True, init=False)
class Persist:
    """Start writing and syncing one WAL frame, then add its entries to the in-memory log."""

    hard_state: HardState | None  # None if unchanged
    entries: Sequence[Entry]

    def __init__(self, hard_state: HardState | None, entries: Sequence[Entry]) -> None:
        self.hard_state = hard_state
        self.entries = entries


class SendAfterPersist:
    """Send messages that had to wait until the write was durable."""

    __slots__ = ("messages",)

    def __init__(self, messages: Sequence[Message]) -> None:
        self.messages = messages


Action = (
    SoftState  # notify the application of a new leader or role
    | SendNow
    | SnapshotRequest  # start streaming the snapshot, and report the result
    | EntriesRequest  # start reading the entries, and report the result even on failure
    | Apply
    | ReleaseReads
    | Install
    | Persist
    | SendAfterPersist
)


class Pump:
    """Turns batches into actions.

    Invariant: no message is stepped between a `begin` that returns a write and the matching
    `persisted`, so the data being written always matches the core's state.
    """

    def __init__(self, core: Raft) -> None:
        self.core = core
        self._persisting: Ready | None = None  # the one for which `persisted` is still due
        # Whether there is one. This is no property, because the driver reads it often.
        self.is_persisting = False
        self._reads: list[ReadState] = []  # reads whose index is known but not yet applied
        # Entries handed out but not yet applied. Between batches, the first one is in progress.
        self._applying: Sequence[Entry] = ()
        self._is_blocked = False  # as the applier last reported

    @property
    def has_work(self) -> bool:
        """Whether `begin` can make progress without input. False while the applier is blocked."""
        if self._applying:
            return not self._is_blocked
        return self.core.has_ready

    @property
    def is_entry_in_progress(self) -> bool:
        """Whether the applier has unfinished entries: partly applied, or waiting for the disk."""
        return bool(self._applying)

    @property
    def can_resume(self) -> bool:
        """Whether the applier has unfinished entries, and is not waiting for the disk."""
        return bool(self._applying) and not self._is_blocked

    @property
    def unsent_messages(self) -> Sequence[Message]:
        """The messages that wait for the running write."""
        return () if self._persisting is None else self._persisting.messages_after_persist

    def resume(self) -> Apply:
        """Continue with the unfinished entries, without taking input or any further entry."""
        assert self.can_resume
        return Apply(self._applying)

    def begin(self, batch: Batch) -> list[Action]:
        """Feed `batch` to the core and return the resulting actions.

        Raises: FatalError if a Raft invariant is broken.
        """
        assert self._persisting is None
        self.core.step_batch(batch)
        ready = self.core.ready()
        actions: list[Action] = []
        if ready.soft_state is not None:
            actions.append(ready.soft_state)
        if ready.messages:
            actions.append(SendNow(ready.messages))
        if ready.requests:
            actions.extend(ready.requests)
        if not ready.must_persist:
            self._finish(ready, actions)
            return actions
        self._persist(ready, actions)
        self._persisting = ready
        self.is_persisting = True
        return actions

    def persisted(self, *, must_apply: bool = True) -> list[Action]:
        """Record that the writes from `begin` are durable, and return the next actions.

        If `must_apply` is false, the caller must call `begin` immediately, which applies the
        entries after starting the next Persist. A partly applied entry is always left to `begin`.
        """
        ready = self._persisting
        assert ready is not None
        self._persisting = None
        self.is_persisting = False
        self.core.persisted(ready)
        actions: list[Action] = []
        # `_applying` holds the unfinished entries, if any. The next `begin` returns those.
        self._finish(ready, actions, must_apply=must_apply and not self._applying)
        return actions

    def applied(
        self, index: int, rejected: Collection[int] = (), is_blocked: bool = False
    ) -> Sequence[Action]:
        """Record that an Apply finished the entries up to `index`, and return the next actions.

        `index` is that of the last fully applied entry. The configuration changes at the indexes in
        `rejected` have no effect. `is_blocked` means that the unfinished entries are waiting for
        the disk, so `has_work` and `can_resume` are false while they do.
        """
        applying = self._applying
        self._is_blocked = is_blocked
        done_count = index + 1 - applying[0].index
        self._applying = () if done_count == len(applying) else applying[done_count:]
        self.core.applied_to(index, rejected, is_blocked)
        if not self._reads:
            return ()
        actions: list[Action] = []
        self._release_reads(actions)
        return actions

    def _persist(self, ready: Ready, actions: list[Action]) -> None:
        """Add the Persist and Install actions, with Apply in the right position among them."""
        if ready.snapshot is None:
            actions.append(Persist(ready.hard_state, ready.entries))
            self._apply(actions)
            return
        self._apply(actions)  # this only discards the unfinished entries, and releases reads
        # Entries after the snapshot go into the next WAL write, so this write commits only the
        # snapshot.
        assert ready.hard_state is not None
        hard_state = ready.hard_state._replace(commit=ready.snapshot.index)
        actions.append(Install(hard_state, ready.snapshot))
        if ready.entries:
            actions.append(Persist(ready.hard_state, ready.entries))

    def _finish(self, ready: Ready, actions: list[Action], *, must_apply: bool = True) -> None:
        if ready.messages_after_persist:
            actions.append(SendAfterPersist(ready.messages_after_persist))
        if must_apply:
            self._apply(actions)

    def _apply(self, actions: list[Action]) -> None:
        """Add Apply and ReleaseReads as far as they are due. A pending snapshot rules out Apply."""
        core = self.core
        log = core.state.log
        if log.pending_snapshot is not None:
            self._applying = ()  # the snapshot includes these entries
        elif not self._applying and log.applying < log.commit:
            self._applying = core.take_committed()
        if self._applying:
            actions.append(Apply(self._applying))
        if core.state.read_states:
            self._reads += core.take_read_states()
        if self._reads:
            self._release_reads(actions)

    def _release_reads(self, actions: list[Action]) -> None:
        """Release reads whose index is applied."""
        applied = self.core.state.log.applied
        tokens = []
        waiting = []
        for read in self._reads:
            if read.index <= applied:
                tokens.append(read.token)
            else:
                waiting.append(read)
        if tokens:
            actions.append(ReleaseReads(tokens))
            self._reads = waiting
