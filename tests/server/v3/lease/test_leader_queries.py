"""Followers forward lease renewals and TTL queries to the leader."""

import pytest

from etcdpy.base.errors import EtcdError, PeerError
from etcdpy.server.v3.lease.lessor import NO_LEASE, TimeLeft
from tests.server.v3.lease.pair import Member, Pair, Reply


def test_the_leader_answers_a_query_sent_to_a_follower() -> None:
    pair = Pair()
    pair.grant(7, 50)
    pair.pass_time(9.9)
    requesting = pair.two.ask(is_renewal=False)
    renewing = pair.two.ask()
    pair.turn()
    assert (requesting.left, renewing.left) == (TimeLeft(40, 50), TimeLeft(50, 50))
    assert pair.note_count == 2  # both queries share one message in each direction
    pair.grant(8, 50)
    pair.one.kv_machine.store.leases.remove(7)
    gone = pair.two.ask()
    pair.turn()
    assert gone.left == NO_LEASE


def test_the_leader_responds_only_after_confirming_its_leadership() -> None:
    pair = Pair()
    pair.grant(7, 50)
    pair.one.is_held = True
    reply = pair.two.ask()
    pair.turn()
    assert reply.left is None
    pair.one.complete_reads()
    pair.turn()
    assert reply.left == TimeLeft(50, 50)


def test_a_deposed_leader_rejects_the_query_and_the_next_leader_is_asked() -> None:
    pair = Pair()
    pair.grant(7, 50)
    pair.one.raft.leader_id = 0
    reply = pair.two.ask()
    pair.turn()
    assert reply.left is None
    pair.elect(2)
    pair.pass_time(0.2)
    assert reply.left == TimeLeft(50, 50)


def test_a_query_is_retried_if_the_leader_cannot_confirm_its_leadership() -> None:
    pair = Pair()
    pair.grant(7, 50)
    pair.one.rejection = EtcdError(300, b"etcdserver: request timed out")
    replies = [pair.one.ask(), pair.two.ask()]
    pair.turn()
    assert [reply.left for reply in replies] == [None, None]
    pair.one.rejection = None
    pair.pass_time(0.2)
    assert [reply.left for reply in replies] == [TimeLeft(50, 50)] * 2


def test_a_lost_query_is_resent_and_answered_once() -> None:
    pair = Pair()
    pair.grant(7, 50)
    pair.is_cut = True
    reply = pair.two.ask()
    pair.turn()
    pair.is_cut = False
    pair.one.is_held = True
    pair.pass_time(3)  # twice more
    pair.one.complete_reads()
    pair.pass_time(1)
    assert reply.left == TimeLeft(50, 50)


@pytest.mark.parametrize(
    ("leader_id", "message"), [(0, "etcdserver: no leader"), (1, "etcdserver: request timed out")]
)
def test_an_unanswered_query_times_out(leader_id: int, message: str) -> None:
    pair = Pair()
    pair.elect(leader_id)
    pair.is_cut = True
    reply = pair.two.ask()
    timed_out = pair.two.ask()
    pair.pass_time(1)
    timed_out.is_over = True
    pair.pass_time(5.5)
    assert reply.error == ""
    pair.pass_time(1)
    assert (reply.error, timed_out.error) == (message, "")


@pytest.mark.parametrize("note", [b"x", bytes(25), b"\1" + bytes(23), b"\1" + bytes(49)])
def test_a_malformed_message_is_a_peer_error(note: bytes) -> None:
    with pytest.raises(PeerError):
        Pair().one.services.deliver(2, note)


def test_a_response_to_a_query_from_before_a_restart_is_ignored() -> None:
    pair = Pair()
    pair.grant(7, 10)
    pair.two.lease_times.renew(8, Reply())  # there is no such lease
    pair.loop.turn()
    restarted = pair.members[2] = Member(2, pair.loop, boot=2**63 - 1)
    restarted.notes = pair.two.notes  # still in flight
    reply = restarted.ask()
    pair.turn()
    assert reply.left == TimeLeft(10, 10)


