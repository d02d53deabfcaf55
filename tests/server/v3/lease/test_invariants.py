"""One clock, one backlog and one lessor each keep their rules through thousands of random steps.

All times are multiples of 1/16 s, so that sums are exact.
"""

from collections import Counter
from functools import partial
from math import ceil
from random import Random

import pytest

from etcdpy.mvcc.command import LEASE_GRANT, LEASE_REVOKE, Command
from etcdpy.mvcc.lease.requests import LeaseGrant, LeaseRevoke
from etcdpy.server.v3.lease import backlog, lessor
from etcdpy.server.v3.lease.backlog import Backlog
from etcdpy.server.v3.lease.clock import POLL_S, LeaseClock
from etcdpy.server.v3.lease.lessor import NO_LEASE, RETRY_S, Lessor, TimeLeft
from tests.http.grpc.client import Loop
from tests.server.v3.backend import MEMBER_ID, IgnoringWaiter, SmallBackend
from tests.server.v3.lease.pair import OVERLOAD

REVOKING_MAX = 4
PAUSE_S = 1 / 16


class ServedTime:
    """The time in which renewals could be served, as the sum of what each gap counts."""

    def __init__(self, backend, loop):
        self.loop = loop
        self.gap_max_s = POLL_S + backend.times.election_s
        self.sum_s = self.confirmed_s = loop.time()

    def read(self):
        gap_s = self.loop.time() - self.confirmed_s
        return self.sum_s + (gap_s if gap_s <= self.gap_max_s else POLL_S)

    def confirm(self):
        self.sum_s, self.confirmed_s = self.read(), self.loop.time()


def test_the_clock_discounts_every_long_gap_and_no_short_one() -> None:
    random = Random(0)
    backend = SmallBackend()
    loop = Loop()
    clock = LeaseClock(backend, loop)
    served = ServedTime(backend, loop)
    for step in range(3_000):
        loop.pass_time(random.choice([0, 0.25, 0.5, 0.5, 1, 1.5, 1.75, 30]))
        assert clock.read(loop.time()) == served.read(), step
        backend.rejection = random.choice([None, None, OVERLOAD])
        clock.confirm()
        if backend.rejection is None:
            served.confirm()
        if random.random() < 0.05:
            clock.advance(2)
            served.sum_s += 2


def grant(backend, id_, ttl_s):
    backend.propose(Command(LEASE_GRANT, LeaseGrant(id_, ttl_s)), IgnoringWaiter())


@pytest.mark.interpreted
def test_the_groups_of_the_backlog_take_turns_with_their_newest_and_oldest_lease(monkeypatch):
    monkeypatch.setattr(backlog, "GROUPS_MAX", 5)
    random = Random(0)
    backend = SmallBackend()
    waiting = Backlog()
    store = backend.kv_machine.store
    groups, passed = {}, Counter()  # `passed` counts the leases taken since a group's last turn
    for id_ in range(1, 2_000):
        ttl_s = random.choice([5, 6])
        prefix = random.choice([0, 0, 0, 0, 1, 2, 3, 4])
        key_count = random.choice([0, 1, 1, 1, 1, 1, 1, 2, 2, 16, 17])
        grant(backend, id_, ttl_s)
        lease = store.leases.find(id_)
        for number in range(key_count):  # only the smallest key counts
            store.put(b"/p%d/%d-%d" % (9 if number else prefix, id_, number), b"", id_)
            store.commit()
        name = (ttl_s, prefix)
        if key_count in (0, 17) or (name not in groups and len(groups) >= 5):
            name = (ttl_s, None)
        groups.setdefault(name, []).append(lease)
        waiting.add(lease)
        if random.random() < 0.2:
            count = random.randrange(12)
            total = sum(map(len, groups.values()))
            taken = waiting.take(count)
            assert len(taken) == min(count, total)
            while taken:
                (name,) = (name for name, leases in groups.items() if leases[-1] is taken[0])
                assert passed[name] == max(passed[each] for each in groups)
                del taken[0], groups[name][-1]
                if taken and groups[name]:
                    assert taken.pop(0) is groups[name].pop(0)
                passed.update(list(groups))
                del passed[name]
                if not groups[name]:
                    del groups[name]
        assert waiting.is_empty == (not groups)


