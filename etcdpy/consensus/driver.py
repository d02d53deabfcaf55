"""The asyncio driver, which executes the actions that `Pump` returns.

The driver decides only what needs a clock during a write: that the disk is stalled. Only this
module, `writer` and `log_reader` use asyncio.

There is no task: one event loop callback processes a batch and starts its write. Input that arrives
during the write forms the next batch (group commit without a timer). When the write completes, a
second callback adds the entries to the in-memory log and processes the next batch. It sends the
messages that waited for the write together with that batch's, and starts the next write. Only then
does it apply committed entries and resolve reads, so that the disk stays busy.
"""

import asyncio
from collections.abc import Callable
from functools import partial

from etcdpy.base.error_texts import RAFT_INTERNAL, STOPPED, TOO_MANY, TOO_MANY_REQUESTS
from etcdpy.base.errors import EtcdError, FatalError
from etcdpy.base.loops import running_loop
from etcdpy.consensus.core import Raft
from etcdpy.consensus.inbox import BATCH_PROPOSALS_MAX, EntriesRead, Inbox, SnapshotReport
from etcdpy.consensus.interfaces import Applier, RandomSource, SnapshotInstaller, Storage, Transport
from etcdpy.consensus.keepalive import Keepalive
from etcdpy.consensus.leadership_probe import LeadershipProbe
from etcdpy.consensus.log_reader import LogReader
from etcdpy.consensus.membership import QUEUED_CHANGES_MAX
from etcdpy.consensus.messages import (
    ConfChange,
    EntriesRequest,
    Message,
    Role,
    SnapshotMeta,
    SnapshotRequest,
    SoftState,
)
from etcdpy.consensus.pending_reads import PendingReads, Reader
from etcdpy.consensus.proposals import withdraw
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
from etcdpy.consensus.stalled_reads import StalledReads
from etcdpy.consensus.state import RaftConfig
from etcdpy.consensus.status import Backlog, Status
from etcdpy.consensus.writer import Writer, as_fatal

# Limit for queued peer messages; peers resend any that are dropped. Proposals are limited by
# queued_count_max and queued_bytes_max in RaftConfig.
MESSAGES_COUNT_MAX = 65_536
INTERNAL_RESERVE_DIVISOR = 16  # 1/16 of the proposal queue is reserved for internal proposals


