"""Messages from an unknown peer must not crash a member or prevent its restart.

Such messages are handled, because the sender may be a new member that this one does not know yet,
and a leader of a later term is followed. Neither may cause a fatal error that is reserved for
violations of Raft's guarantees.
"""

import random

import pytest

from etcdpy.consensus.codec import encode_messages
from etcdpy.consensus.inbox import Batch
from etcdpy.consensus.messages import ConfState, Entry, HardState, Message, MessageKind
from tests.consensus.harness import Cluster, Member
from tests.harness.unknown_peer import UnknownPeer

SEEDS = range(40)
UNKNOWN_IDS = (8, 9)
MESSAGES = 60
KINDS = [kind for kind in MessageKind if kind is not MessageKind.REMOVED]


def step_random_batch(member: Member, source: random.Random) -> None:
    """Step a batch of random messages from unknown peers, and a few ticks."""
    state = member.state
    to = member.config.member_id
    conf = ConfState(state.voters)
    peers = [UnknownPeer(source, sender, to, conf) for sender in UNKNOWN_IDS]
    batch = [
        source.choice(peers).random_message(source.choice(KINDS), state.term, state.log.last_index)
        for _ in range(source.randrange(1, 4))
    ]
    member.run(Batch(messages=batch, tick_count=source.randrange(3)))


@pytest.mark.parametrize("seed", SEEDS)
def test_random_unknown_peer_messages_cannot_crash_raft_or_block_a_restart(seed: int) -> None:
    source = random.Random(seed)
    cluster = Cluster.of(3)
    cluster.elect(1)
    victim = cluster[source.choice((1, 2))]
    for _ in range(MESSAGES):
        step_random_batch(victim, source)
        encode_messages(victim.take_sent())  # its output must always be encodable
        if source.randrange(8) == 0:
            victim.restart()
            victim.run()


@pytest.mark.parametrize("seed", SEEDS[:10])
def test_a_cluster_recovers_from_random_messages_of_an_unknown_peer(seed: int) -> None:
    """Appends and snapshots are left out, because any leader may replace entries with them."""
    source = random.Random(seed)
    cluster = Cluster.of(3)
    cluster.elect(1)
    cluster[1].run(Batch(proposals=[b"before"]))
    cluster.settle()
    for _ in range(MESSAGES):
        kind = source.choice([k for k in KINDS if k.name not in ("APPEND", "SNAPSHOT")])
        member = cluster[source.choice((1, 2, 3))]
        peer = UnknownPeer(source, 9, member.config.member_id, ConfState((1, 2, 3)))
        message = peer.random_message(kind, member.state.term, member.state.log.last_index)
        member.run(Batch(messages=[message]))
        cluster.settle()
    leader = wait_for_leader(cluster)
    leader.run(Batch(proposals=[b"after"]))
    cluster.settle()
    cluster.tick(leader.config.member_id)
    cluster.settle()
    for member in cluster.members.values():
        datas = [entry.data for entry in member.applied if entry.data in (b"before", b"after")]
        assert datas == [b"before", b"after"]


def wait_for_leader(cluster: Cluster) -> Member:
    """Tick until a member is the leader, and return it."""
    for _ in range(200):
        for member_id, member in cluster.members.items():
            cluster.tick(member_id)
            cluster.settle()
            if member.state.is_leader:
                return member
    raise AssertionError("no leader was elected")


def test_a_member_can_still_campaign_after_the_highest_accepted_term() -> None:
    """The limit on incoming terms leaves room for later campaigns."""
    member = Cluster.of(3)[1]
    member.step(Message(MessageKind.VOTE, 1, 9, 2**62, 2**62, 2**62, hint=1))
    assert member.storage.hard_state == HardState(2**62, 9, 3)
    sent = member.tick(30)
    assert {message.term for message in sent} == {2**62 + 1}
    encode_messages([m._replace(entries=(Entry(m.term, 1, 0, b""),)) for m in sent])
