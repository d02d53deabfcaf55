"""Which parts of a member the metrics are read of."""

from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from etcdpy.base.histograms import Histogram
from etcdpy.base.reported_version import ReportedVersion
from etcdpy.clustering.clocks import ClockDriftMonitor
from etcdpy.consensus.driver import Driver
from etcdpy.consensus.status import Status
from etcdpy.http.grpc.server import GrpcServer
from etcdpy.http.server import Server
from etcdpy.http.traffic import Traffic
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.ops.disk import DiskStats
from etcdpy.ops.metrics.exposition import Values
from etcdpy.ops.pauses import GcMonitor, LoopMonitor
from etcdpy.peers.peer import Peer
from etcdpy.peers.transport import PeerTransport
from etcdpy.replica.apply import EntryApplier
from etcdpy.replica.linearizer import Linearizer
from etcdpy.replica.snapshot_taking import Snapshotter
from etcdpy.store.storage import Storage
from etcdpy.tree.tree import Tree
from etcdpy.v2.auth.access import Authority
from etcdpy.v2.quota import Quota
from etcdpy.v2.stats import ServerStats
from etcdpy.v3.quota import DbSize


@dataclass(slots=True)
class Probes:
    """How health checks went."""

    healthy_count: int = 0
    unhealthy_count: int = 0
    last: dict[tuple[str, str], int] = field(default_factory=dict)  # 1 where a check was passed
    checks: Counter[tuple[str, ...]] = field(default_factory=Counter)

    def note(self, page: str, name: str, *, is_well: bool) -> None:
        """Count a check of `/livez` or `/readyz`."""
        self.last[name, page] = int(is_well)
        self.checks[name, "success" if is_well else "error", page] += 1


@dataclass(frozen=True, slots=True, kw_only=True)
class Parts:
    """What of a member is shown.  Those with a default are of no other use."""

    member_id: int
    reported: ReportedVersion
    driver: Driver
    storage: Storage
    transport: PeerTransport
    tree: Tree
    keys: KVStateMachine
    keys_size: DbSize
    keys_quota_bytes: int
    applier: EntryApplier
    linearizer: Linearizer
    snapshotter: Snapshotter
    stats: ServerStats
    disk: DiskStats
    clocks: ClockDriftMonitor
    quota: Quota
    authority: Authority
    limits: Mapping[str, int]  # by flag
    features: frozenset[str] = frozenset()  # the feature gates that are in effect
    # The client port's, and the one behind the JSON gateway, locks and elections.
    grpc_servers: list[GrpcServer] = field(default_factory=list)
    servers: dict[str, Server] = field(default_factory=dict)  # by who comes there
    traffic: Traffic = field(default_factory=Traffic)
    probes: Probes = field(default_factory=Probes)
    loop: LoopMonitor = field(default_factory=LoopMonitor)
    collector: GcMonitor = field(default_factory=GcMonitor)

    @property
    def id(self) -> str:
        """The member's id as it is shown."""
        return f"{self.member_id:x}"

    @property
    def raft(self) -> Status:
        """Where the member stands."""
        return self.driver.status


def by_peer(read: Callable[[Peer], int | Histogram]) -> Callable[[Parts], Values]:
    """Return what reads a figure of each peer, by the peer's id."""
    return lambda member: {f"{p.member_id:x}": read(p) for p in member.transport.peers}
