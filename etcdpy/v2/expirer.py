"""Expirer: has the keys removed whose time to live has ended.

The tree has no clock, so the leader proposes its own, and every member removes the same keys.
Source: spec/v2/cluster.md section 8.
"""

import asyncio
import logging

from etcdpy.base.errors import EtcdError
from etcdpy.clustering.clocks import WallClock
from etcdpy.consensus.messages import Role
from etcdpy.consensus.status import Status
from etcdpy.replica.proposer import Proposer
from etcdpy.tree import machine
from etcdpy.tree.command import Command, CommandKind, encode
from etcdpy.tree.tree import Tree
from etcdpy.tree.watch import PENDING_MAX

log = logging.getLogger("etcdpy.etcdserver")

#: How often the leader has expired nodes removed while any node has a TTL; etcd's number.
SYNC_INTERVAL_S = 0.5
#: Nodes that one SYNC removes at most.  A removal is at most two events for a watcher, and one that
#: is read is emptied after each command: so it never overflows, however many nodes expire.
SYNC_LIMIT = PENDING_MAX // 2


class Expirer:
    """Proposes a SYNC where one is due; on one loop."""

    def __init__(self, status: Status, proposer: Proposer, tree: Tree, clock: WallClock) -> None:
        self._status = status
        self._proposer = proposer
        self._tree = tree
        self._clock = clock
        self._loop = asyncio.get_running_loop()

    def sync(self) -> None:
        """As leader, have what has expired removed, on every member alike; see to the clock."""
        self._clock.check()
        if self._status.role is Role.LEADER and self._tree.has_expiring:
            command = Command(CommandKind.SYNC, self._clock.now_ns(), limit=SYNC_LIMIT)
            try:
                self._proposer.propose_without_result(machine.NUMBER, encode(command))
            except EtcdError:
                log.debug("no room for a sync, the next one comes")

    def synced(self, command: Command) -> None:
        """Go on at once when the SYNC that was applied was not enough."""
        due_ns = self._tree.expiry.next_ns
        if due_ns is not None and due_ns <= command.now_ns:
            self._loop.call_soon(self.sync)