@pytest.mark.parametrize("member_id", [1, 2])
def test_a_lease_does_not_expire_while_its_renewal_waits_for_a_quorum(member_id: int) -> None:
    pair = Pair()
    pair.grant(7, 3)
    pair.pass_time(1.0)
    pair.one.is_held = True
    reply = pair.members[member_id].ask()
    for _ in range(10):
        pair.pass_time(0.5)
        pair.one.lessor.poll()
    assert not pair.one.proposed
    pair.one.complete_reads()
    pair.turn()
    assert reply.left == TimeLeft(3, 3)
    pair.one.is_held = False
    pair.pass_time(3.1)
    pair.one.lessor.poll()
    assert not pair.one.kv_machine.store.leases


def test_a_gap_without_a_quorum_does_not_count() -> None:
    pair = Pair()
    pair.grant(7, 3)
    pair.one.is_held = True
    pair.pass_time(25)
    pair.one.lessor.poll()
    assert not pair.one.proposed
    pair.one.is_held = False
    for time_s, lease_count in ((2.4, 1), (0.3, 0)):
        pair.pass_time(time_s)
        pair.one.lessor.poll()
        assert len(pair.one.kv_machine.store.leases) == lease_count


@pytest.mark.parametrize(("gap_s", "gap_count"), [(1.4, 3), (2.0, 7)])
def test_lasting_overload_does_not_stop_expiry(gap_s: float, gap_count: int) -> None:
    pair = Pair()
    pair.grant(7, 3)
    for _ in range(gap_count):
        pair.loop.pass_time(gap_s)
        pair.one.lessor.clock.confirm()
    pair.one.lessor.poll()
    assert not pair.one.kv_machine.store.leases


@pytest.mark.parametrize("is_renewal", [True, False])
@pytest.mark.parametrize("member_id", [1, 2])
def test_a_resent_query_adds_no_waiting_work(member_id: int, is_renewal: bool) -> None:
    pair = Pair()
    pair.grant(7, 50)
    pair.one.is_held = True
    reply = pair.members[member_id].ask(is_renewal=is_renewal)
    pair.turn()
    pair.pass_time(5)
    assert len(pair.one.reading) == 1
    pair.one.complete_reads()
    pair.turn()
    assert reply.left is not None


def test_the_renewals_of_one_message_share_a_confirmation() -> None:
    pair = Pair()
    pair.grant(7, 50)
    pair.one.is_held = True
    for lease_id in range(10):
        pair.two.lease_times.renew(lease_id, Reply())
    pair.turn()
    assert len(pair.one.reading) == 1


def test_repeated_renewals_of_a_lease_wait_at_the_follower_and_share_the_next_query() -> None:
    pair = Pair()
    pair.grant(7, 50)
    pair.one.is_held = True
    replies = []
    for _ in range(10):
        replies.append(pair.two.ask())
        pair.turn()
    assert pair.note_count == 1
    pair.one.complete_reads()
    pair.turn()
    # The first reply may be older than the later renewals, so it must not be used for them.
    assert [reply.left for reply in replies] == [TimeLeft(50, 50), *[None] * 9]
    pair.one.complete_reads()
    pair.turn()
    assert [reply.left for reply in replies] == [TimeLeft(50, 50)] * 10
    assert pair.note_count == 4


@pytest.mark.parametrize("is_cancelled", [True, False])
def test_a_renewal_outlives_the_one_that_it_waits_for(is_cancelled: bool) -> None:
    pair = Pair()
    pair.grant(7, 50)
    pair.is_cut = True
    first = pair.two.ask()
    pair.pass_time(6)
    second = pair.two.ask()
    first.is_over = is_cancelled
    pair.pass_time(2)
    pair.is_cut = False
    pair.pass_time(1.2)
    assert (first.left, second.left) == (None, TimeLeft(50, 50))


def test_a_query_whose_reply_is_lost_is_served_again() -> None:
    pair = Pair()
    pair.grant(7, 50)
    pair.one.is_held = True
    reply = pair.two.ask()
    pair.turn()
    pair.is_cut = True
    pair.one.is_held = False
    pair.one.complete_reads()
    pair.turn()
    pair.is_cut = False
    pair.pass_time(1.2)
    assert reply.left == TimeLeft(50, 50)


def test_a_query_that_the_leader_keeps_rejecting_is_resent_less_often() -> None:
    pair = Pair()
    pair.grant(7, 50)
    pair.one.rejection = EtcdError(300, b"etcdserver: too many requests")
    reply = pair.two.ask()
    pair.pass_time(5)
    assert pair.note_count <= 2 * 12
    pair.elect(2)
    pair.pass_time(0.2)
    assert reply.left == TimeLeft(50, 50)
