"""One `LeadershipProbe` and one quorum check, through many terms and sets of 1 to 7 voters."""

import random
from collections import Counter, deque

import pytest

from etcdpy.base.error_texts import TOO_MANY_REQUESTS
from etcdpy.base.errors import EtcdError
from etcdpy.consensus import election
from etcdpy.consensus.keepalive import Keepalive
from etcdpy.consensus.leadership_probe import LeadershipProbe
from etcdpy.consensus.messages import Message, MessageKind, Quarantine, Role
from etcdpy.consensus.pending_reads import READS_COUNT_MAX
from etcdpy.consensus.quorum import VoteResult, vote_result
from etcdpy.consensus.state import RaftConfig, State
from tests.consensus.harness import bootstrapped

ME = 1
PEERS = range(2, 10)
ELECTION_TICKS = 4
TIMEOUT_TICKS = 9
PROBE = MessageKind.HEARTBEAT
RESPONSE = MessageKind.HEARTBEAT_RESPONSE
FIRST_NUMBER = 1 << 61
FAILED = "failed"


def make_state():
    config = RaftConfig(ME, election_ticks=ELECTION_TICKS, queued_ticks_max=TIMEOUT_TICKS)
    return State(config, bootstrapped([1, 2, 3]), random.Random(1))


def reconfigure(state, chance):
    """Choose 1 to 7 voters, rarely without this member, and a learner. One peer stays unknown."""
    learner, *others = chance.sample(PEERS, len(PEERS))
    voters = [ME] * (chance.random() < 0.9) + others
    state.voters = tuple(sorted(voters[: chance.randint(1, 7)]))
    state.learners = (learner,)


def elect(state):
    state.become_follower(max(state.term, state.observations.announced_leader[0]) + 1, ME)
    state.role = Role.LEADER
    state.quarantine = None
    state.persisted_hard_state = state.hard_state


def is_quorum(state, members):
    return vote_result(state.voters, dict.fromkeys(members, True)) is VoteResult.WON


class Read:
    """A reader. Only the rounds of probes from `first_round` on were sent after it arrived."""

    def __init__(self, first_round=0, until_tick=0):
        self.first_round = first_round
        self.until_tick = until_tick
        self.result = self.expected = None

    def done(self):
        return self.result is not None

    def set_result(self, result):
        assert not self.done()
        self.result = result

    def set_exception(self, _error):
        self.set_result(FAILED)


