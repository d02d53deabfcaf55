"""Implements `Backend` for the member that the services run in.

It wraps the member's components in the interface that the v3 services use, so that the member's
start-up code does not depend on those services.
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from etcdpy.base.errors import EtcdError
from etcdpy.base.levels import V3, V3_ALARMS, V3_ENGINE, V3_USERS
from etcdpy.base.reported_version import ReportedVersion
from etcdpy.base.timers import Timers
from etcdpy.cluster.apply.applier import Outcome
from etcdpy.cluster.apply.level import Level
from etcdpy.cluster.apply.linearizer import Linearizer
from etcdpy.cluster.apply.proposer import Proposer
from etcdpy.cluster.membership.members import Cluster
from etcdpy.cluster.membership.reconfiguration import Reconfiguration
from etcdpy.cluster.peers.transport import PeerTransport
from etcdpy.consensus.status import Status
from etcdpy.http.usage.deletions import DeletionLog
from etcdpy.mvcc.command import Command
from etcdpy.mvcc.machine import NUMBER, KVStateMachine
from etcdpy.server.credentials.password_service import PasswordService
from etcdpy.server.credentials.tokens import Tokens
from etcdpy.server.v3.backend import RequestLimits, Retention, TimeSettings
from etcdpy.server.v3.compaction_runner import CompactionRunner
from etcdpy.tree.members import Member

if TYPE_CHECKING:
    from etcdpy.server.v3.audit.proposals import ProposalAudit

#: The fraction of the leader's log that a learner needs before it can be promoted.
CAUGHT_UP_FRACTION: Final = 0.9


class V3Components(NamedTuple):
    """The components of a member that the v3 services use."""

    kv_machine: KVStateMachine
    sweeper: CompactionRunner
    raft: Status
    proposer: Proposer
    linearizer: Linearizer
    cluster: Cluster
    level: Level
    transport: PeerTransport
    timers: Timers
    reconfiguration: Reconfiguration
    move_leader: Callable[[int], Awaitable[None]]  # raises ReconfigurationError
    tokens: Tokens
    secrets: PasswordService
    is_serving: Callable[[], bool]


class V3Backend:
    """The `backend.Backend` of a running member. The methods are documented there."""

    def __init__(
        self,
        cluster_id: int,
        member_id: int,
        components: V3Components,
        limits: RequestLimits,
        times: TimeSettings,
        *,
        retention: Retention,
        reported: ReportedVersion,
    ) -> None:
        self.cluster_id = cluster_id
        self.member_id = member_id
        self.limits = limits
        self.times = times
        self.retention = retention
        self.reported = reported
        self.deletions = DeletionLog()
        self.kv_machine = components.kv_machine
        self.raft = components.raft
        self.tokens = components.tokens
        self.secrets = components.secrets
        self.linearize = components.linearizer.linearize
        self.after_compaction = components.sweeper.when_done
        self.size = components.sweeper.size
        self.repeat = components.timers.repeat
        self.send_service_message = components.transport.send_service_message
        self.reconfiguration = components.reconfiguration
        self.move_leader = components.move_leader
        self.audit: ProposalAudit | None = None  # only with `--audit-log`
        self._transport = components.transport
        self._proposer = components.proposer
        self._cluster = components.cluster
        self._level = components.level
        self._is_serving = components.is_serving

    @property
    def supports_v3(self) -> bool:
        return self._level.has(V3)

    @property
    def supports_v3_users(self) -> bool:
        return self._level.has(V3_USERS)

    @property
    def supports_v3_alarms(self) -> bool:
        return self._level.has(V3_ALARMS)

    @property
    def supports_automatic_alarms(self) -> bool:
        return self._level.has(V3_ENGINE)

    @property
    def is_learner(self) -> bool:
        return self.raft.is_learner

    @property
    def is_serving(self) -> bool:
        return self._is_serving()

    def propose(self, command: Command, waiter: Outcome) -> None:
        """Replicate and apply a command. Raises: EtcdError."""
        audited = None if self.audit is None else self.audit.wrap(command, waiter)
        if audited is None:
            self._proposer.propose(NUMBER, command, command.encode(), waiter)
            return
        try:
            self._proposer.propose(NUMBER, command, command.encode(), audited)
        except EtcdError:
            audited.withdraw()
            raise

    def propose_internal(self, command: Command) -> None:
        """Propose an internal command without waiting for it. Raises: EtcdError."""
        self._proposer.propose_without_result(NUMBER, command.encode())
        if self.audit is not None:
            self.audit.record_unawaited(command)

    def set_service_message_handler(self, handler: Callable[[int, bytes], None]) -> None:
        """Register the handler for service messages from other members."""
        self._transport.on_service_message = handler

    @property
    def cluster_version(self) -> str:
        return self._cluster.version or ""

    def is_caught_up(self, member_id: int) -> bool:
        progress = self.raft.progress.get(member_id)
        return progress is not None and progress.match >= CAUGHT_UP_FRACTION * self.raft.last_index

    @property
    def bumped_revision(self) -> int:
        return self._cluster.bumped_revision

    def members(self) -> Sequence[Member]:
        return self._cluster.members
