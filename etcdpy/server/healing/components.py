"""The parts of a running member that serve and compare its replicated state."""

from collections.abc import Callable
from typing import NamedTuple

from etcdpy.cluster.apply.applier import EntryApplier
from etcdpy.cluster.apply.level import Level
from etcdpy.cluster.peers.transport import PeerTransport
from etcdpy.cluster.snapshots.taking import Snapshotter
from etcdpy.consensus.status import Status
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.server.bootstrap.bootstrap import InitialState


class StateComponents(NamedTuple):
    """What `Donor` and `ConsistencyChecker` use."""

    start: InitialState
    status: Status
    level: Level
    transport: PeerTransport
    kv_machine: KVStateMachine
    applier: EntryApplier
    snapshotter: Snapshotter
    is_suspended: Callable[[], bool]