class Driver:
    """Runs Raft for one member. Call all methods from the event loop's thread."""

    def __init__(
        self,
        raft_config: RaftConfig,
        storage: Storage,
        applier: Applier,
        transport: Transport,
        *,
        tick_s: float,
        random_source: RandomSource,
        on_soft_state: Callable[[SoftState], None] | None = None,
        on_fatal: Callable[[FatalError], None],
        installer: SnapshotInstaller | None = None,
        is_synced: bool = True,
    ) -> None:
        """Create the driver. Nothing runs until `start` is called.

        `on_fatal` is called at most once, and nothing is written or sent after that. `installer`
        may be omitted only if no peer can send a snapshot. `is_synced` is false for a storage
        that never syncs.

        Raises: FatalError if the state that `storage` recovered is inconsistent.
        """
        self._config = raft_config
        limits = (raft_config.queued_count_max, raft_config.queued_bytes_max)
        self._internal_limits = limits
        self._client_limits = tuple(limit - limit // INTERNAL_RESERVE_DIVISOR for limit in limits)
        self._storage = storage
        self._applier = applier
        self._transport = transport
        self._installer = installer
        self._tick_s = tick_s
        self._is_synced = is_synced
        self._on_soft_state = on_soft_state
        self._on_fatal = on_fatal
        self._core = Raft(raft_config, storage, random_source)
        self._pump = Pump(self._core)
        self._keepalive = Keepalive(self._core.state)
        self._leadership_probe = LeadershipProbe(self._core.state, self._keepalive, transport.send)
        self.status = Status(self._core)
        self._loop: asyncio.AbstractEventLoop | None = None
        self._writer: Writer | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._is_scheduled = False  # a callback to run a batch is scheduled
        self._is_stopped = False  # stopping, stopped or failed: no further batch starts
        self._outgoing: list[Message] = []  # of consecutive actions, to share one frame per peer
        self._has_failed = False
        self._after_install: list[Action] = []  # the rest of a batch that installs a snapshot
        self._writing: Persist | Install | None = None  # the write running in the background
        self._inbox = Inbox()
        self._log_reader = LogReader(storage, raft_config.append_bytes_max, self._on_entries_read)
        self._reads = PendingReads()
        self._stalled_reads = StalledReads(
            self._core.state, self._leadership_probe, self._reads, transport.send, self._call_soon
        )
        # Metrics: a histogram of proposals per batch, indexed by `(count - 1).bit_length()`, and
        # the number of heartbeats that the leader sent late.
        self.batch_sizes = [0] * (BATCH_PROPOSALS_MAX.bit_length() + 1)
        self.batched_count = 0
        self.late_heartbeats_count = 0

    # ---- lifecycle

    def start(self) -> None:
        """Start on the running event loop."""
        assert self._loop is None
        self._loop = running_loop()
        self._writer = Writer(self._loop, self._storage.flusher(), is_synced=self._is_synced)
        self._timer = self._loop.call_later(self._tick_s, self._tick)
        self.schedule()

    async def stop(self) -> None:
        """Finish the current write, apply its entries and respond, then release all resources."""
        if self._loop is None:
            return
        self._halt()
        if self._writer is not None:
            await self._writer.stop()
            self._writer = None
        self._reads.fail(self._rejection())

    # ---- input

    def propose(self, data: bytes, *, is_internal: bool = False) -> None:
        """Propose `data`. The applier receives it if and when it is committed.

        With `is_internal`, the proposal may use the queue capacity reserved for internal proposals.

        Raises: EtcdError (TOO_MANY_REQUESTS if the queue is full, RAFT_INTERNAL if the member has
            stopped).
        """
        state = self._core.state
        inbox = self._inbox
        count_max, bytes_max = self._internal_limits if is_internal else self._client_limits
        count = len(inbox.proposals) + len(state.queued) + len(state.unsettled)
        size_bytes = inbox.proposals_bytes + state.queued_bytes + state.unsettled_bytes + len(data)
        # The core has the same limits. It drops a proposal accepted here only if proposals that
        # peers forward in the same batch use up the space.
        if count >= count_max or size_bytes > bytes_max or self._is_stopped:
            raise self._rejection()
        inbox.proposals.append(data)
        inbox.proposals_bytes += len(data)
        if not self._is_scheduled:
            self.schedule()

    def withdraw(self, is_withdrawn: Callable[[bytes], bool]) -> None:
        """Drop the proposals whose data matches, unless they are already forwarded or appended."""
        self._inbox.withdraw(is_withdrawn)
        withdraw(self._core.state, is_withdrawn)

    def propose_conf_change(self, change: ConfChange) -> None:
        """Propose a configuration change. The applier receives it if and when it is committed.

        Raises: EtcdError (TOO_MANY_REQUESTS if the queue is full, RAFT_INTERNAL if the member has
            stopped).
        """
        count = self._inbox.changes_count + len(self._core.state.queued_changes)
        if count >= QUEUED_CHANGES_MAX or self._is_stopped:
            raise self._rejection()
        self._inbox.add_change(change)
        self.schedule()

    def read_index(self, reader: Reader) -> None:
        """Resolve `reader` with the applied index once a local read is linearizable.

        This may never happen, so the caller must enforce a timeout.

        Raises: EtcdError (TOO_MANY_REQUESTS if too many reads are pending, RAFT_INTERNAL if the
            member has stopped).
        """
        if not self._reads.make_room() or self._is_stopped or self._loop is None:
            raise self._rejection()
        # Skip the queue, except during a long write, because a stalled disk must not look healthy.
        if self.status.is_current and self._inbox.tick_count < self._config.election_ticks:
            reader.set_result(self.status.applied)
        else:
            self._reads.add(reader)
            if self._stalled_reads.is_active:
                self._stalled_reads.add(reader)
            self.schedule()

    def confirm_leader(self, reader: Reader) -> None:
        """See `LeadershipProbe.confirm`. Raises: EtcdError, also if the member has stopped."""
        if self._is_stopped or self._loop is None:
            raise self._rejection()
        self._leadership_probe.confirm(reader, self._loop.call_soon)

    def _call_soon(self, callback: Callable[[], None]) -> None:
        assert self._loop is not None
        self._loop.call_soon(self._call_unless_stopped, callback)

    def _call_unless_stopped(self, callback: Callable[[], None]) -> None:
        if not self._is_stopped:
            callback()

    def step(self, message: Message) -> None:
        """Queue a validated peer message, or drop it if the queue is full."""
        if self._is_stopped or self._leadership_probe.intercept(message):
            return
        if self._stalled_reads.is_active and self._stalled_reads.intercept(message):
            return
        if len(self._inbox.messages) < MESSAGES_COUNT_MAX:
            self._inbox.messages.append(message)
            self.schedule()

    def transfer_leadership(self, to: int) -> None:
        """Request a leadership transfer to voter `to`."""
        self._inbox.next_batch.transfer_to = to
        self.schedule()

    def campaign(self) -> None:
        """Start an election without waiting for the election timeout; a leader does nothing.

        The election starts with a pre-vote, which members with a live leader ignore. A candidate
        that is still writing its vote keeps its campaign, which has had no chance yet.
        """
        if self._writing is not None and self.status.role is Role.CANDIDATE:
            return
        self._inbox.next_batch.must_campaign = True
        self.schedule()

    def advance(self, ticks: int) -> None:
        """Advance the Raft clock by `ticks` immediately."""
        self._inbox.next_batch.tick_count += ticks
        self.schedule()

    def report_unreachable(self, member_id: int) -> None:
        """Report that messages to a peer may have been lost."""
        self._inbox.add_unreachable(member_id)
        self.schedule()

    def report_snapshot(self, to: int, *, is_ok: bool) -> None:
        """Report the result of `Transport.send_snapshot`."""
        self._inbox.add_snapshot_report(SnapshotReport(to, is_ok))
        self.schedule()

    def _on_entries_read(self, read: EntriesRead) -> None:
        self._inbox.add_entries_read(read)
        self.schedule()

    def compact(self, index: int) -> int:
        """Discard log entries up to at most `index`, and return the last discarded index."""
        return self._core.compact(index)

    def run_in_writer(self, job: Callable[[], None]) -> asyncio.Future[None]:
        """Run `job` in the writer thread between two WAL writes; return a future for its result.

        Raises: EtcdError (RAFT_INTERNAL) if the member has stopped.
        """
        if self._writer is None or self._is_stopped:
            raise self._rejection()
        return self._writer.run(job)

    def applied_meta(self) -> SnapshotMeta | None:
        """Return the metadata for a snapshot of the currently applied state.

        Return None while a snapshot from the leader is being installed. Do not call this method
        while an entry is partly applied, because the state then matches no log index.
        """
        return self._core.applied_meta()

    @property
    def is_entry_in_progress(self) -> bool:
        """Whether the applier has unfinished entries: partly applied, or waiting for the disk."""
        return self._pump.is_entry_in_progress

    @property
    def is_write_overdue(self) -> bool:
        """Whether the running log write has lasted for an election timeout."""
        is_long = self._inbox.tick_count >= self._config.election_ticks
        return is_long and isinstance(self._writing, Persist)

    def list_waiting_reads(self) -> list[Reader]:
        """Return the readers of `read_index` that are not resolved yet."""
        return self._reads.list_waiting()

    @property
    def backlog(self) -> Backlog:
        """The current lengths of the input and read queues."""
        inbox = self._inbox
        count = self._reads.count
        new_count = self._reads.new_count
        return Backlog(len(inbox.proposals), len(inbox.messages), new_count, count - new_count)

    def _halt(self) -> None:
        self._is_stopped = True
        if self._timer is not None:
            self._timer.cancel()
        self._leadership_probe.fail(self._rejection())

    def _rejection(self) -> EtcdError:
        if self._is_stopped:
            return EtcdError(RAFT_INTERNAL, STOPPED)
        return EtcdError(TOO_MANY_REQUESTS, TOO_MANY)

    # ---- main loop

    def schedule(self) -> None:
        """Run a batch soon. An applier that has reported `is_blocked` calls this to be retried."""
        # During a write, only a partly applied entry can continue. All else waits for its end.
        must_await_write = self._writing is not None and not self._pump.can_resume
        if self._is_scheduled or must_await_write:
            return
        if not self._is_stopped and self._loop is not None:
            self._is_scheduled = True
            self._loop.call_soon(self._run)

    def _tick(self) -> None:
        assert self._loop is not None
        # Every batch takes the queued ticks. If one is left, no batch has run for a whole tick.
        is_core_late = self._inbox.tick_count > 0
        if is_core_late and self.status.role is Role.LEADER:
            self.late_heartbeats_count += 1
        is_stalled = is_core_late and self._writing is not None
        if messages := self._keepalive.tick(self._inbox.messages, is_stalled=is_stalled):
            self._transport.send(messages)
        self._inbox.tick_count += 1
        self._timer = self._loop.call_later(self._tick_s, self._tick)
        self._leadership_probe.tick()
        self._reads.drop_cancelled()
        stall_ticks = self._keepalive.stall_ticks
        self._stalled_reads.tick(self._inbox.messages, self._pump.unsent_messages, stall_ticks)
        self.schedule()

    def _run(self) -> None:
        """Start a batch, or only continue to apply during a write, whose end starts the batch."""
        self._is_scheduled = False
        if self._is_stopped:
            return
        if not self._pump.is_persisting:
            self._run_or_fail(self._begin)
        elif isinstance(self._writing, Persist) and self._pump.can_resume:
            self._run_or_fail(partial(self._do, self._pump.resume()))
            self.schedule()

    def _begin(self) -> None:
        reads = self._reads
        batch = self._inbox.take(reads.take_tokens() if reads.count else ())
        if count := len(batch.proposals):
            self.batch_sizes[(count - 1).bit_length()] += 1
            self.batched_count += count
        self._execute(self._pump.begin(batch))

    def _execute(self, actions: list[Action]) -> None:
        """Execute the actions in order, and wait only for the installation of a snapshot."""
        for position, action in enumerate(actions):
            if isinstance(action, (SendNow, SendAfterPersist)):
                self._outgoing += action.messages
                continue
            if self._outgoing:
                self._send()
            if isinstance(action, Persist):
                self._persist(action)
            elif isinstance(action, Install):
                self._install(action, actions[position + 1 :])
                return
            else:
                self._do(action)
        if self._outgoing:
            self._send()
        if self._writing is not None:
            self.schedule()  # to continue a partly applied entry during the write
        elif self._pump.is_persisting:
            self._persisted()  # these actions followed an installed snapshot, and wrote no more
        elif self._inbox.has_input or self._reads.can_request or self._pump.has_work:
            self.schedule()

    def _send(self) -> None:
        messages, self._outgoing = self._outgoing, []
        self._transport.send(messages)

    def _persisted(self) -> None:
        """Run the actions that waited for the write, starting the next batch's write first."""
        pump = self._pump
        has_input = self._inbox.has_input or self._reads.can_request
        # A partly applied entry continues in a later iteration, so no batch may start in this one.
        if not has_input or self._is_stopped or pump.is_entry_in_progress:
            self._execute(pump.persisted())
            return
        for action in pump.persisted(must_apply=False):
            assert isinstance(action, SendAfterPersist)
            self._outgoing += action.messages
        # The next batch's `_execute` sends these together with its own messages.
        self._begin()

    def _do(self, action: Action) -> None:
        if isinstance(action, Apply):
            applied = self._applier.apply(action.entries)
            for following in self._pump.applied(
                applied.index, applied.rejected, applied.is_blocked
            ):
                self._do(following)
        elif isinstance(action, ReleaseReads):
            self._reads.release(action.tokens, self._core.state.log.applied)
        elif isinstance(action, SnapshotRequest):
            self._transport.send_snapshot(action)
        elif isinstance(action, EntriesRequest):
            self._log_reader.begin(action)
        elif isinstance(action, SoftState) and self._on_soft_state is not None:
            self._on_soft_state(action)

    def _persist(self, action: Persist) -> None:
        writer = self._writer
        storage = self._storage
        self._writing = action
        assert writer is not None
        begin = partial(storage.begin_write, action.hard_state, action.entries)
        has_started = False
        if writer.may_flush():
            has_started = writer.flush(begin, self._flushed)
        if not has_started:
            write = partial(storage.write, action.hard_state, action.entries)
            writer.submit(write, self._written)

    def _install(self, action: Install, rest: list[Action]) -> None:
        assert self._writer is not None
        if self._installer is None:
            raise FatalError(f"snapshot {action.meta.index} received by a member without peers")
        self._writing = action
        self._after_install = rest
        self._writer.submit(partial(self._installer.write, *action), self._written)

    def _flushed(self, error: Exception | None) -> None:
        assert error is None or isinstance(error, OSError)
        self._run_or_fail(partial(self._end_write, error))

    def _end_write(self, error: OSError | None) -> None:
        self._storage.end_write(error)
        self._finish_write()

    def _written(self, error: Exception | None) -> None:
        """Continue after the writer thread has finished, or fail the member if the write failed."""
        if error is not None:
            self._fail(error)
        else:
            self._run_or_fail(self._finish_write)

    def _finish_write(self) -> None:
        written, self._writing = self._writing, None
        if isinstance(written, Persist):
            self._storage.mark_persisted(written.hard_state, written.entries)
            self._persisted()  # the batch's other actions ran during the write
        else:
            assert isinstance(written, Install)
            assert self._installer is not None
            self._installer.mark_persisted(*written)
            rest, self._after_install = self._after_install, []
            self._execute(rest)

    # ---- failure

    def _run_or_fail(self, part: Callable[[], None]) -> None:
        """Run part of a batch, treating any exception as fatal for the member."""
        try:
            if not self._has_failed:  # it may have failed after this callback was scheduled
                part()
        except Exception as error:  # a half-processed batch cannot be rolled back
            self._fail(error)

    def _fail(self, error: Exception) -> None:
        if self._has_failed:
            return
        self._has_failed = True
        self._halt()
        self._reads.fail(self._rejection())
        self._on_fatal(as_fatal(error))