class Leader:
    """Plays the peers of a leader, and predicts the result of each read."""

    def __init__(self, seed):
        self.chance = random.Random(seed)
        self.state = make_state()
        self.keepalive = Keepalive(self.state)
        self.prober = LeadershipProbe(self.state, self.keepalive, self.on_send)
        self.wire = deque(maxlen=20)  # probes, with their rounds
        self.due = []
        self.recipients = []
        self.reads = []
        self.waiting = []
        self.doomed = []
        self.rounds = {}  # the newest one that each peer has responded to in this term
        self.stalled = set()
        self.ticks = self.round = self.confirmed_round = 0
        self.confirmed_until = self.stall_until = 0
        self.is_leading = self.is_disk_stalled = False
        self.outcomes = Counter()

    def on_send(self, probes):
        assert self.is_leading
        self.round += 1
        self.recipients.append({probe.to for probe in probes})
        for probe in probes:
            assert (probe.kind, probe.sender, probe.term) == (PROBE, ME, self.state.term)
            assert probe.hint == (self.ticks < self.confirmed_until)
            assert probe.is_rejected == self.keepalive.is_stalled
            self.wire.append((probe, self.round))
        self.count_responses()

    def count_responses(self):
        rounds = self.rounds | {ME: self.round}
        for newest in sorted(set(rounds.values())):
            responded = [one for one in rounds if rounds[one] >= newest]
            if self.is_leading and is_quorum(self.state, responded):
                if newest > self.confirmed_round:
                    self.confirmed_round = newest
                    self.confirmed_until = self.ticks + ELECTION_TICKS
                self.end(lambda read, n=newest: read.first_round <= n, self.state.log.applied)

    def end(self, is_due, result):
        for read in list(filter(is_due, self.waiting)):
            self.waiting.remove(read)
            read.expected = read.expected or result
            self.outcomes[len(self.state.voters), result == FAILED] += 1

    def read(self):
        read = Read(self.round + 1, self.ticks + TIMEOUT_TICKS)
        if not self.is_leading:
            with pytest.raises(EtcdError):
                self.prober.confirm(read, self.due.append)
            return
        self.reads.append(read)
        self.waiting.append(read)
        if self.state.voters == (ME,):
            self.end(lambda one: one is read, self.state.log.applied)
        was_due = (
            bool(self.due) and len(self.waiting) > 1 and self.waiting[-2].first_round > self.round
        )
        count = len(self.due)
        self.prober.confirm(read, self.due.append)
        assert not was_due or len(self.due) == count, "reads share a probe"

    def cancel(self):
        if self.waiting:
            read = self.chance.choice(self.waiting)
            read.result = read.expected = "cancelled"

    def iterate(self):
        while self.due:
            self.due.pop()()

    def respond(self, sent=None):
        """Deliver a response, which may be late or repeated."""
        if not (sent or self.wire):
            return
        (probe, number), state = sent or self.chance.choice(self.wire), self.state
        peer = probe.to
        is_stalled = self.chance.random() < 0.03
        is_taken = probe.term == state.term and state.quarantine is None
        if is_taken and state.is_member(peer):
            if is_stalled:
                self.stalled.add(peer)
                self.stall_until = self.ticks + ELECTION_TICKS
            if self.rounds.get(peer, 0) < number:
                self.rounds[peer] = number
                self.count_responses()
        response = Message(RESPONSE, ME, peer, probe.term, is_rejected=is_stalled)
        response = response._replace(context=probe.context)
        if self.chance.random() < 0.1:  # to a probe that has not been sent
            self.prober.intercept(response._replace(context=probe.context + 10**6))
        assert self.prober.intercept(response) == is_taken
        assert state.observations.stalled_peers == self.stalled

    def tick(self):
        state = self.state
        self.ticks += 1
        self.end(lambda read: read.until_tick <= self.ticks, FAILED)
        self.keepalive.tick([], is_stalled=self.is_disk_stalled)
        is_stall = self.is_leading and (self.is_disk_stalled or self.ticks < self.stall_until)
        probed = {*state.voters, *state.learners * is_stall} - {ME}
        expected = [probed]
        expected *= bool(is_stall or self.waiting)
        self.recipients.clear()
        self.prober.tick()
        assert self.recipients == expected
        assert all(read.done() for read in self.doomed)
        self.doomed.clear()

    def settle(self):
        """After one tick, no read needs another tick unless a message is lost."""
        self.wire.clear()
        self.tick()
        if self.is_leading:
            for _ in range(3):
                self.read()
                self.iterate()
                if self.wire and self.chance.random() < 0.5:
                    self.respond(self.wire.popleft())
                while self.wire and self.chance.random() < 0.9:
                    self.respond(self.wire.popleft())
            while self.wire:
                self.respond(self.wire.popleft())
            assert not self.waiting

    def change_role(self):
        state = self.state
        kind = self.chance.randrange(12)
        self.doomed = self.doomed + self.waiting
        self.waiting = []
        self.reads = [read for read in self.reads if read not in self.doomed]
        self.is_leading = kind > 2
        if kind == 0:
            state.become_follower(state.term, 0)
        elif kind == 1:
            self.prober.intercept(Message(PROBE, ME, state.learners[0], state.term + 1))
        elif kind == 2:
            state.quarantine = Quarantine(True, "")
        else:
            elect(state)
            self.rounds = {}

    def check(self):
        assert [read.result for read in self.reads] == [read.expected for read in self.reads]
        assert {read.result for read in self.doomed} <= {None, FAILED, "cancelled"}
        self.reads = list(self.waiting)


@pytest.mark.parametrize("seed", [1, 2])
def test_a_read_succeeds_exactly_when_a_quorum_has_responded_to_a_later_probe(seed):
    leader = Leader(seed)
    chance = leader.chance
    steps = (leader.read, leader.iterate, leader.tick, leader.cancel, leader.settle, leader.respond)
    for _ in range(150):
        if not leader.is_leading or chance.random() < 0.5:
            leader.change_role()
        reconfigure(leader.state, chance)
        leader.is_disk_stalled = chance.random() < 0.25
        weights = (6, 4, 6, 1, *chance.choice(((0, 0), (0, 5), (1, 25))))
        for step in chance.choices(steps, weights, k=40):
            step()
            leader.check()
    assert all(leader.outcomes[count, False] for count in range(1, 8))
    assert all(leader.outcomes[count, True] for count in range(2, 8))


