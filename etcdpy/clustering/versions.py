"""The cluster version: the lowest release among all members, agreed through the log.

So members are upgraded one by one: nothing new is proposed before every member has it.  The leader
proposes, from what its peers said when they connected; every member says when it changes.
Source: spec/v2/cluster.md sections 3 and 6.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

from etcdpy import PEER_VERSION
from etcdpy.base.errors import EtcdError, FatalError
from etcdpy.base.logs import NOTICE
from etcdpy.base.releases import MIN_CLUSTER_VERSION, parse_release, without_patch
from etcdpy.base.tasks import spawn_restarting

log = logging.getLogger("etcdpy.etcdserver")
membership_log = logging.getLogger("etcdpy.etcdserver.membership")
api_log = logging.getLogger("etcdpy.etcdserver.api")

#: How often the leader looks whether all members are newer; etcd's number.
MONITOR_INTERVAL_S = 5.0
#: How often a cluster without a version is looked at, and how long the leader of one waits for
#: members that have not said theirs yet.
DECISION_INTERVAL_S = 0.1
DECISION_WAIT_S = 1.0


def lowest(releases: Sequence[str]) -> str | None:
    """Return the cluster version of members with these releases, None if one is unknown."""
    found = [release for release in map(parse_release, releases) if release is not None]
    if not found or len(found) < len(releases):
        return None
    return f"{min(found).major}.{min(found).minor}.0"


@dataclass
class VersionMonitor:
    """Watches over the cluster version as long as the member lives."""

    current: Callable[[], str | None]
    is_leader: Callable[[], bool]
    releases: Callable[[], Sequence[str]]  # of all members, empty where unknown
    agree: Callable[[str], Awaitable[object]]  # proposes a version
    on_fatal: Callable[[FatalError], None]
    _task: asyncio.Task[None] | None = None

    def __post_init__(self) -> None:
        self._logged = self.current()

    def start(self) -> None:
        """Begin to watch."""
        if self._logged is not None:
            self._enable(self._logged)
        self._task = spawn_restarting(self._run, "cluster version monitor")

    def stop(self) -> None:
        """End it."""
        if self._task is not None:
            self._task.cancel()

    async def _run(self) -> None:
        await self._decide()
        while True:
            self._log_change()
            await self._raise_if_all_can()
            self._log_change()
            await asyncio.sleep(MONITOR_INTERVAL_S)

    async def _decide(self) -> None:
        """Wait until there is a version; as leader, set it."""
        waited_s = 0.0
        while self.current() is None:
            decided = lowest(self.releases()) if self.is_leader() else None
            if decided is None and self.is_leader() and waited_s > DECISION_WAIT_S:
                decided = MIN_CLUSTER_VERSION
            if decided is not None:
                log.info("setting up the initial cluster version to %s", without_patch(decided))
                await self._propose(decided)
            else:
                waited_s += DECISION_INTERVAL_S
                await asyncio.sleep(DECISION_INTERVAL_S)

    async def _raise_if_all_can(self) -> None:
        """As leader, raise the version when every member is newer."""
        version = self.current()
        decided = lowest(self.releases()) if self.is_leader() else None
        if version is None or decided is None or not _is_newer(decided, version):
            return
        log.info("updating the cluster version %s", _from_to(version, decided))
        await self._propose(decided)

    async def _propose(self, version: str) -> None:
        try:
            await self.agree(version)
        except EtcdError as error:
            log.error("error updating cluster version (%s)", error.cause.decode())
            await asyncio.sleep(DECISION_INTERVAL_S)

    def _log_change(self) -> None:
        version = self.current()
        if version is None or version == self._logged:
            return
        if self._logged is None:
            words = f"set the initial cluster version to {without_patch(version)}"
        else:
            words = f"updated the cluster version {_from_to(self._logged, version)}"
        membership_log.log(NOTICE, "%s", words)
        self._logged = version
        self._enable(version)

    def _enable(self, version: str) -> None:
        """Say what the members can do by now, unless this one is older than all of them."""
        if _is_newer(version, PEER_VERSION):
            self.on_fatal(
                FatalError(
                    f"cluster cannot be downgraded (current version: {PEER_VERSION} is lower"
                    f" than determined cluster version: {without_patch(version)})."
                )
            )
            return
        api_log.info("enabled capabilities for version %s", without_patch(version))


def _from_to(old: str, new: str) -> str:
    return f"from {without_patch(old)} to {without_patch(new)}"


def _is_newer(version: str, other: str) -> bool:
    """Tell whether one release is later than another, patches aside."""
    found, other_found = parse_release(version), parse_release(other)
    assert found is not None
    assert other_found is not None
    return found[:2] > other_found[:2]
