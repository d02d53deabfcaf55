"""A member whose apply waits for the disk without progress is the last choice as leader."""

import pytest

from etcdpy.consensus.inbox import Batch
from tests.consensus.harness import Cluster
from tests.consensus.stalls import CONFIG, SLOW, elected, leaders, write_for

LIMIT_TICKS = CONFIG.queued_ticks_max


def waiting(member_ids: set[int], *, is_blocked: bool = True) -> Cluster:
    """Return a cluster in which these members have just begun an entry that never finishes."""
    cluster = elected()
    for member_id in member_ids:
        cluster[member_id].slow[SLOW] = 1 << 40
        cluster[member_id].is_blocked = is_blocked
    write_for(cluster, 1, [SLOW])
    return cluster


def stuck(member_ids: set[int]) -> Cluster:
    cluster = waiting(member_ids)
    write_for(cluster, LIMIT_TICKS + 1, [])
    return cluster


def test_apply_is_stuck_from_the_request_timeout_until_it_continues() -> None:
    cluster = waiting({1})
    write_for(cluster, LIMIT_TICKS - 1, [])
    assert not cluster[1].state.is_apply_stuck
    write_for(cluster, 1, [])
    assert cluster[1].state.is_apply_stuck
    cluster[1].slow.clear()
    cluster[1].once()
    assert not cluster[1].state.is_apply_stuck


def test_a_long_entry_that_makes_progress_is_not_stuck() -> None:
    cluster = waiting({1, 2, 3})
    for _ in range(3):
        for is_blocked, ticks in ((True, LIMIT_TICKS - 1), (False, 1)):
            for member in cluster.members.values():
                member.is_blocked = is_blocked
                member.once()
            write_for(cluster, ticks, [])
            assert not any(member.state.is_apply_stuck for member in cluster.members.values())


@pytest.mark.parametrize(("member_ids", "leader_id"), [({1}, 2), ({2}, 1), ({1, 2, 3}, 1)])
def test_only_a_member_that_applies_accepts_leadership(
    member_ids: set[int], leader_id: int
) -> None:
    cluster = stuck(member_ids)
    cluster[1].once(Batch(transfer_to=2))
    write_for(cluster, 2 * CONFIG.election_ticks, [])
    assert leaders(cluster) == {leader_id}


def test_a_stuck_member_campaigns_later_than_the_others() -> None:
    cluster = stuck({2})
    member = cluster[2]
    member.once(Batch(must_campaign=True))
    for _ in range(3 * CONFIG.election_ticks):
        member.once(Batch(tick_count=1))
    assert member.state.counters.elections_started == 0
    for _ in range(3 * CONFIG.election_ticks):
        member.once(Batch(tick_count=1))
    assert member.state.counters.elections_started == 1
