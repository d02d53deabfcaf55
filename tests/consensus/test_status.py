"""`Status` reports the state of a member's Raft core."""

from etcdpy.consensus.inbox import Batch
from etcdpy.consensus.messages import Role
from etcdpy.consensus.status import Status
from tests.consensus.harness import Cluster


def test_a_leader_shows_its_term_its_log_and_its_followers() -> None:
    cluster = Cluster.of(3)
    cluster.elect(1)
    cluster[1].run(Batch(proposals=[b"a"]))
    cluster.settle()
    status = Status(cluster[1].core)
    assert (status.role, status.leader_id, status.term, status.vote) == (Role.LEADER, 1, 2, 1)
    assert status.last_index == status.commit == status.applied == 5
    assert status.conf.voters == (1, 2, 3)
    assert {member: progress.match for member, progress in status.progress.items()} == {
        1: 5,
        2: 5,
        3: 5,
    }
    assert (status.queued_count, status.queued_bytes, status.transfer_to) == (0, 0, 0)


def test_a_member_without_a_leader_reports_its_own_state() -> None:
    cluster = Cluster.of(3)
    cluster[2].run(Batch(proposals=[b"abc", b"de"]))
    status = Status(cluster[2].core)
    assert (status.leader_id, status.queued_count, status.queued_bytes) == (0, 2, 5)


def test_a_leader_that_is_lost_and_returns_in_the_same_term_is_seen_twice() -> None:
    cluster = Cluster.of(3)
    cluster.elect(1)
    leader = Status(cluster[1].core)
    follower = Status(cluster[2].core)
    assert (leader.leaders_seen, follower.leaders_seen) == (1, 1)
    cluster[2].run(Batch(must_campaign=True))  # the others reject the pre-vote
    assert follower.leader_id == 0
    cluster[1].run(Batch(proposals=[b"a"]))
    cluster.settle()
    assert (follower.leader_id, follower.term, follower.leaders_seen) == (1, 2, 2)


def test_a_transfer_is_reported_until_it_is_done() -> None:
    cluster = Cluster.of(3)
    cluster.elect(1)
    status = Status(cluster[1].core)
    cluster.isolate(2)
    cluster[1].run(Batch(transfer_to=2))
    assert status.transfer_to == 2


def test_the_newest_leader_may_be_one_that_the_core_has_not_seen() -> None:
    cluster = Cluster.of(3)
    cluster.elect(1)
    state = cluster[2].core.state
    status = Status(cluster[2].core)
    for leader_id, announced, confirmed, newest in (
        (1, (2, 3), (0, 0), (2, 1)),
        (1, (3, 3), (2, 1), (3, 3)),
        (1, (0, 0), (1, 3), (2, 1)),
        (0, (0, 0), (1, 3), (1, 3)),
        (0, (0, 0), (0, 0), (2, 0)),
    ):
        state.leader_id = leader_id
        state.observations.announced_leader = announced
        state.observations.confirmed_leader = confirmed
        assert (status.newest_leader, status.is_probed) == (newest, confirmed != (0, 0))


def test_committed_entries_end_at_the_commit_index() -> None:
    cluster = Cluster.of(3)
    cluster.elect(1)
    cluster[1].run(Batch(proposals=[b"uncommitted"]))
    status = Status(cluster[1].core)
    assert status.last_index > status.commit
    assert [one.index for one in status.committed_entries(status.commit)] == [status.commit]


def test_a_new_leader_has_committed_in_its_term_once_a_quorum_has_its_first_entry() -> None:
    cluster = Cluster.of(3)
    status = Status(cluster[1].core)
    cluster[1].run(Batch(must_campaign=True))
    while status.role is not Role.LEADER:
        assert cluster.deliver()
    assert not status.has_committed_in_term
    cluster.settle()
    assert status.has_committed_in_term
