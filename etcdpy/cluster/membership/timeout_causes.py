"""Chooses the error message for a request that has timed out.

The cause depends on the current leader, when it was elected and how long the peers have been
connected. The messages and the rules are etcd's.

Source: spec/v2/cluster.md section 8.
"""

import asyncio
from collections.abc import Callable, Collection
from dataclasses import dataclass

from etcdpy.base.error_texts import TIMED_OUT
from etcdpy.consensus.quorum import majority
from etcdpy.consensus.status import Status

LEADER_FAILED = TIMED_OUT + b", possibly due to previous leader failure"
CONNECTION_LOST = TIMED_OUT + b", possibly due to connection lost"


@dataclass(eq=False, repr=False)
class TimeoutCauses:
    """Determines the likely cause of a timeout from this member's point of view."""

    member_id: int
    status: Status
    member_ids: Callable[[], Collection[int]]
    active_for_s: Callable[[int], float | None]  # how long a peer has been connected, if it is
    election_s: float
    _elected_s: float = float("-inf")  # loop time at which this member last became leader

    def became_leader(self) -> None:
        """Record that this member has just become the leader."""
        self._elected_s = asyncio.get_running_loop().time()

    def explain(self, began_s: float) -> bytes:
        """Return the cause for a request that started at loop time `began_s` and has timed out."""
        if self._elected_s - 2 * self.election_s < began_s < self._elected_s:
            return LEADER_FAILED
        leader_id = self.status.leader_id
        if leader_id == self.member_id:
            member_ids = self.member_ids()
            connected = sum(
                i == self.member_id or self._was_connected(i, began_s) for i in member_ids
            )
            return TIMED_OUT if connected >= majority(len(member_ids)) else CONNECTION_LOST
        if leader_id and not self._was_connected(leader_id, began_s):
            return CONNECTION_LOST
        return TIMED_OUT

    def _was_connected(self, member_id: int, since_s: float) -> bool:
        """Return whether a peer has been continuously connected since before `since_s`."""
        active_s = self.active_for_s(member_id)
        return active_s is not None and asyncio.get_running_loop().time() - active_s < since_s
