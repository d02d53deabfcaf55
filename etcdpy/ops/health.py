"""Health: what probes are told, be it of the member alone or of the cluster behind it.

`/health` is one question with one reason; `/livez` and `/readyz` are lists of checks.  A check that
fails says so once in the log, for who restarts a member wants to know why.
Source: the `/health`, `/livez` and `/readyz` of etcd 3.5.30.
"""

import asyncio
import logging
from collections.abc import Collection
from typing import Final

from etcdpy.base.error_texts import TIMED_OUT
from etcdpy.base.errors import EtcdError
from etcdpy.mvcc.alarms import ALARM_NAMES, CORRUPT, NOSPACE, format_alarm
from etcdpy.ops.metrics.parts import Parts

log = logging.getLogger("etcdpy.etcdserver.api.etcdhttp")

#: How long `/health` waits for the quorum: etcd's number where it has the v2 API.
HEALTH_TIMEOUT_S = 1.0


class Health:
    """How one member is, on its loop."""

    def __init__(self, parts: Parts) -> None:
        self._parts = parts

    async def find_problem(
        self, excluded_alarms: Collection[str] = (), *, is_local: bool = False
    ) -> str:
        """Return why the member is not healthy, in etcd's words; empty where it is.

        `is_local` asks for the member alone, whoever else can be reached.
        """
        probes = self._parts.probes
        trouble = self._find_alarm(excluded_alarms)
        if not trouble and not is_local:
            trouble = await self._find_trouble_of_cluster()
        if trouble:
            probes.unhealthy_count += 1
        else:
            probes.healthy_count += 1
            self._parts.tree.stats.gets_success += 1  # the probe is a read
        return trouble

    def _find_alarm(self, excluded: Collection[str]) -> str:
        """Return what alarm is on: of this member's tree, or of v3's keys."""
        quota = self._parts.quota
        quota.check()
        alarms = self._parts.keys.store.alarms.find()
        if quota.exceeded:
            alarms.insert(0, (NOSPACE, self._parts.member_id))
        for alarm in alarms:
            name = ALARM_NAMES.get(alarm[0], "UNKNOWN")
            if name not in excluded:
                log.warning("/health error due to %s", format_alarm(alarm))
                return f"ALARM {name}"
            log.debug("/health excluded alarm %s", format_alarm(alarm))
        return ""

    async def _find_trouble_of_cluster(self) -> str:
        if self._parts.raft.leader_id == 0:
            log.warning("/health error; no leader (status code 503)")
            return "RAFT NO LEADER"
        try:
            await asyncio.wait_for(self._parts.linearizer.read(), HEALTH_TIMEOUT_S)
        except TimeoutError:
            self._parts.linearizer.failed_count += 1
            cause = TIMED_OUT.decode()
        except EtcdError as error:
            cause = error.cause.decode()
        else:
            return ""
        log.warning("/health error; QGET failed %s (status code 503)", cause)
        return f"RANGE ERROR:{cause}"

    async def check(self, page: str, name: str) -> str:
        """Return what is wrong by one check of `livez` or `readyz`; empty where nothing is."""
        trouble = ""
        if name == "data_corruption" and self._parts.keys.store.alarms.find(CORRUPT):
            trouble = "alarm activated: CORRUPT"
        elif name == "non_learner" and self._parts.raft.is_learner:
            trouble = "not supported for learner"
        elif name == "linearizable_read":
            try:
                await self._parts.linearizer.read()
            except EtcdError as error:
                trouble = error.cause.decode()
        self._parts.probes.note(page, name, is_well=not trouble)
        if trouble:
            log.error("/%s error; %s failed: %s (status code 503)", page, name, trouble)
        return trouble


#: The checks of each page.  That a local read works is shown by the answer.
CHECKS: Final = {
    "livez": ("serializable_read",),
    "readyz": ("data_corruption", "serializable_read", "linearizable_read", "non_learner"),
}
