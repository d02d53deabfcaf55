"""The parts of a running member that serve and compare its replicated state."""

from collections.abc import Callable
from typing import NamedTuple

from etcdpy.consensus.status import Status
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.peers.transport import PeerTransport
from etcdpy.replica.apply import EntryApplier
from etcdpy.replica.level import Level
from etcdpy.replica.snapshot_taking import Snapshotter
from etcdpy.startup.bootstrap import InitialState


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