def test_the_waiting_reads_are_limited():
    leader = Leader(1)
    read = Read()
    elect(leader.state)
    for _ in range(READS_COUNT_MAX):
        leader.prober.confirm(read, leader.due.append)
    with pytest.raises(EtcdError) as raised:
        leader.prober.confirm(read, leader.due.append)
    assert raised.value.code == TOO_MANY_REQUESTS


def draw_message(state, chance):
    return Message(
        chance.choice((PROBE, PROBE, PROBE, MessageKind.APPEND, MessageKind.VOTE)),
        ME if chance.random() < 0.9 else 2,
        chance.choice((state.leader_id or 2, chance.choice(PEERS))),
        state.term + chance.randint(-2, 2),
        is_rejected=chance.random() < 0.5,
        hint=int(chance.random() < 0.4),
        context=FIRST_NUMBER + chance.randint(-1, 3),
    )


def test_a_follower_responds_only_to_a_possible_leader_and_remembers_it_for_one_timeout():
    chance = random.Random(1)
    state = make_state()
    sent = []
    keepalive = Keepalive(state)
    prober = LeadershipProbe(state, keepalive, sent.extend)
    seen = state.observations
    announced = (0, 0)
    confirmed = (0, 0)
    is_stalled = False
    ticks_left = 0
    for step in range(6000):
        if step % 30 == 0:
            reconfigure(state, chance)
            state.persisted_hard_state = state.hard_state
            state.become_follower(state.term + chance.randrange(3), chance.choice((0, 0, *PEERS)))
            keepalive.is_stalled = chance.random() < 0.5
        expected = []
        if chance.random() < 0.3:
            prober.tick()
            ticks_left -= 1
        else:
            message = draw_message(state, chance)
            kind = message.kind
            term = message.term
            sender = message.sender
            is_valid = message.to == ME and (term <= state.term or state.is_member(sender))
            if is_valid and kind is not MessageKind.VOTE and term > max(state.term, announced[0]):
                announced = (term, sender)
            is_probe = is_valid and kind is PROBE and message.context >= FIRST_NUMBER
            is_probe &= term >= state.persisted_hard_state.term
            assert prober.intercept(message) == is_probe
            known = state.leader_id if term == state.term else 0
            if is_probe and (sender == known if known else state.is_member(sender)):
                own = {"is_rejected": keepalive.is_stalled, "context": message.context}
                expected = [Message(RESPONSE, sender, ME, term, **own)]
                if message.hint:
                    confirmed = (term, sender)
                    is_stalled = message.is_rejected
                    ticks_left = ELECTION_TICKS
        assert (sent, seen.announced_leader) == (expected, announced)
        assert seen.confirmed_leader == (confirmed if ticks_left > 0 else (0, 0))
        assert seen.is_leader_stalled == is_stalled
        sent.clear()


def test_a_leader_without_an_active_quorum_stays_only_if_healthy_voters_cannot_replace_it():
    chance = random.Random(1)
    state = make_state()
    outcomes = set()
    for _ in range(2000):
        if not state.is_leader or chance.random() < 0.2:
            reconfigure(state, chance)
            elect(state)
        peers = {*state.voters, *state.learners} - {ME}
        active, stalled = (
            {one for one in peers if chance.random() < share}
            for share in (chance.random(), chance.random())
        )
        for one in active:
            state.progress[one].is_recent_active = True
        state.observations.stalled_peers |= stalled
        slow = {one for one in sorted(active) if chance.random() < 0.3}
        for one in slow:
            state.progress[one].match += 1
        stalled -= slow
        for _ in range(ELECTION_TICKS):
            assert state.is_leader
            election.tick(state)
        state.messages.clear()
        healthy = set(state.voters) - stalled - {ME}
        has_successor = is_quorum(state, healthy | ({ME} if healthy & active else set()))
        is_active = is_quorum(state, {ME, *active})
        is_kept = not has_successor and is_quorum(state, {ME, *active, *stalled})
        assert state.is_leader == (state.is_voter and (is_active or is_kept))
        outcomes.add((is_active, is_kept))
    assert len(outcomes) == 4
