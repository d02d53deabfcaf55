"""What a member does once the leader has found that its state differs from the majority's.

After an order, it stops, and its next start fetches a snapshot (`state_fetching`). After a notice,
it keeps its state from clients (`member.key_refusal`) and from peers: a single copy could make
that state the majority's.
"""

import asyncio
import logging
from collections.abc import Callable
from math import inf
from os.path import join
from typing import Final

from etcdpy.base.condition import Reason, State
from etcdpy.base.errors import DivergedError, FatalError
from etcdpy.base.loops import running_loop, to_thread
from etcdpy.base.manual import MANUAL
from etcdpy.base.tasks import spawn
from etcdpy.cluster.membership.journal import Action
from etcdpy.server.healing.consistency_protocol import Order
from etcdpy.server.replica.replica import Replica
from etcdpy.store.markers.diverged_marker import DIVERGED_NAME, is_marked_diverged, mark_diverged
from etcdpy.store.markers.rebuild_marker import Rebuild, write_rebuild

log = logging.getLogger("etcdpy.etcdserver")

#: A diverged member logs and counts that again after this long.
REMINDER_INTERVAL_S = 600.0

_DIVERGED: Final = Reason(
    State.DIVERGED,
    "its state has diverged from the majority's",
    f"replace it; see {MANUAL}/runbooks/corrupt-alarm.md",
)
_REBUILDING: Final = Reason(
    State.SUSPENDED, "its state differs from the majority's, so it restarts and fetches theirs"
)


class DivergedState:
    """The only writer of `Replica.is_diverged`. Call `maintain` regularly, and `stop` once."""

    def __init__(self, replica: Replica, fail: Callable[[FatalError], None]) -> None:
        self._replica = replica
        self._fail = fail
        self._stopping: asyncio.Task[None] | None = None
        self._marking: asyncio.Task[None] | None = None
        self._is_mark_missing = False  # writing the marker has failed
        self._remind_at_s = inf  # when to report again that this member has diverged
        if is_marked_diverged(replica.data_dir):
            self._withhold_state()

    @property
    def is_stopping(self) -> bool:
        """Whether the member is stopping for a rebuild."""
        return self._stopping is not None

    def accept_notice(self) -> None:
        """Serve and send no more state, also after a restart."""
        if not self._replica.is_diverged:
            self._withhold_state()
            self._start_marking()

    def obey(self, order: Order) -> None:
        """Stop the member, so that its next start fetches the donors' state."""
        self._replica.is_diverged = True
        self._replica.condition.report("rebuild", _REBUILDING)
        donors = [peer for peer in self._replica.transport.peers if peer.member_id in order.donors]
        urls = tuple(peer.current_url for peer in donors)
        rebuild = Rebuild(order.index_min, tuple(order.donors), urls)
        self._stopping = spawn(self._stop_member(rebuild), "stopping for a rebuild")

    def maintain(self) -> None:
        """Repeat the reminder when it is due, and a failed attempt to write the marker."""
        if running_loop().time() >= self._remind_at_s:
            self._withhold_state()
        if self._is_mark_missing:
            self._start_marking()

    async def stop(self) -> None:
        """Wait for the markers' writes, which must not outlast the directory's lock."""
        for task in (self._marking, self._stopping):
            if task is not None:
                await task

    def _start_marking(self) -> None:
        if self._marking is None or self._marking.done():
            self._marking = spawn(self._store_notice(), "marking the state as diverged")

    def _withhold_state(self) -> None:
        self._replica.is_diverged = True
        self._replica.condition.report("divergence", _DIVERGED)
        # The leader may never see the difference again, but the alert must keep firing.
        self._remind_at_s = running_loop().time() + REMINDER_INTERVAL_S
        self._replica.journal.withheld[Action.REBUILD] += 1
        log.error(
            "divergence: the state of this member differs from the majority's, so it serves no"
            " keys, sends no snapshots and avoids leading; replace it, or if its state is right,"
            " stop it and delete %s",
            join(self._replica.data_dir.path, DIVERGED_NAME),
        )

    async def _store_notice(self) -> None:
        try:
            await to_thread(mark_diverged, self._replica.data_dir)
        except FatalError as error:  # the disk may be full, so `maintain` tries again
            if not self._is_mark_missing:
                log.error("%s; replace this member instead of restarting it", error)
            self._is_mark_missing = True
        else:
            self._is_mark_missing = False

    async def _stop_member(self, rebuild: Rebuild) -> None:
        try:
            await to_thread(write_rebuild, self._replica.data_dir, rebuild)
        except FatalError as error:
            # The next start would serve the same state, so staying suspended is safer.
            log.error("%s; replace this member instead of restarting it", error)
        else:
            member_id = self._replica.member_id
            self._fail(DivergedError(f"member {member_id:x} has stopped: {_REBUILDING.text}"))
