"""The components of a member from which the metrics are read."""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence, Sized
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Protocol

from etcdpy.base.condition import Condition
from etcdpy.base.histograms import Histogram
from etcdpy.base.reported_version import ReportedVersion
from etcdpy.cluster.apply.applier import EntryApplier
from etcdpy.cluster.apply.linearizer import Linearizer
from etcdpy.cluster.apply.write_queue import WriteQueue
from etcdpy.cluster.membership.clocks import ClockDriftMonitor
from etcdpy.cluster.membership.journal import Journal
from etcdpy.cluster.peers.peer import Peer
from etcdpy.cluster.peers.transport import PeerTransport
from etcdpy.cluster.snapshots.taking import Snapshotter
from etcdpy.consensus.driver import Driver
from etcdpy.consensus.status import Status
from etcdpy.http.grpc.server import GrpcServer
from etcdpy.http.server import Server
from etcdpy.http.usage.limits import RateLimiter
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.server.access.v2.authorizer import Authorizer
from etcdpy.server.credentials.passwords import Passwords
from etcdpy.server.engine.disk_space import DiskSpace
from etcdpy.server.engine.rewriter import Rewriter
from etcdpy.server.engine.scrubbing import ScrubStats
from etcdpy.server.monitoring.disk import DiskStats
from etcdpy.server.monitoring.metrics.exposition import Values
from etcdpy.server.monitoring.pauses import GcMonitor, LoopMonitor
from etcdpy.server.monitoring.problem_list import ProblemList
from etcdpy.server.replica.db_size import DbSize
from etcdpy.server.v2.quota import Quota
from etcdpy.server.v2.stats import ServerStats
from etcdpy.server.v2.traffic import Traffic
from etcdpy.server.v3.services import Queues
from etcdpy.store.damage import RepairKind
from etcdpy.store.storage import Storage
from etcdpy.tree.tree import Tree

if TYPE_CHECKING:
    from etcdpy.server.audit.log import AuditLog
    from etcdpy.server.backup.shipping.shipper import Shipper
    from etcdpy.server.monitoring.certificates import CertificateMonitor


@dataclass(slots=True, eq=False, repr=False)
class Probes:
    """The results of health checks."""

    healthy_count: int = 0
    unhealthy_count: int = 0
    last: dict[tuple[str, str], int] = field(default_factory=dict)  # 1 if the last check passed
    checks: Counter[tuple[str, ...]] = field(default_factory=Counter)

    def record(self, page: str, name: str, *, has_passed: bool) -> None:
        """Record the result of one `/livez` or `/readyz` check."""
        self.last[name, page] = int(has_passed)
        self.checks[name, "success" if has_passed else "error", page] += 1


class _JoinRequest(Protocol):
    @property
    def name(self) -> str: ...
    @property
    def peer_urls(self) -> tuple[str, ...]: ...


class _WaitingJoiner(Protocol):
    @property
    def request(self) -> _JoinRequest: ...
    @property
    def reason(self) -> str: ...


class HealerView(Protocol):
    """What the activity report reads of `healing.healer.Healer`, which is in a higher layer."""

    @property
    def joiners(self) -> Sequence[_WaitingJoiner]:
        """The joiners that have asked this member recently and still wait."""

    @property
    def advice(self) -> str:
        """What an operator must do about the files that a repair has kept, or ""."""

    def explain(self) -> Mapping[int, str]:
        """Return, on the leader, what each member that is not a working voter waits for."""


@dataclass(frozen=True, slots=True, kw_only=True, eq=False, repr=False)
class MetricSources:
    """The sources of a member's metrics. Fields with a default exist only for monitoring."""

    member_id: int
    condition: Condition
    reported: ReportedVersion
    driver: Driver
    storage: Storage
    transport: PeerTransport
    tree: Tree
    kv_machine: KVStateMachine
    keys_size: DbSize
    keys_quota_bytes: int
    rewriter: Rewriter
    scrub: ScrubStats
    applier: EntryApplier
    writes: WriteQueue
    linearizer: Linearizer
    snapshotter: Snapshotter
    stats: ServerStats
    disk: DiskStats
    repairs: Counter[RepairKind]
    unreadable: Sized  # the damaged versions that could not be repaired
    disk_space: DiskSpace
    journal: Journal
    healer: HealerView
    clocks: ClockDriftMonitor
    quota: Quota
    authorizer: Authorizer
    v3_passwords: Passwords
    limits: Mapping[str, int]  # by flag name
    shipper: Shipper | None = None  # only with `--backup-url`
    audit_log: AuditLog | None = None  # only with `--audit-log`
    limiter: RateLimiter | None = None  # only if a client has a rate limit
    certificates: CertificateMonitor | None = None  # only with TLS
    features: frozenset[str] = frozenset()  # the feature gates that are in effect
    # The gRPC server of the client port, and the internal one that the JSON gateway, locks and
    # elections call.
    grpc_servers: list[GrpcServer] = field(default_factory=list)
    v3_queues: list[Queues] = field(default_factory=list)  # empty until the services exist
    servers: dict[str, Server] = field(default_factory=dict)  # by listener: client, metrics, peer
    problems: ProblemList = field(default_factory=ProblemList)
    traffic: Traffic = field(default_factory=Traffic)
    probes: Probes = field(default_factory=Probes)
    loop: LoopMonitor = field(default_factory=LoopMonitor)
    collector: GcMonitor = field(default_factory=GcMonitor)

    @property
    def id(self) -> str:
        """The member's ID in hexadecimal."""
        return f"{self.member_id:x}"

    @property
    def raft(self) -> Status:
        """The member's Raft status."""
        return self.driver.status


def by_peer(read: Callable[[Peer], int | Histogram]) -> Callable[[MetricSources], Values]:
    """Return a function that applies `read` to each peer, labelled with the peer's ID."""
    return lambda member: {f"{p.member_id:x}": read(p) for p in member.transport.peers}
