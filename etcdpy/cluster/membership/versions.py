"""The cluster version, which is the lowest release of any member, replicated through the log.

This allows rolling upgrades, because no new feature is used until every member has it. The leader
proposes the version from the releases in its peers' handshakes, and every member logs each change.

Source: spec/v2/cluster.md sections 3 and 6.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

from etcdpy.base.errors import EtcdError, FatalError
from etcdpy.base.logs import NOTICE
from etcdpy.base.loops import sleep
from etcdpy.base.releases import MIN_CLUSTER_VERSION, parse_release, without_patch
from etcdpy.base.tasks import spawn_restarting
from etcdpy.base.versions import PEER_VERSION

log = logging.getLogger("etcdpy.etcdserver")
membership_log = logging.getLogger("etcdpy.etcdserver.membership")
api_log = logging.getLogger("etcdpy.etcdserver.api")

#: How often the leader checks whether all members have been upgraded, as in etcd.
MONITOR_INTERVAL_S = 5.0
#: How often a cluster without a version is checked, and how long its leader waits for members that
#: have not reported their release.
DECISION_INTERVAL_S = 0.1
DECISION_WAIT_S = 1.0


def lowest(releases: Sequence[str]) -> str | None:
    """Return the cluster version for these releases, or None if any of them is unknown."""
    parsed = [release for release in map(parse_release, releases) if release is not None]
    if not parsed or len(parsed) < len(releases):
        return None
    oldest = min(parsed)
    return f"{oldest.major}.{oldest.minor}.0"


@dataclass(eq=False, repr=False)
class VersionMonitor:
    """A background task that sets, upgrades and logs the cluster version."""

    current: Callable[[], str | None]
    is_leader: Callable[[], bool]
    releases: Callable[[], Sequence[str]]  # each member's release, or "" if unknown
    agree: Callable[[str], Awaitable[object]]  # proposes a version
    on_fatal: Callable[[FatalError], None]
    _task: asyncio.Task[None] | None = None

    def __post_init__(self) -> None:
        self._logged = self.current()

    def start(self) -> None:
        """Start the background task."""
        if self._logged is not None:
            self._enable(self._logged)
        self._task = spawn_restarting(self._run, "cluster version monitor")

    def stop(self) -> None:
        """Stop the background task."""
        if self._task is not None:
            self._task.cancel()

    async def _run(self) -> None:
        await self._decide()
        while True:
            self._log_change()
            await self._maybe_upgrade()
            self._log_change()
            await sleep(MONITOR_INTERVAL_S)

    async def _decide(self) -> None:
        """Wait until the cluster has a version, proposing one if this member is the leader."""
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
                await sleep(DECISION_INTERVAL_S)

    async def _maybe_upgrade(self) -> None:
        """As leader, upgrade the cluster version once every member runs a newer release."""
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
            await sleep(DECISION_INTERVAL_S)

    def _log_change(self) -> None:
        version = self.current()
        if version is None or version == self._logged:
            return
        if self._logged is None:
            text = f"set the initial cluster version to {without_patch(version)}"
        else:
            text = f"updated the cluster version {_from_to(self._logged, version)}"
        membership_log.log(NOTICE, "%s", text)
        self._logged = version
        self._enable(version)

    def _enable(self, version: str) -> None:
        """Log the enabled capabilities, or fail if this member is older than the cluster
        version.
        """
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
    """Return whether `version` is newer than `other`, ignoring the patch number."""
    release = parse_release(version)
    other_release = parse_release(other)
    assert release is not None
    assert other_release is not None
    return (release.major, release.minor) > (other_release.major, other_release.minor)
