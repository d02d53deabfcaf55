"""Additions to Raft that no transcript shows. docs/internals/raft.md gives the reason for each."""

import pytest

from etcdpy.consensus.inbox import Batch
from etcdpy.consensus.keepalive import Keepalive
from etcdpy.consensus.leadership_probe import LeadershipProbe
from etcdpy.consensus.messages import (
    FIRST_PROBE_NUMBER,
    ConfChange,
    ConfChangeKind,
    ConfState,
    Entry,
    EntryKind,
    Message,
    MessageKind,
)
from tests.consensus.driver_fixture import DriverFixture, run
from tests.consensus.harness import with_log
from tests.consensus.stalls import CONFIG, elected


def test_a_leader_sends_its_newest_entries_before_it_steps_down() -> None:
    leader = elected()[1]
    leader.tick(2 * CONFIG.election_ticks - 1)  # the first check still counts the election
    entries = [Entry(0, 0, EntryKind.NORMAL, b"a")]
    forward = Message(MessageKind.PROPOSE, 1, 2, leader.state.term, entries=entries)
    leader.run(Batch(messages=[forward], tick_count=1))
    assert not leader.state.is_leader
    sent = [(message.to, entry.data) for message in leader.sent for entry in message.entries]
    assert sent == [(2, b"a"), (3, b"a")]


def probe_from(sender: int, to: int, term: int) -> Message:
    return Message(MessageKind.HEARTBEAT, to, sender, term, context=FIRST_PROBE_NUMBER + 1)


@pytest.mark.interpreted
def test_a_probe_gets_its_response_without_a_batch() -> None:
    async def main() -> None:
        fixture = DriverFixture(with_log([2]))
        fixture.driver.start()
        fixture.driver.step(probe_from(2, to=1, term=2))
        responses = fixture.collector.of_kind(MessageKind.HEARTBEAT_RESPONSE)
        await fixture.driver.stop()
        assert [response.is_probe for response in responses] == [True]

    run(main)


def test_probes_do_not_keep_a_follower_from_campaigning() -> None:
    member = elected()[2]
    sent: list[Message] = []
    probe = LeadershipProbe(member.state, Keepalive(member.state), sent.extend)
    for _ in range(2 * CONFIG.election_ticks):
        assert probe.intercept(probe_from(1, to=2, term=member.state.term))
        sent += member.tick()
    assert MessageKind.PRE_VOTE in {message.kind for message in sent}


def test_a_response_to_a_read_from_before_a_restart_releases_no_read() -> None:
    cluster = elected()
    follower = cluster[2]
    follower.run(Batch(reads=[1]))
    (late_response,) = cluster[1].step(*follower.take_sent())
    follower.seed += 1  # each start of a real member has its own seed
    follower.restart()
    follower.step(Message(MessageKind.HEARTBEAT, 2, 1, follower.state.term, commit=4))
    follower.run(Batch(reads=[2]))
    follower.step(late_response)
    assert follower.state.log.applied >= late_response.index
    assert follower.released == []


def test_a_leader_that_removes_itself_leads_for_a_whole_election_timeout() -> None:
    cluster = elected()
    leader = cluster[1]
    cluster.tick(1, CONFIG.election_ticks - 1)  # its quorum check is due on the next tick
    leader.run(Batch(changes=[ConfChange(ConfChangeKind.REMOVE, 1)]))
    cluster.settle()
    assert leader.state.is_removed
    leader.tick(CONFIG.election_ticks - 1)
    assert leader.state.is_leader
    leader.tick()
    assert not leader.state.is_leader


@pytest.mark.parametrize(("terms_behind", "learners"), [(0, (4,)), (1, ())])
def test_a_change_that_names_a_term_is_appended_only_in_that_term(
    terms_behind: int, learners: tuple[int, ...]
) -> None:
    cluster = elected()
    term = cluster[1].state.term - terms_behind
    cluster[1].run(Batch(changes=[ConfChange(ConfChangeKind.ADD_LEARNER, 4, term=term)]))
    cluster.settle()
    assert cluster[1].state.learners == learners


def test_one_change_removes_a_member_and_adds_the_learner_that_replaces_it() -> None:
    cluster = elected()
    cluster[1].run(Batch(changes=[ConfChange(ConfChangeKind.ADD_LEARNER, 4, replaces=3)]))
    cluster.settle()
    state = cluster[1].state
    assert (state.conf, state.removed) == (ConfState((1, 2), (4,)), {3})
