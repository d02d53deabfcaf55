"""Builds the components that compare a member's state with its peers', and serve it to them."""

from collections.abc import Callable

from etcdpy.base.errors import FatalError
from etcdpy.healing.components import StateComponents
from etcdpy.healing.consistency import ConsistencyChecker
from etcdpy.healing.donor import Donor
from etcdpy.ops.metrics.sources import MetricSources
from etcdpy.peers.port import PeerPort
from etcdpy.run.replica import Replica
from etcdpy.settings.config import Config
from etcdpy.startup.bootstrap import InitialState
from etcdpy.v3.backend import Backend


def make_port_and_checker(
    config: Config,
    start: InitialState,
    replica: Replica,
    v3: Backend,
    sources: MetricSources,
    *,
    suspend: Callable[[str], None],
    fail: Callable[[FatalError], None],
) -> tuple[PeerPort, ConsistencyChecker]:
    """Return the handler of the /raft routes, and the checker. The v3 services must exist."""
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
    port = PeerPort(replica.transport, replica.received, fail, Donor(parts, fail).serve)
    return port, ConsistencyChecker(config, parts, v3, sources.journal, suspend=suspend, fail=fail)
