"""A proposal that a leader change has lost is sent again, and only that; see `resending`."""

import pytest

from etcdpy.consensus import proposals
from etcdpy.consensus.codec import decode_messages, encode_messages
from etcdpy.consensus.inbox import Batch
from etcdpy.consensus.interfaces import ResendPolicy
from etcdpy.consensus.keepalive import Keepalive
from etcdpy.consensus.messages import (
    ConfState,
    Message,
    MessageKind,
    SnapshotMeta,
)
from etcdpy.consensus.state import RaftConfig
from tests.consensus.harness import Cluster, Member, bootstrapped


class Clients:
    """The clients of all members. A write begins with its member's ID and a letter, as b"2a"."""

    def __init__(self) -> None:
        self.departed: set[bytes] = set()

    def config(self, member_id, **limits):
        def is_resendable(proposal_id):
            return proposal_id.startswith(b"%d" % member_id)

        def is_awaited(proposal_id):
            return proposal_id not in self.departed

        policy = ResendPolicy(2, is_resendable, is_awaited)
        return RaftConfig(member_id, resend_policy=policy, **limits)


@pytest.fixture
def clients():
    return Clients()


def start(clients, **limits):
    """Return three members that member 1 leads."""
    cluster = Cluster.of(3)
    for member_id in (1, 2, 3):
        config = clients.config(member_id, **limits)
        cluster.members[member_id] = Member(config, bootstrapped((1, 2, 3)), seed=member_id)
        cluster[member_id].run()
    cluster.elect(1)
    return cluster


def write(cluster, member_id, *datas):
    cluster[member_id].run(Batch(proposals=datas))


def campaign(cluster, member_id):
    """Begin an election that no voter ignores, as a transfer does."""
    state = cluster[member_id].state
    order = Message(MessageKind.TIMEOUT_NOW, member_id, state.leader_id, state.term)
    cluster[member_id].run(Batch(messages=[order]))


def fail_over(cluster, successor):
    campaign(cluster, successor)
    cluster.settle()
    assert cluster[successor].state.is_leader


def applied(member):
    return [entry.data for entry in member.applied if entry.data and not entry.kind]


def lose_with_the_leader(cluster, *datas):
    """Let member 2 forward writes that never reach member 1."""
    cluster.isolate(1)
    write(cluster, 2, *datas)
    cluster.settle()


@pytest.mark.parametrize("successor", [2, 3])
def test_lost_forwards_are_applied_once_and_in_order(clients, successor):
    cluster = start(clients)
    lose_with_the_leader(cluster, b"2a", b"2b")
    fail_over(cluster, successor)
    assert applied(cluster[2]) == applied(cluster[3]) == [b"2a", b"2b"]
    assert cluster[2].state.counters.proposals_resent == 2
    assert not cluster[2].state.unsettled
    assert cluster[2].state.unsettled_bytes == cluster[2].state.queued_bytes == 0


def test_a_forward_that_the_successor_has_is_not_resent(clients):
    cluster = start(clients)
    cluster.cut = {(1, 2), (3, 1)}
    write(cluster, 2, b"2a")
    cluster.settle()
    cluster.isolate(1)
    fail_over(cluster, 3)
    assert applied(cluster[2]) == [b"2a"]
    assert cluster[2].state.counters.proposals_resent == 0


def test_a_deposed_leader_resends_the_writes_of_its_own_clients(clients):
    cluster = start(clients)
    cluster.isolate(1)
    write(cluster, 1, b"1a")
    fail_over(cluster, 2)
    cluster.heal()
    cluster.tick(2)
    cluster.settle()
    assert applied(cluster[1]) == [b"1a"]


def test_a_write_survives_two_leaders(clients):
    cluster = start(clients)
    lose_with_the_leader(cluster, b"2a")
    campaign(cluster, 3)
    while not cluster[2].state.counters.proposals_resent:
        assert cluster.deliver()
    cluster.heal()
    cluster.isolate(3)
    fail_over(cluster, 2)
    assert applied(cluster[2]) == [b"2a"]
    assert cluster[2].state.counters.proposals_resent == 2


def test_only_a_waiting_clients_write_is_resent(clients):
    cluster = start(clients)
    lose_with_the_leader(cluster, b"2a", b"internal", b"2b")
    clients.departed.add(b"2a")
    fail_over(cluster, 3)
    assert applied(cluster[3]) == [b"2b"]


@pytest.mark.parametrize("successor", [2, 3])
def test_a_write_from_during_the_election_does_not_overtake_a_resent_one(clients, successor):
    cluster = start(clients)
    lose_with_the_leader(cluster, b"2a")
    campaign(cluster, successor)
    cluster.deliver()
    write(cluster, 2, b"2b")
    cluster.deliver()
    write(cluster, 2, b"2c")
    cluster.settle()
    assert applied(cluster[3]) == [b"2a", b"2b", b"2c"]


