"""Pump: one batch of inputs to ordered actions.  Pure; the driver and the simulator run it.

The order of doing is half of Raft's safety, and here it is data:

    begin      SoftState, SendNow, SnapshotRequest and EntriesRequest, Persist, Apply, ReleaseReads
    persisted  SendAfterPersist, Apply, ReleaseReads
    applied    ReleaseReads

Where nothing has to be persisted, the second line follows the first in one list; where a received
snapshot is to be installed, ReleaseReads comes before Install, and that before Persist.  Whoever
runs the actions does them one after the other and in this order, and calls `applied` when an Apply
has ended, with what that allows following at once.  Install is finished before what follows it; a
Persist has only to be begun, so that what is on disk already is applied while the disk works, and
both are finished before `persisted` is called.  A crash is to drop the pump and begin with a new
one on what the storage recovers.  So no vote is asked for or given, and nothing acknowledged,
before it is on disk; no read is answered before its index is applied.

An entry may take the application more than one turn.  Then `applied` is told of what comes before
it, and each `begin` hands out that entry again, with those after it and nothing else, until it is
done; all but applying goes on meanwhile.  A received snapshot takes the place of it.
"""

from collections.abc import Collection, Sequence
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


class SendNow(NamedTuple):
    """Send; nothing of it depends on what is about to be persisted."""

    messages: Sequence[Message]


class Apply(NamedTuple):
    """Apply, as far as one turn has time for, then call `Pump.applied`."""

    entries: Sequence[Entry]  # ascending, not empty


class ReleaseReads(NamedTuple):
    """Serve these reads: all that they must see is applied."""

    tokens: Sequence[int]


class Install(NamedTuple):
    """Put the received snapshot in the place of log and application state, durably."""

    hard_state: HardState
    meta: SnapshotMeta


class Persist(NamedTuple):
    """Begin to write one frame and fsync it; then make it visible in the storage's view."""

    hard_state: HardState | None  # None: as on disk
    entries: Sequence[Entry]


class SendAfterPersist(NamedTuple):
    """Send; it promises what is on disk by now."""

    messages: Sequence[Message]


Action = (
    SoftState  # tell the application of another leader or role
    | SendNow
    | SnapshotRequest  # begin to stream it; report how it ended
    | EntriesRequest  # begin to read them; hand in what comes of it, whatever it is
    | Apply
    | ReleaseReads
    | Install
    | Persist
    | SendAfterPersist
)


class Pump:
    """Turns batches into actions.

    Invariant: between a `begin` that asked to persist and its `persisted` nothing is stepped, so
    that what is being written is what the core holds.
    """

    def __init__(self, core: Raft) -> None:
        self.core = core
        self._persisting: Ready | None = None
        self._reads: list[ReadState] = []  # their index is known, and not applied yet
        # Handed out and not applied; between two batches, the first of them is under way.
        self._applying: Sequence[Entry] = ()

    @property
    def is_persisting(self) -> bool:
        """Whether `persisted` is owed."""
        return self._persisting is not None

    @property
    def has_work(self) -> bool:
        """Whether `begin` with an empty batch would give any action."""
        return bool(self._applying) or self.core.has_ready

    @property
    def is_entry_in_progress(self) -> bool:
        """Whether the application has begun with an entry and needs more turns for it."""
        return bool(self._applying)

    def begin(self, batch: Batch) -> list[Action]:
        """Step the core with `batch` and return what is to be done.

        Raises: FatalError where a promise of Raft has been broken.
        """
        assert self._persisting is None
        self.core.take(batch)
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
        return actions

    def persisted(self, *, must_apply: bool = True) -> list[Action]:
        """Note that all that `begin` asked for is on disk; return what may be done now.

        Unless `must_apply`, what is to be applied is left to the next `begin`, which follows at
        once: it puts the next Persist before it.  So is an entry that needs another turn.
        """
        ready = self._persisting
        assert ready is not None
        self._persisting = None
        self.core.persisted(ready)
        actions: list[Action] = []
        self._finish(ready, actions, must_apply=must_apply and not self._applying)
        return actions

    def applied(self, index: int, rejected: Collection[int] = ()) -> Sequence[Action]:
        """Note that an Apply has ended with the entry at `index`; return what may be done now.

        That is the last of its entries, or the one before that which needs another turn.  The
        changes at `rejected` have no effect.
        """
        applying = self._applying
        done_count = index + 1 - applying[0].index
        self._applying = () if done_count == len(applying) else applying[done_count:]
        self.core.applied_to(index, rejected)
        if not self._reads:
            return ()
        actions: list[Action] = []
        self._release_reads(actions)
        return actions

    def _persist(self, ready: Ready, actions: list[Action]) -> None:
        """Put in what is to be made durable, and what has to be applied around it."""
        if ready.snapshot is None:
            actions.append(Persist(ready.hard_state, ready.entries))
            self._apply(actions)
            return
        self._apply(actions)
        # The entries after it are in the next frame, so its own commit is all there is.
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
        if self.core.state.log.pending_snapshot is not None:
            self._applying = ()  # it has all of them
        elif not self._applying:
            self._applying = self.core.take_committed()
        if self._applying:
            actions.append(Apply(self._applying))
        self._reads.extend(self.core.take_read_states())
        if self._reads:
            self._release_reads(actions)

    def _release_reads(self, actions: list[Action]) -> None:
        """Release the reads whose index is applied, and confirmations (see `PendingReads`)."""
        applied = self.core.state.log.applied
        ripe = [read.token for read in self._reads if read.index <= applied or read.token < 0]
        if ripe:
            actions.append(ReleaseReads(ripe))
            self._reads = [read for read in self._reads if read.index > applied and read.token >= 0]
