"""Reports that apply is stuck on the disk, and moves leadership away from such a member.

The WAL may be on another disk that still works, so Raft alone would keep this leader. It cannot
respond to its clients or expire leases, and once its log fills the memory it accepts no proposals.
A member whose disk is full gives up leadership in the same way.
"""

import logging
from collections.abc import Callable, Collection

from etcdpy.consensus.driver import Driver
from etcdpy.consensus.messages import Role

log = logging.getLogger("etcdpy.etcdserver")


class StuckApplyMonitor:
    """Acts on `Status.is_apply_stuck`. Call `check` regularly."""

    def __init__(
        self, driver: Driver, member_id: int, is_active: Callable[[int], bool], retry_s: float
    ) -> None:
        """`retry_s` must exceed the election timeout, for which a transfer holds back proposals."""
        self._driver = driver
        self._member_id = member_id
        self._is_active = is_active
        self._retry_s = retry_s
        self._was_stuck = False
        self._next_transfer_s = 0.0
        # The voters that were offered leadership. One that is stuck too ignores the offer.
        self._tried: set[int] = set()

    def check(self, now_s: float) -> None:
        """Log a change, and start a leadership transfer if one is due."""
        status = self._driver.status
        is_stuck = status.is_apply_stuck
        if is_stuck and not self._was_stuck:
            log.warning(
                "%x cannot apply entry %d (committed: %d), because the disk of its data directory"
                " has not responded within the request timeout",
                self._member_id,
                status.applied + 1,
                status.commit,
            )
        elif self._was_stuck and not is_stuck:
            log.info("%x is applying entries again", self._member_id)
            self._tried.clear()
        self._was_stuck = is_stuck
        if is_stuck:
            self.give_up_leadership(now_s, "it cannot apply entries")

    def give_up_leadership(self, now_s: float, reason: str, unfit: Collection[int] = ()) -> None:
        """As leader, offer leadership to the connected, untried voter with the longest log."""
        status = self._driver.status
        member_id = self._member_id
        if status.role is not Role.LEADER or now_s < self._next_transfer_s:
            return
        voters = {i for i in status.conf.voters if i != member_id and self._is_active(i)}
        voters.difference_update(unfit)
        if not voters:
            return
        self._next_transfer_s = now_s + self._retry_s
        if voters <= self._tried:
            self._tried.clear()
        to = max(voters - self._tried, key=lambda i: status.progress[i].match)
        self._tried.add(to)
        log.warning("%x transfers leadership to %x, because %s", member_id, to, reason)
        self._driver.transfer_leadership(to)
