"""The problems that a member can see by itself, although it serves.

Each rule reads what the metrics read, with the threshold of its alert in `monitoring/alerts.yml`.
Rates over time are left to Prometheus.
"""

import time
from collections.abc import Iterator
from typing import Final

from etcdpy.base.condition import SOUND, State
from etcdpy.base.go.durations import NS_PER_S, format_duration
from etcdpy.base.loops import running_loop
from etcdpy.base.manual import MANUAL
from etcdpy.base.problems import CRITICAL, WARNING, Name, Problem
from etcdpy.cluster.membership.clocks import DIFFERENCE_MAX_NS
from etcdpy.consensus.messages import Role
from etcdpy.server.engine.disk_space import UNLIMITED_BYTES_MIN, Room
from etcdpy.server.monitoring import memory_use, process_stats
from etcdpy.server.monitoring.metrics.sources import MetricSources
from etcdpy.server.settings.config import Config
from etcdpy.tree.stored_membership import cluster_size, list_members

#: How long a state that often passes by itself must last to be a problem.
BRIEF_S: Final = 60.0
#: How long a missing backup or a backlog must last to be serious.
LASTING_S: Final = 300.0

#: A follower that lacks more entries than this is far behind the leader.
_LAG_ENTRIES_MAX: Final = 5000
_HOUR_S: Final = 3600.0
_DAY_S: Final = 24 * _HOUR_S


def _see(runbook: str) -> str:
    return f"see {MANUAL}/runbooks/{runbook}.md"


