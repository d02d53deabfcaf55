"""Shortens the first election after startup by advancing the election timer.

This is an optimization that does not affect Raft's safety, since it only makes ticks pass sooner. A
starting member normally waits at least a full election timeout before it campaigns. Once it is
connected to a majority and knows of no leader, that wait is pointless. Two ticks are left, so that
the heartbeats of an existing leader can arrive first. This implements etcd's
`--initial-election-tick-advance`, although etcd requires two connected peers instead of a majority.
"""

import logging
from collections.abc import Callable

from etcdpy.base.loops import sleep
from etcdpy.cluster.membership.members import Cluster
from etcdpy.consensus.driver import Driver
from etcdpy.consensus.quorum import majority

log = logging.getLogger("etcdpy.etcdserver")

#: How often and how many times the connections are checked, as in etcd.
POLL_INTERVAL_S = 0.05
POLLS_MAX = 100
#: The ticks left for a heartbeat from an existing leader to arrive.
TICKS_LEFT = 2


async def advance_first_election(
    driver: Driver,
    member_id: int,
    cluster: Cluster,
    is_active: Callable[[int], bool],
    election_ticks: int,
) -> None:
    """Advance the election timer once `is_active` shows that a majority is connected."""
    for _ in range(POLLS_MAX):
        await sleep(POLL_INTERVAL_S)
        voters = cluster.voter_ids
        if driver.status.leader_id or len(voters) <= 1:
            return  # there is a leader, or the sole voter campaigns immediately
        others = [voter for voter in voters if voter != member_id]
        active_count = sum(map(is_active, others))
        own_vote = 1 if member_id in voters else 0
        if active_count + own_vote >= majority(len(voters)):
            ticks = election_ticks - TICKS_LEFT
            log.info(
                "%x initialized peer connection; fast-forwarding %d ticks (election ticks %d)"
                " with %d active peer(s)",
                member_id,
                ticks,
                election_ticks,
                active_count,
            )
            driver.advance(ticks)
            return
