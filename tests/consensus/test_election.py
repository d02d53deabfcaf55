"""Rules of elections that go beyond the paper: pre-votes, stalled disks and learnt commits."""

from dataclasses import replace

import pytest

from etcdpy.consensus.inbox import Batch
from etcdpy.consensus.messages import (
    ConfChange,
    ConfChangeKind,
    Message,
    MessageKind,
    Quarantine,
    Role,
)
from etcdpy.consensus.state import RaftConfig
from tests.consensus.harness import Cluster, Member, with_log
from tests.consensus.stalls import CONFIG, elected


def test_the_first_election_timeout_after_a_start_is_random() -> None:
    def ticks_until_campaign(seed: int) -> int:
        member = Member(RaftConfig(1), with_log([2]), seed=seed)
        return next(ticks for ticks in range(1, 100) if member.tick())

    assert len({ticks_until_campaign(seed) for seed in range(10)}) > 1


@pytest.mark.parametrize(("term", "is_rejected"), [(3, True), (4, False)])
def test_a_member_that_has_voted_grants_pre_votes_only_for_later_terms(
    term: int, is_rejected: bool
) -> None:
    member = Member(RaftConfig(1), with_log([2], term=3, vote=2))
    (response,) = member.step(Message(MessageKind.PRE_VOTE, 1, 3, term, index=2, log_term=2))
    assert response.is_rejected == is_rejected


def test_a_leader_stays_if_it_reaches_only_a_stalled_peer_because_nobody_could_succeed_it() -> None:
    leader = elected()[1]
    for _ in range(3 * CONFIG.election_ticks):
        leader.state.observations.stalled_peers.add(2)
        leader.tick()
    assert leader.state.is_leader


@pytest.mark.parametrize("is_campaigning", [False, True])
def test_a_committed_change_in_a_vote_response_ends_a_campaign_and_nothing_else(
    is_campaigning: bool,
) -> None:
    cluster = Cluster.of(3)
    cluster.elect(1)
    cluster[1].run(Batch(changes=[ConfChange(ConfChangeKind.ADD_LEARNER, 4)]))
    cluster.deliver()  # the followers have the change, and do not know that it commits
    member = cluster[2]
    term = member.state.term
    index = member.state.log.last_index
    member.run(Batch(must_campaign=is_campaigning))
    kind = MessageKind.PRE_VOTE_RESPONSE
    member.step(Message(kind, 2, 3, term, log_term=term, commit=index, is_rejected=True))
    assert (member.state.log.commit, member.state.role) == (index, Role.FOLLOWER)
    assert member.state.leader_id == (0 if is_campaigning else 1)


def test_a_quarantined_member_accepts_no_proposal() -> None:
    member = elected()[2]
    member.state.quarantine = Quarantine(False, "its log conflicts")
    member.take_sent()
    assert member.propose(b"a") == []


def test_a_second_leader_of_a_term_is_counted_and_ignored_if_terms_have_fingerprints() -> None:
    member = Member(replace(CONFIG, first_entry=lambda: b"unique"), with_log([2]))
    assert member.step(Message(MessageKind.HEARTBEAT, 1, 2, 2))
    for count in (1, 2):
        assert member.step(Message(MessageKind.HEARTBEAT, 1, 3, 2)) == []
        assert (member.state.leader_id, member.state.counters.unknown_leaders_rejected) == (
            2,
            count,
        )


def test_a_granted_vote_restarts_the_whole_election_timeout() -> None:
    member = Member(RaftConfig(1), with_log([2]))
    member.tick(3)
    member.step(Message(MessageKind.VOTE, 1, 2, 2, index=2, log_term=2))
    assert (member.state.vote, member.state.election_elapsed) == (2, 0)


def test_a_member_that_leads_again_counts_each_leader() -> None:
    cluster = elected()
    for leader_id, successor_id in ((1, 2), (2, 1)):
        cluster[leader_id].run(Batch(transfer_to=successor_id))
        cluster.settle()
    assert cluster[1].state.is_leader
    assert cluster[1].state.counters.leaders_seen == 3


def test_a_member_that_leads_again_has_forgotten_its_earlier_transfer() -> None:
    cluster = elected()
    for leader_id, successor_id in ((1, 2), (2, 1)):
        cluster[leader_id].run(Batch(transfer_to=successor_id))
        cluster.settle()
    cluster[1].run(Batch(proposals=[b"a"]))
    cluster.settle()
    assert cluster[1].state.is_leader
    assert (cluster[1].state.transfer_to, cluster[3].applied[-1].data) == (0, b"a")
