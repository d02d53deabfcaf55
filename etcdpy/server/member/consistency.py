"""Builds the components that compare a member's state with its peers', and serve it to them."""

from collections.abc import Callable

from etcdpy.base.errors import FatalError
from etcdpy.cluster.peers.port import PeerPort
from etcdpy.server.bootstrap.bootstrap import InitialState
from etcdpy.server.healing.components import StateComponents
from etcdpy.server.healing.consistency import ConsistencyChecker
from etcdpy.server.healing.donor import Donor
from etcdpy.server.healing.recovery import Surveyor
from etcdpy.server.member.replica import Replica
from etcdpy.server.monitoring.metrics.sources import MetricSources
from etcdpy.server.settings.config import Config
from etcdpy.server.v3.backend import Backend


def make_peer_services(
    config: Config,
    start: InitialState,
    replica: Replica,
    v3: Backend,
    sources: MetricSources,
    *,
    suspend: Callable[[str], None],
    fail: Callable[[FatalError], None],
) -> tuple[PeerPort, ConsistencyChecker, Surveyor]:
    """Return the handler of the /raft routes, the checker and the surveyor. v3 must exist."""
    parts = StateComponents(
        start,
        replica.driver.status,
        replica.level,
        replica.transport,
        replica.kv_machine,
        replica.applier,
        replica.snapshotter,
        is_suspended=lambda: sources.probes.is_suspended,
    )
    checker = ConsistencyChecker(config, parts, v3, sources.journal, suspend=suspend, fail=fail)
    donor, surveyor = Donor(parts, fail), Surveyor(config.name, parts, checker.is_diverged)
    port = PeerPort(replica.transport, replica.received, fail, donor.serve, surveyor.serve)
    return port, checker, surveyor