class Leader(SmallBackend):
    """A member with a slow, lossy log. It checks what its lessor proposes and replies."""

    def __init__(self, random, checkpoint_s):
        super().__init__()
        self.random = random
        self.loop = Loop()
        self.times = self.times._replace(checkpoint_s=checkpoint_s)
        self.is_held = self.has_quorum = self.is_leader = True
        self.lessor = Lessor(self, self.loop)
        self.lessor.sync_term()
        self.served = ServedTime(self, self.loop)
        self.leases = self.kv_machine.store.leases
        self.ends = {}  # in served time
        self.latest = {}  # a renewal after the clock has gone back can have an earlier end
        self.promised = {}  # until when each holder relies on its lease, in loop time
        self.revoking = {}  # when the revocation was last proposed
        self.unanswered = set()
        self.late = set()  # those among them that were sent for an expired lease
        self.counts = Counter()

    def confirm_leader(self, waiter):
        if self.has_quorum:
            self.served.confirm()
            waiter.set_result(0)

    def propose_internal(self, command):
        request = command.request
        now_s = self.loop.time()
        lease = self.leases.find(request.id)
        assert self.is_leader
        assert (request.term, request.granted_index) == (self.raft.term, lease.granted_index)
        if not isinstance(request, LeaseRevoke):
            assert request.remaining_s == ceil(self.ends[lease] - self.served.read())
            assert request.remaining_s > self.times.checkpoint_s > 0
        else:
            if lease in self.revoking:
                assert now_s >= self.revoking[lease] + RETRY_S
            else:
                assert self.ends[lease] <= self.served.read()
            assert self.promised[lease] <= now_s
            assert self.lessor.proposed_term == self.raft.term
            self.revoking[lease] = now_s
        if self.random.random() < 0.1:
            raise OVERLOAD
        if self.random.random() < 0.9:
            super().propose_internal(command)

    def grant_some(self):
        ttl_s = self.random.choice([2, 3, 5, 12])
        for _ in range(self.random.choice([1, 1, 1, 12])):
            grant(self, self.random.randrange(1, 30), ttl_s)

    def revoke(self):
        for id_ in self.random.sample(range(1, 30), self.random.choice([1, 1, 24])):
            self.propose(Command(LEASE_REVOKE, LeaseRevoke(id_)), IgnoringWaiter())

    def apply_some(self):
        for _ in range(min(len(self.proposed), self.random.choice([1, 5, 50]))):
            self.proposed, later = self.proposed[:1], self.proposed[1:]
            self.apply()
            self.proposed[:0] = later
            for lease in set(self.leases) - set(self.ends):
                if self.is_leader and not self.ends:
                    self.served.confirm()
                self.start_ttl(lease)
                self.counts["granted"] += 1
            for lease in set(self.ends) - set(self.leases):
                is_due = self.ends.pop(lease) <= self.served.read() or lease in self.revoking
                self.revoking.pop(lease, None)
                self.counts.update(revoked=1, expired=int(is_due and self.is_leader))

    def start_ttl(self, lease):
        self.ends[lease] = self.served.read() + lease.ttl_s
        self.latest[lease] = max(self.ends[lease], self.latest.get(lease, 0))
        self.promised[lease] = self.loop.time() + lease.ttl_s

    def renew(self):
        id_ = self.random.randrange(1, 30)
        token = object()
        self.unanswered.add(token)
        if self.leases.find(id_) in self.revoking:
            self.late.add(token)
        self.lessor.renew(id_, partial(self.on_renewal, id_, token, self.raft.term))

    def on_renewal(self, id_, token, term, left):
        self.unanswered.remove(token)
        self.late.discard(token)
        lease = self.leases.find(id_)
        if left is None:
            assert not self.is_leader or term != self.raft.term
        elif lease is None:
            assert left == NO_LEASE
        elif not left.left_s:
            assert self.is_leader
            assert lease in self.revoking or self.ends[lease] <= self.served.read()
        else:
            assert left == TimeLeft(lease.ttl_s, lease.ttl_s)
            assert self.is_leader
            assert self.ends[lease] > self.served.read()
            assert lease not in self.revoking
            self.start_ttl(lease)
            self.counts["renewed"] += 1

    def elect(self):
        self.is_leader = self.random.random() < 0.8
        self.raft.term += 1
        self.raft.leader_id = MEMBER_ID if self.is_leader else 0
        self.revoking = {}
        if self.is_leader:
            self.served.confirm()
            start_s = self.served.read() + self.times.election_s
            self.ends = {one: start_s + (one.remaining_s or one.ttl_s) for one in self.leases}
            self.latest = dict(self.ends)
        assert self.lessor.sync_term() == self.is_leader

    def tick(self, time_s=POLL_S):
        """Let time pass in a process that does not run, and then poll."""
        self.loop.now_s += time_s
        self.loop.later = [(self.loop.now_s, timer) for _, timer in self.loop.later]
        ((_, poll),) = self.repeated
        poll()
        self.run()
        self.loop.pass_time(0)
        self.run()
        assert not self.late
        for _ in range(30):
            if self.loop.later:
                self.loop.pass_time(PAUSE_S)
                self.run()
                time_s = 0
        if self.is_leader and time_s:
            due = {lease for lease in self.ends if self.latest[lease] <= self.served.read()}
            assert self.revoking or not due  # the rest follows when these are applied
            assert all(self.loop.time() < at_s + RETRY_S for at_s in self.revoking.values())

    def pause(self):
        self.tick(self.random.choice([1.5, 2, 20]))

    def change_quorum(self):
        self.has_quorum = self.random.random() < 0.7

    def run(self):
        assert not all(self.loop.turn() for _ in range(100)), "the lessor polls without end"

    def check(self):
        assert len(self.revoking) <= REVOKING_MAX
        metrics = self.kv_machine.metrics
        for name in ("granted", "renewed", "revoked", "expired"):
            assert getattr(metrics, f"{name}_count") == self.counts[name], name
        id_ = self.random.randrange(1, 30)
        replies = []
        now_s = self.served.read()
        self.lessor.time_to_live(id_, replies.append)
        lease = self.leases.find(id_)
        if not self.is_leader:
            assert replies == [None]
            return
        left = lease and TimeLeft(max(0, int(self.ends[lease] - now_s)), lease.ttl_s)
        assert replies == [left or NO_LEASE]
        assert {lease: self.lessor.order(lease) for lease in self.leases} == self.ends
        assert self.lessor.has_expired_leases() == any(one <= now_s for one in self.ends.values())

    def drain(self):
        """Without renewals, every lease ends and every waiting renewal is answered."""
        self.has_quorum = True
        while not self.is_leader:
            self.elect()
            self.run()
        for _ in range(200):
            self.apply_some()
            self.tick()
            if not (self.leases or self.proposed):
                break
        assert not (self.leases)
        assert not (self.unanswered)
        self.tick(self.random.choice([POLL_S, 20]))


@pytest.mark.interpreted
@pytest.mark.parametrize("checkpoint_s", [0, 2])
def test_leases_expire_on_time_through_pauses_elections_and_lost_proposals(
    checkpoint_s, monkeypatch
):
    monkeypatch.setattr(lessor, "REVOKING_MAX", REVOKING_MAX)
    monkeypatch.setattr(lessor, "LEASES_PER_SLICE", 5)
    monkeypatch.setattr(lessor, "PROPOSALS_PER_SLICE", 3)
    monkeypatch.setattr(lessor, "PAUSE_S", PAUSE_S)
    random = Random(checkpoint_s)
    leader = Leader(random, checkpoint_s)
    weights = {
        leader.tick: 50, leader.renew: 60, leader.apply_some: 40, leader.grant_some: 20,
        leader.revoke: 5, leader.pause: 5, leader.change_quorum: 6, leader.elect: 2,
        leader.drain: 1,
    }  # fmt: skip
    for action in random.choices(list(weights), list(weights.values()), k=4_000):
        action()
        leader.run()
        leader.check()
    leader.drain()
    assert min(leader.counts.values()) > 100
