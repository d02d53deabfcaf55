"""Upgrades the cluster's feature level, on the leader, once every member supports a higher one.

Each member reports the feature level that it supports in the handshakes of its current connections.
A disconnected member could return with an older release, so it blocks the upgrade. That includes
learners and members that were added but have not started.
"""

import asyncio
import logging
from collections.abc import Callable, Collection
from typing import Any

from etcdpy.base.errors import EtcdError
from etcdpy.base.levels import LATEST
from etcdpy.base.tasks import spawn_restarting
from etcdpy.consensus.messages import Role
from etcdpy.consensus.status import Status
from etcdpy.replica.level import NUMBER, Level, LevelUpgrade, encode
from etcdpy.replica.proposer import Proposer

log = logging.getLogger("etcdpy.etcdserver")

#: How often the leader checks the feature levels that the members support.
POLL_INTERVAL_S = 0.5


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
        self, level: Level, status: Status, known: Callable[[], Collection[int]], proposer: Proposer
    ) -> None:
        """`known` returns each member's supported feature level, or 0 if it is not connected."""
        self._level = level
        self._status = status
        self._known = known
        self._proposer = proposer
        self._task: asyncio.Task[None] | None = None

    async def start(self) -> None:
        """Upgrade the feature level now if possible, then keep checking in the background.

        A single-member cluster is at the latest feature level when this returns.
        """
        await self._poll()
        self._task = spawn_restarting(self._run, "feature level upgrade")

    def stop(self) -> None:
        """Stop the background task."""
        if self._task is not None:
            self._task.cancel()

    async def _run(self) -> None:
        while self._level.current < LATEST:
            await asyncio.sleep(POLL_INTERVAL_S)
            await self._poll()

    async def _poll(self) -> None:
        """As leader, propose upgrades up to the highest feature level that all members support."""
        while (command := find_upgrade(self._level, self._status, self._known())) is not None:
            applied: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
            try:
                self._proposer.propose(NUMBER, command, encode(command), applied)
                await applied
            except EtcdError as error:
                log.error("failed to raise the cluster's feature level (%s)", error.cause.decode())
                await asyncio.sleep(POLL_INTERVAL_S)