def test_a_vanished_forward_is_not_resent_after_a_later_one(clients):
    cluster = start(clients)
    lose_with_the_leader(cluster, b"2a")
    cluster.heal()
    write(cluster, 2, b"2b")
    cluster.settle()
    fail_over(cluster, 3)
    assert applied(cluster[3]) == [b"2b"]


def queue_at_the_leader_and_transfer(cluster, *datas):
    """Let member 2's forwards wait in the leader's queue until member 3 has taken over."""
    cluster[1].run(Batch(transfer_to=3))
    (order,) = cluster[1].take_sent()
    write(cluster, 2, *datas)
    cluster.settle()
    assert len(cluster[1].state.queued) == len(datas)
    cluster.wire.append(order)
    cluster.settle()
    assert cluster[3].state.is_leader


def test_a_transfer_applies_each_queued_forward_once(clients):
    cluster = start(clients)
    queue_at_the_leader_and_transfer(cluster, b"2a", b"internal", b"2b")
    assert sorted(applied(cluster[3])) == [b"2a", b"2b", b"internal"]
    assert cluster[1].state.queued_bytes == 0


def test_each_forward_has_its_own_mark(clients):
    cluster = start(clients)
    sent = cluster[2].propose(b"2a", b"2b", b"internal", b"2c")
    sent = decode_messages(encode_messages(sent))
    marks = [(entry.data, message.is_confined) for message in sent for entry in message.entries]
    assert marks == [(b"2a", True), (b"2b", True), (b"internal", False), (b"2c", True)]
    assert len({message.forward_id for message in sent}) == 3


def test_every_message_of_a_leader_has_the_promise(clients):
    """It is sent for a neighbour with release 2.1, which closes the stream otherwise."""
    cluster = start(clients)
    leader = cluster[1]
    sent = leader.propose(b"1a") + leader.tick()
    sent += Keepalive(leader.state).tick([], is_stalled=True)
    assert {message.kind for message in sent} == {MessageKind.APPEND, MessageKind.HEARTBEAT}
    assert all(message.is_rejected for message in sent)


def test_nothing_is_resent_after_a_snapshot(clients):
    cluster = start(clients)
    lose_with_the_leader(cluster, b"2a")
    meta = SnapshotMeta(20, 5, ConfState((1, 2, 3)))
    cluster[2].step(Message(MessageKind.SNAPSHOT, 2, 3, 5, snapshot=meta))
    assert not cluster[2].state.unsettled
    (forward,) = cluster[2].propose(b"2b")
    assert [entry.data for entry in forward.entries] == [b"2b"]


def test_a_write_that_has_timed_out_is_not_resent(clients):
    cluster = start(clients, queued_ticks_max=3)
    lose_with_the_leader(cluster, b"2a")
    cluster.tick(2, 2)
    lose_with_the_leader(cluster, b"2b", b"2c")
    cluster.tick(2)
    proposals.withdraw(cluster[2].state, lambda data: data == b"2b")
    assert cluster[2].state.unsettled_bytes == 2
    fail_over(cluster, 3)
    assert applied(cluster[3]) == [b"2c"]


@pytest.mark.parametrize("limit", [{"queued_count_max": 3}, {"queued_bytes_max": 3 << 20}])
def test_unsettled_writes_count_against_the_limits_of_the_queue(clients, limit):
    cluster = start(clients, **limit)
    datas = [(b"2%c" % letter).ljust(1 << 20) for letter in b"abcde"]
    for data in datas:
        lose_with_the_leader(cluster, data)
    assert cluster[2].state.counters.proposals_dropped == 2
    fail_over(cluster, 3)
    assert applied(cluster[3]) == datas[:3]


def hold_a_write(cluster, tick_count):
    """Let member 2 know the new leader for that long before it gets the leader's first entry."""
    lose_with_the_leader(cluster, b"2a")
    campaign(cluster, 3)
    while cluster[2].state.leader_id != 3:
        assert cluster.deliver()
    write(cluster, 2, b"2b", b"internal", b"2c")
    cluster.tick(2, tick_count)
    cluster.settle()


def test_a_long_hold_does_not_send_a_write_after_its_client_has_left(clients):
    cluster = start(clients)
    clients.departed |= {b"2b", b"2d"}
    hold_a_write(cluster, tick_count=2)
    write(cluster, 2, b"2d")  # it has not been held
    cluster.settle()
    assert applied(cluster[3]) == [b"2a", b"internal", b"2c", b"2d"]
    assert cluster[2].state.queued_bytes == 0


def test_a_short_hold_spares_the_write_of_a_client_that_has_half_closed(clients):
    cluster = start(clients)
    clients.departed.add(b"2b")
    hold_a_write(cluster, tick_count=1)
    assert applied(cluster[3]) == [b"2a", b"2b", b"internal", b"2c"]
