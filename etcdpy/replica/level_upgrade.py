"""The leader's part of the level: it is raised when every member can do more.

A member counts with what it says on the connections that it has at this moment: one that is away
may come back with another release, so nothing is raised without it.  Learners count, and members
that were added and have not started.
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

#: How often the leader looks whether all members are there.
POLL_INTERVAL_S = 0.5


def find_upgrade(level: Level, at: Status, known: Collection[int]) -> LevelUpgrade | None:
    """Return what this member should propose now, None if nothing.

    `known` has the level that each member knows, 0 for one that is not connected.
    """
    if at.role is not Role.LEADER or not known or min(known) <= level.current:
        return None
    return LevelUpgrade(min(known), at.term)


class LevelUpgrader:
    """Raises the level of a cluster as soon as it can be; on one loop."""

    def __init__(
        self, level: Level, at: Status, known: Callable[[], Collection[int]], proposer: Proposer
    ) -> None:
        """`known` as in `find_upgrade`."""
        self._level = level
        self._at = at
        self._known = known
        self._proposer = proposer
        self._task: asyncio.Task[None] | None = None

    async def start(self) -> None:
        """Raise what can be raised at once, and then watch over it.

        A cluster of one member is at the latest level on return.
        """
        await self._poll()
        self._task = spawn_restarting(self._run, "feature level upgrade")

    def stop(self) -> None:
        """End it."""
        if self._task is not None:
            self._task.cancel()

    async def _run(self) -> None:
        while self._level.current < LATEST:
            await asyncio.sleep(POLL_INTERVAL_S)
            await self._poll()

    async def _poll(self) -> None:
        """As leader, raise the level for as long as there is a reason to."""
        while (command := find_upgrade(self._level, self._at, self._known())) is not None:
            applied: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
            try:
                self._proposer.propose(NUMBER, command, encode(command), applied)
                await applied
            except EtcdError as error:
                log.error("error raising the level of the cluster (%s)", error.cause.decode())
                await asyncio.sleep(POLL_INTERVAL_S)
