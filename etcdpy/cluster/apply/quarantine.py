"""Acts on Raft's decision to quarantine this member (`consensus.log_conflicts`).

A quarantined member takes no part in its cluster. Log lines and the manual call it "withdrawn".
The decision is stored, because the leader that proved it may be gone after a restart, and the
member would then vote with a log that cannot be trusted.
"""

import asyncio
import logging
from collections.abc import Callable

from etcdpy.base.condition import Condition, Reason, State
from etcdpy.base.errors import SAVE_FIRST, FatalError, RolledBackError
from etcdpy.base.loops import to_thread
from etcdpy.base.manual import MANUAL
from etcdpy.base.tasks import spawn
from etcdpy.consensus.messages import Quarantine
from etcdpy.consensus.status import Status
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.markers.quarantine_marker import (
    find_quarantine,
    write_quarantine,
)

log = logging.getLogger("etcdpy.etcdserver")


def describe(quarantine: Quarantine) -> str:
    """Return the cause and the remedy, for the operator."""
    return _explain(quarantine).text


def _explain(quarantine: Quarantine) -> Reason:
    if quarantine.is_rolled_back:
        return Reason(
            State.SUSPENDED,
            f"{quarantine.evidence}: this member has acknowledged entries that are missing from its"
            " data directory, which happens if an older copy was restored",
            f"the leader has them, so stop it, {SAVE_FIRST} remove this member from the"
            " cluster and add it again with an empty data directory;"
            f" see {MANUAL}/runbooks/replace-a-member.md",
        )
    return Reason(
        State.SUSPENDED,
        f"it has withdrawn because its log conflicts with the leader's ({quarantine.evidence})",
        f"it may hold the only copy of acknowledged writes, so stop it, {SAVE_FIRST} replace the"
        f" member; see {MANUAL}/runbooks/salvage.md",
    )


class QuarantineHandler:
    """Stores a quarantine, and suspends the member or, if it was rolled back, makes it exit."""

    def __init__(
        self,
        data_dir: DataDir,
        *,
        condition: Condition,
        fail: Callable[[FatalError], None],
    ) -> None:
        """Raises: FatalError on a disk error."""
        #: The quarantine from before this start, for `RaftConfig`.
        self.stored = find_quarantine(data_dir)
        self._data_dir = data_dir
        self._condition = condition
        self._fail = fail
        self._task: asyncio.Task[None] | None = None
        self._has_warned = False

    def handle(self, quarantine: Quarantine) -> None:
        """Act on the quarantine that Raft reports. Later calls do nothing."""
        if self._task is not None:
            return
        if not quarantine.is_rolled_back:
            self._condition.report("withdrawal", _explain(quarantine))
        self._task = spawn(self._store(quarantine), "withdrawal")

    def check(self, status: Status) -> None:
        """Warn once about a conflict that Raft does not act on. Call this regularly."""
        if not self._has_warned and (conflict := status.ignored_conflict):
            self._has_warned = True
            log.warning(
                "ignoring peer %x, whose log does not match this one (%s); if this member does not"
                " become ready, run 'etcdpy salvage' on both before replacing either",
                *conflict,
            )

    async def _store(self, quarantine: Quarantine) -> None:
        try:
            if self.stored is None:
                await to_thread(write_quarantine, self._data_dir, quarantine)
        except FatalError as error:
            # The next start would not know of the quarantine, so it is safer to keep running.
            log.error("%s; do not restart this member in its cluster", error)
        if quarantine.is_rolled_back:
            reason = _explain(quarantine)
            self._fail(RolledBackError(reason.cause, reason.remedy))

    async def stop(self) -> None:
        """Wait for a write in progress, which must not outlast the directory's lock."""
        if self._task is not None:
            await self._task
