"""Upgrades the cluster's feature level, on the leader, once every member supports a higher one.

Each member reports the feature level that it supports in the handshakes of its current connections.
A disconnected member could return with an older release, so it blocks the upgrade. That includes
learners and members that were added but have not started.

A new cluster is the exception, because a majority of its members must be able to serve v3. It goes
to `FOUNDING_LEVEL` without the members that have not started. With `--join`, every founder has
responded to a join request, so it goes to `SELF_HEALING` without any that are disconnected. It can
then replace a founder that has lost its disk.
"""

import asyncio
import logging
from collections.abc import Callable, Collection
from typing import Any

from etcdpy.base.errors import EtcdError
from etcdpy.base.levels import LATEST, LEVEL_V2, SELF_HEALING, V3_ENGINE
from etcdpy.base.loops import sleep
from etcdpy.base.tasks import spawn_restarting
from etcdpy.cluster.apply.level import NUMBER, Level, LevelUpgrade, encode
from etcdpy.cluster.apply.proposer import Proposer
from etcdpy.consensus.messages import Role
from etcdpy.consensus.status import Status

log = logging.getLogger("etcdpy.etcdserver")

#: How often the leader checks the feature levels that the members support.
POLL_INTERVAL_S = 0.5
#: The level of version 0.1.0, so that a late member of `--initial-cluster` may still run it.
FOUNDING_LEVEL = V3_ENGINE
#: How long a new cluster waits for all its members, which may announce a lower level.
FOUNDERS_WAIT_S = 1.0
#: How long, and how often, a new member checks for the first upgrade before it reports ready.
FIRST_UPGRADE_TIMEOUT_S = 5.0
FIRST_POLL_INTERVAL_S = 0.02


def find_upgrade(level: Level, status: Status, known: Collection[int]) -> LevelUpgrade | None:
    """Return the upgrade that this member should propose now, or None.

    `known` holds the feature level that each member supports, or 0 if it is not connected.
    """
    if status.role is not Role.LEADER or not known or min(known) <= level.current:
        return None
    return LevelUpgrade(min(known), status.term)


class LevelUpgrader:
    """A background task that upgrades the cluster's feature level as soon as possible."""

    def __init__(
        self,
        level: Level,
        status: Status,
        known: Callable[[int], Collection[int]],
        proposer: Proposer,
        is_founded_by_join: Callable[[], bool] = lambda: False,
    ) -> None:
        """`known` is `Cluster.levels`, which returns the level that each member supports.

        Its argument is the level to assume for a member that has never started.

        `is_founded_by_join` returns whether the cluster is new and this member has `--join`.
        """
        self._is_founded_by_join = is_founded_by_join
        self._founders_level = 0  # what a disconnected founder supports, if that is known
        self._level = level
        self._status = status
        self._known = known
        self._proposer = proposer
        self._started_s = 0.0  # on the loop's clock
        self._task: asyncio.Task[None] | None = None

    async def start(self) -> None:
        """Upgrade the feature level now if possible, then keep checking in the background.

        A single-member cluster is at the latest feature level when this returns, and a new cluster
        serves v3 unless a member prevents that.
        """
        self._started_s = asyncio.get_running_loop().time()
        self._founders_level = SELF_HEALING if self._is_founded_by_join() else 0
        await self._poll()
        while self._is_first_upgrade_due() and self._age_s() < FIRST_UPGRADE_TIMEOUT_S:
            await sleep(FIRST_POLL_INTERVAL_S)
            await self._poll()
        self._task = spawn_restarting(self._run, "feature level upgrade")

    def stop(self) -> None:
        """Stop the background task."""
        if self._task is not None:
            self._task.cancel()

    def _age_s(self) -> float:
        return asyncio.get_running_loop().time() - self._started_s

    def _founding_levels(self) -> Collection[int]:
        """Return the level that each member of a new cluster counts as supporting."""
        known = self._known(0)
        if any(0 < level < self._founders_level for level in known):
            self._founders_level = 0  # a founder has a lower --max-feature-level
        if self._founders_level:
            return [level or self._founders_level for level in known]
        return self._known(FOUNDING_LEVEL)

    def _is_first_upgrade_due(self) -> bool:
        if self._level.current != LEVEL_V2:
            return False
        return min(self._founding_levels(), default=0) > LEVEL_V2

    def _find_upgrade(self) -> LevelUpgrade | None:
        is_founding = self._level.current == LEVEL_V2 and self._age_s() > FOUNDERS_WAIT_S
        known = self._founding_levels() if is_founding else self._known(0)
        return find_upgrade(self._level, self._status, known)

    async def _run(self) -> None:
        while self._level.current < LATEST:
            await sleep(POLL_INTERVAL_S)
            await self._poll()

    async def _poll(self) -> None:
        """As leader, propose upgrades up to the highest feature level that all members support."""
        while (command := self._find_upgrade()) is not None:
            applied: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
            try:
                self._proposer.propose(NUMBER, command, encode(command), applied)
                await applied
            except EtcdError as error:
                log.error("failed to raise the cluster's feature level (%s)", error.cause.decode())
                await sleep(POLL_INTERVAL_S)