class ProblemRules:
    """Call `find` regularly, because some states count only when they last."""

    def __init__(self, config: Config, sources: MetricSources) -> None:
        self._config = config
        self._sources = sources
        self._name = config.name
        #: When each state began that the latest `find` saw, and the same for the `find` before it.
        self._began_s: dict[str, float] = {}
        self._previous_s: dict[str, float] = {}
        sources.writes.late_s = None  # the start may have waited for a quorum

    def find(self) -> Iterator[Problem]:
        """Yield the current problems."""
        self._previous_s, self._began_s = self._began_s, {}
        sources = self._sources
        names = {
            member.id: member.name or f"{member.id:x}" for member in list_members(sources.tree)
        }
        yield from self._check_peers(names)
        yield from self._check_flags(names)
        yield from self._check_clocks(names)
        yield from self._check_writes()
        yield from self._check_backup()
        yield from self._check_space()
        yield from self._check_files()
        yield from self._check_audit_log()
        yield from self._check_load()
        if sources.certificates is not None:
            yield from sources.certificates.find_problems(self._name)

    def _has_lasted(self, state: str, duration_s: float) -> bool:
        """Record that a state holds now, and return whether it has held for so long."""
        now_s = running_loop().time()
        began_s = self._began_s[state] = self._previous_s.get(state, now_s)
        return now_s - began_s >= duration_s

    def _check_peers(self, names: dict[int, str]) -> Iterator[Problem]:
        sources = self._sources
        raft = self._sources.raft
        for member_id in sorted(names.keys() - {sources.member_id}):
            progress = raft.progress.get(member_id) if raft.role is Role.LEADER else None
            if not sources.transport.is_active(member_id):
                cause = f"{self._name} has no connection to {names[member_id]}"
                if self._has_lasted(cause, BRIEF_S):
                    yield Problem(Name.NETWORK, cause, _see("network"))
            elif progress is not None and raft.last_index - progress.match > _LAG_ENTRIES_MAX:
                cause = f"{names[member_id]} stays far behind the leader"
                if self._has_lasted(cause, LASTING_S):
                    yield Problem(Name.OVERLOAD, cause, _see("slow-disk"))
        # The report cannot see this until the cluster has stored its size.
        if not cluster_size(sources.tree) and len(raft.conf.voters) < self._config.cluster_size:
            yield Problem(Name.SIZE, "there are fewer voters than --cluster-size", "start the rest")

    def _check_flags(self, names: dict[int, str]) -> Iterator[Problem]:
        transport = self._sources.transport
        flags = {
            peer.member_id: peer.incoming.flags
            for peer in transport.peers
            if peer.incoming is not None and peer.member_id in names
        }
        for flag, is_own in transport.identity.flags:
            others = sorted(
                member_id for member_id in flags if (flag, not is_own) in flags[member_id]
            )
            if is_own or not others:  # only the members that lack the flag report the difference
                continue
            cause = f"{self._name} runs without --{flag}, unlike {names[others[0]]}"
            name = Name.BACKUP if flag == "backup-url" else Name.ACCESS
            is_unshipped = name is Name.BACKUP and self._sources.raft.role is Role.LEADER
            severity = CRITICAL if is_unshipped and self._has_lasted(flag, LASTING_S) else WARNING
            yield Problem(name, cause, "give all members the same setting", severity)

    def _check_clocks(self, names: dict[int, str]) -> Iterator[Problem]:
        """Name each clock that differs from at least half of all clocks."""
        clocks = self._sources.clocks.differences_ns | {self._sources.member_id: 0}
        for member_id in sorted(clocks.keys() & names.keys()):
            distances = sorted(abs(clocks[member_id] - other) for other in clocks.values())
            median_ns = distances[len(distances) // 2]
            if median_ns > DIFFERENCE_MAX_NS:
                off = format_duration(round(median_ns / NS_PER_S) * NS_PER_S)
                cause = f"the clock of {names[member_id]} differs from the others by {off}"
                yield Problem(Name.CLOCK, cause, "repair the time synchronisation (NTP)")

    def _check_writes(self) -> Iterator[Problem]:
        writes = self._sources.writes
        state = self._sources.condition.current.state
        if state not in (*SOUND, State.BACKUP_FAILING) and self._has_lasted("outage", BRIEF_S / 2):
            writes.late_s = None  # the condition is reported instead, and ends without a write
        first_s, last_s = writes.late_s or (0.0, 0.0)
        # The problem stays for 15 minutes after the last late write, so that a cron job sees it.
        # It must end even without a fast write, because the clients may have moved elsewhere.
        if last_s - first_s >= BRIEF_S and running_loop().time() - last_s < _HOUR_S / 4:
            cause = f"writes through {self._name} keep timing out or taking too long"
            yield Problem(Name.OVERLOAD, cause, _see("slow-disk"))

    def _check_backup(self) -> Iterator[Problem]:
        if (shipper := self._sources.shipper) is None:
            return
        status = shipper.status()
        remedy = _see("backup-target")
        if shipper.has_other_key:
            cause = f"the backup did not begin with the --backup-key-file of {self._name}"
            yield Problem(Name.BACKUP, cause, remedy)
        if wipe := shipper.counters.wipe:
            wiped_s, _ = wipe
            if running_loop().time() - wiped_s < _HOUR_S:
                cause = f"{status.url} has lost its history, or was not mounted on {self._name}"
                yield Problem(Name.BACKUP, cause, remedy)
        if not status.is_shipping:
            if shipper.access.is_accessible is False:
                cause = f"{self._name} cannot use {status.url}, and would fail to ship the backup"
                yield Problem(
                    Name.BACKUP, cause, f"check that it is mounted or reachable; {remedy}"
                )
            elif shipper.access.is_behind:
                cause = f"recent writes do not reach {status.url} as {self._name} sees it"
                advice = "check that the leader has mounted the same share, and can write to it"
                yield Problem(Name.BACKUP, cause, f"{advice}; {remedy}")
            return
        if (behind_s := max(status.lag_s, shipper.failing_s)) > BRIEF_S:
            cause = f"the backup is failing or behind, by {behind_s // 60:.0f} min"
            yield Problem(Name.BACKUP, cause, remedy, CRITICAL if behind_s > LASTING_S else WARNING)
        unverified_s = time.time() - shipper.counters.verified_ms / 1000
        is_unverified = unverified_s > 2 * _DAY_S
        if is_unverified and self._has_lasted("unverified", 2 * _HOUR_S):
            yield Problem(Name.BACKUP, "the backup has not been read back", remedy, CRITICAL)

    def _check_space(self) -> Iterator[Problem]:
        sources = self._sources
        remedy = _see("free-space")
        for flag, used, limit in (
            ("quota-keys", sources.tree.usage.keys, sources.quota.keys_max),
            ("quota-bytes", sources.tree.usage.size_bytes, sources.quota.bytes_max),
            ("quota-backend-bytes", sources.keys_size.in_use, sources.keys_quota_bytes),
        ):
            if 0 < memory_use.SCARCE_RATIO * limit < used:
                cause = f"{self._name} uses {used / limit:.0%} of --{flag}"
                yield Problem(Name.QUOTA, cause, f"delete keys, or raise the quota; {remedy}")
        disk = sources.disk_space
        is_low = disk.room is Room.LOW or any(
            volume.free_bytes < min(volume.capacity_bytes // 10, UNLIMITED_BYTES_MIN)
            for volume in disk.volumes.values()
        )
        if is_low and disk.room < Room.FULL:
            cause = f"the disk of {self._name} is nearly full"
            yield Problem(Name.DISK, cause, f"free disk space; {remedy}")
        files = sources.kv_machine.store.engine.files
        dead_bytes_max = max(256 << 20, sum(file.size_bytes for file in files) // 2)
        cause = f"{self._name} does not release the disk space of compacted versions"
        is_unreleased = sum(file.dead_bytes for file in files) > dead_bytes_max
        if is_unreleased and self._has_lasted(cause, _HOUR_S / 2):
            yield Problem(Name.DISK, cause, remedy)

    def _check_files(self) -> Iterator[Problem]:
        sources = self._sources
        if sources.unreadable:
            cause = f"{self._name} has damaged values that it could not repair"
            severity = CRITICAL if self._has_lasted(cause, BRIEF_S) else WARNING
            yield Problem(Name.DAMAGE, cause, _see("replace-a-member"), severity)
        cause = f"{self._name} has not finished checking its files for two weeks"
        is_overdue = 0 < sources.scrub.completed_s < time.time() - 14 * _DAY_S
        if is_overdue and self._has_lasted(cause, 6 * _HOUR_S):
            yield Problem(Name.DAMAGE, cause, _see("slow-disk"))
        if sources.healer.advice:
            yield Problem(Name.OLD_DATA, f"{self._name}: {sources.healer.advice}")

    def _check_audit_log(self) -> Iterator[Problem]:
        audit = self._sources.audit_log
        if audit is None:
            return
        cause = f"{self._name} cannot write its audit log"
        failure = audit.file.failure
        if failure is not None:
            yield Problem(Name.AUDIT_LOG, f"{cause}: {failure.cause}", failure.remedy)
        elif audit.waiting_bytes() > 4 << 20 and self._has_lasted(cause, BRIEF_S):
            remedy = "check its disk, or the program that reads it"
            yield Problem(Name.AUDIT_LOG, f"{cause} fast enough", remedy)

    def _check_load(self) -> Iterator[Problem]:
        yield from memory_use.check(self._name, *memory_use.measure())
        cause = f"{self._name} has over 1,000 pending writes"
        if self._sources.applier.pending_count > 1000 and self._has_lasted(cause, BRIEF_S):
            yield Problem(Name.OVERLOAD, cause, _see("overload"))
        cause = f"{self._name} uses over 80% of its file descriptors"
        count = process_stats.find_descriptor_count()
        count_max = process_stats.descriptors_max()
        is_scarce = 0 < memory_use.SCARCE_RATIO * count_max < (count or 0)
        if is_scarce and self._has_lasted(cause, LASTING_S):
            yield Problem(Name.OVERLOAD, cause, _see("overload"))
