"""Leases that have expired, but whose revocation is not applied yet."""

import pytest

from etcdpy.mvcc.command import LEASE_GRANT, Command
from etcdpy.mvcc.lease.requests import LeaseGrant
from etcdpy.server.v3.lease.clock import POLL_S
from etcdpy.server.v3.lease.lessor import REVOKING_MAX, TimeLeft
from tests.server.v3.backend import IgnoringWaiter
from tests.server.v3.lease.pair import Pair, Reply, entry_of


def expire_during_a_gap() -> Pair:
    """Return a leader with more expired leases than it revokes at once, in a gap of 1.25 s."""
    pair = Pair()
    for id_ in range(1, REVOKING_MAX + 11):
        pair.grant(id_, 3)
    pair.pass_time(2.0)
    pair.one.is_held = True
    pair.one.holds_confirmations = False
    pair.loop.pass_time(1.25)
    pair.one.lessor.poll()
    assert len(pair.one.proposed) == REVOKING_MAX
    return pair


def test_a_lease_that_a_long_gap_has_spared_still_ends() -> None:
    pair = expire_during_a_gap()
    leader = pair.one
    leases = pair.one.kv_machine.store.leases
    pair.loop.pass_time(10.0)
    leader.is_held = False
    leader.apply()
    pair.turn()
    assert len(leases) == 10
    pair.pass_time(1.0)
    leader.lessor.poll()
    assert not leases


def test_a_waiting_renewal_succeeds_if_a_long_gap_spares_its_lease() -> None:
    pair = expire_during_a_gap()
    lessor = pair.one.lessor
    reply = Reply()
    spared = [one.id for one in pair.one.kv_machine.store.leases if not lessor.is_revoking(one.id)]
    pair.one.lease_times.renew(spared[0], reply)
    pair.turn()
    assert reply.left is None
    pair.loop.pass_time(POLL_S)
    assert reply.left == TimeLeft(3, 3)


@pytest.mark.parametrize("is_granted_again", [False, True])
@pytest.mark.parametrize("member_id", [1, 2])
def test_a_renewal_waits_for_a_slow_apply_only_if_that_may_grant_the_lease_again(
    member_id: int, is_granted_again: bool
) -> None:
    pair = Pair()
    pair.grant(7, 3)
    pair.pass_time(3.1)
    leader = pair.one
    leader.is_held = True
    leader.holds_confirmations = False
    leader.lessor.poll()
    if is_granted_again:  # between the revocation and its retry
        leader.propose(Command(LEASE_GRANT, LeaseGrant(7, 5)), IgnoringWaiter())
        leader.proposed.append(leader.proposed[0])
    commands = enumerate((command for command, _ in leader.proposed), leader.raft.commit + 1)
    entries = [entry_of(index, command) for index, command in commands]
    leader.raft.commit += len(entries)
    leader.raft.committed_entries = lambda _low: entries
    reply = pair.members[member_id].ask()
    pair.pass_time(POLL_S + 0.2)
    assert reply.left == (None if is_granted_again else TimeLeft(0, 3))
    leader.raft.commit = leader.raft.applied  # `apply` raises both
    leader.apply()
    leader.complete_reads()
    pair.turn()
    assert reply.left == (TimeLeft(5, 5) if is_granted_again else TimeLeft(0, 3))
