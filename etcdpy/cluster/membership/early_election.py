"""Starts an election as soon as the leader's connection breaks, without waiting for the timeout.

This is an optimization that does not affect Raft's safety. When the leader's process is killed, its
kernel closes the streams immediately, and waiting for the election timeout would only delay
clients. The election starts with a pre-vote, which members that still hear from the leader ignore,
so a healthy leader with one broken stream is not disrupted.
"""

import asyncio
import logging
from collections.abc import Callable
from dataclasses import dataclass

from etcdpy.base.loops import running_loop
from etcdpy.consensus.driver import Driver
from etcdpy.consensus.interfaces import RandomSource

log = logging.getLogger("etcdpy.raft")

#: Simultaneous campaigns split the vote, so there are several attempts. The maximum random delay
#: doubles with each attempt.
ATTEMPTS_MAX = 4

_JITTER_STEPS = 1024


@dataclass(eq=False, repr=False)
class EarlyElection:
    """Campaigns after a random delay when the leader's stream is lost.

    All followers lose the stream together, and without the delay they would split the vote.
    """

    driver: Driver
    is_active: Callable[[int], bool]  # whether a peer is connected
    max_delay_s: float  # the maximum delay of the first attempt
    random: RandomSource
    _timer: asyncio.TimerHandle | None = None

    def peer_lost(self, peer_id: int) -> None:
        """Schedule a campaign if the peer whose connection was lost is the leader."""
        if peer_id == self.driver.status.leader_id and self._timer is None:
            self._wait(peer_id, 0)

    def stop(self) -> None:
        """Cancel any scheduled campaign."""
        if self._timer is not None:
            self._timer.cancel()

    def _wait(self, leader_id: int, attempt: int) -> None:
        max_delay_s = self.max_delay_s * 2**attempt
        delay_s = max_delay_s * self.random.randrange(_JITTER_STEPS) / _JITTER_STEPS
        loop = running_loop()
        self._timer = loop.call_later(delay_s, self._campaign, leader_id, attempt)

    def _campaign(self, leader_id: int, attempt: int) -> None:
        self._timer = None
        has_new_leader = self.driver.status.leader_id not in (0, leader_id)
        if has_new_leader or self.is_active(leader_id):
            return
        log.info("lost the connection to leader %x: starting an election", leader_id)
        self.driver.campaign()
        if attempt + 1 < ATTEMPTS_MAX:
            self._wait(leader_id, attempt + 1)
