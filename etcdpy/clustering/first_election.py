"""A first election that does not wait for as long as a leader may be silent: there was none.

It is a shortcut beside Raft, which is as safe without it: ticks of the clock pass sooner, nothing
else.  A member that starts counts a whole election time-out and more from its start before it asks
for votes.  Once it is connected to enough others for a majority, and no leader has spoken up, there
is nothing to wait for; only two ticks are left, so that a leader whose heartbeats are on their way
is heard first.  That is etcd's `--initial-election-tick-advance`, which wants two others connected
in place of a majority.
"""

import asyncio
import logging
from collections.abc import Callable

from etcdpy.clustering.members import Cluster
from etcdpy.consensus.driver import Driver
from etcdpy.consensus.quorum import majority

log = logging.getLogger("etcdpy.etcdserver")

#: How often it is looked who is connected, and for how long; etcd's numbers.
POLL_INTERVAL_S = 0.05
POLLS_MAX = 100
#: Ticks that are left to hear of a leader.
TICKS_LEFT = 2


async def advance_first_election(
    driver: Driver,
    member_id: int,
    cluster: Cluster,
    is_active: Callable[[int], bool],
    election_ticks: int,
) -> None:
    """Let the ticks pass when a majority is connected, as `is_active` tells of each peer."""
    for _ in range(POLLS_MAX):
        await asyncio.sleep(POLL_INTERVAL_S)
        voters = cluster.voter_ids
        if driver.status.leader_id or len(voters) <= 1:
            return  # who is alone campaigns at once
        others = [voter for voter in voters if voter != member_id]
        active_count = sum(map(is_active, others))
        if active_count + (member_id in voters) >= majority(len(voters)):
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
