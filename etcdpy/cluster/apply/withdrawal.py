"""Acts on Raft's decision to withdraw this member from its cluster (`consensus.comparison`).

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
from etcdpy.consensus.messages import Withdrawal
from etcdpy.consensus.status import Status
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.markers.quarantine_marker import (
    find_withdrawal,
    remove_withdrawal,
    write_withdrawal,
)

log = logging.getLogger("etcdpy.etcdserver")


def describe(withdrawal: Withdrawal) -> str:
    """Return the cause and the remedy, for the operator."""
    return _explain(withdrawal).text


def _explain(withdrawal: Withdrawal) -> Reason:
    if withdrawal.is_rolled_back:
        return Reason(
            State.SUSPENDED,
            f"{withdrawal.evidence}: this member has acknowledged entries that are missing from its"
            " data directory, which happens if an older copy was restored",
            f"the leader has them, so stop it, {SAVE_FIRST} remove this member from the"
            " cluster and add it again with an empty data directory;"
            f" see {MANUAL}/runbooks/replace-a-member.md",
        )
    return Reason(
        State.SUSPENDED,
        f"it has withdrawn because its log conflicts with the leader's ({withdrawal.evidence})",
        f"it may hold the only copy of acknowledged writes, so stop it, {SAVE_FIRST} replace the"
        f" member; see {MANUAL}/runbooks/salvage.md",
    )


class WithdrawalHandler:
    """Stores a withdrawal, and suspends the member or, if it was rolled back, makes it exit."""

    def __init__(
        self,
        data_dir: DataDir,
        *,
        is_forced: bool,
        condition: Condition,
        fail: Callable[[FatalError], None],
    ) -> None:
        """`is_forced` means that the operator has made this member's log that of a new cluster.

        Raises: FatalError on a disk error.
        """
        if is_forced:
            remove_withdrawal(data_dir)
        #: The withdrawal from before this start, for `RaftConfig`.
        self.stored = find_withdrawal(data_dir)
        self._data_dir = data_dir
        self._condition = condition
        self._fail = fail
        self._task: asyncio.Task[None] | None = None
        self._has_warned = False

    def handle(self, withdrawal: Withdrawal) -> None:
        """Act on the withdrawal that Raft reports. Later calls do nothing."""
        if self._task is not None:
            return
        if not withdrawal.is_rolled_back:
            self._condition.report("withdrawal", _explain(withdrawal))
        self._task = spawn(self._store(withdrawal), "withdrawal")

    def check(self, status: Status) -> None:
        """Warn once about a conflict that Raft does not act on. Call this regularly."""
        if not self._has_warned and (conflict := status.ignored_conflict):
            self._has_warned = True
            log.warning(
                "ignoring peer %x, whose log does not match this one (%s); if this member does not"
                " become ready, run 'etcdpy salvage' on both before replacing either",
                *conflict,
            )

    async def _store(self, withdrawal: Withdrawal) -> None:
        try:
            if self.stored is None:
                await to_thread(write_withdrawal, self._data_dir, withdrawal)
        except FatalError as error:
            # The next start would know nothing, so a member that keeps running is the safer one.
            log.error("%s; do not restart this member in its cluster", error)
        if withdrawal.is_rolled_back:
            self._fail(RolledBackError(describe(withdrawal)))

    async def stop(self) -> None:
        """Wait for a write in progress, which must not outlast the directory's lock."""
        if self._task is not None:
            await self._task
