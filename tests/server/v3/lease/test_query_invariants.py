"""Lease queries keep their rules through lost messages, elections, late confirmations and apply."""

from collections import Counter
from random import Random

import pytest

from etcdpy.consensus.messages import EntryKind
from etcdpy.mvcc.command import LEASE_GRANT, LEASE_REVOKE, Command
from etcdpy.mvcc.lease.requests import LeaseGrant, LeaseRevoke
from etcdpy.mvcc.machine import NUMBER
from etcdpy.server.v3.lease.leader_queries import POLL_S, QUERY_TIMEOUT_S
from etcdpy.server.v3.lease.lessor import NO_LEASE, TimeLeft
from etcdpy.server.v3.lease.unapplied import UnappliedLeases
from tests.server.v3.backend import IgnoringWaiter, SmallBackend
from tests.server.v3.lease.pair import OVERLOAD, Pair, entry_of

TTL_S = 100_000  # no lease expires
LEARNER_IDS = [3, 4, 2**63 + 3, 2**64 - 1]


def draw_command(random, id_):
    if random.random() < 0.5:
        return Command(LEASE_GRANT, LeaseGrant(id_, TTL_S + id_))
    return Command(LEASE_REVOKE, LeaseRevoke(id_))


def test_the_unapplied_leases_are_exact_and_no_entry_is_read_twice() -> None:
    random = Random(0)
    raft = SmallBackend().raft
    entries = {}
    ids = {}
    grants = set()
    read = set()

    def committed_entries(low):
        indexes = range(low, min(low + 3, raft.commit + 1))
        assert low > raft.applied
        assert read.isdisjoint(indexes)
        read.update(indexes)
        return [entries[index] for index in indexes]

    raft.committed_entries = committed_entries
    unapplied = UnappliedLeases(raft)
    for _ in range(2_000):
        for _ in range(random.randrange(4)):
            raft.commit += 1
            id_ = random.randrange(1, 8)
            other_kind = list(EntryKind)[-1]
            other = random.choice([{}, {}, {"machine": NUMBER + 1}, {"kind": other_kind}])
            command = draw_command(random, id_)
            entries[raft.commit] = entry_of(raft.commit, command, **other)
            if isinstance(command.request, LeaseGrant) and not other:
                grants.add(raft.commit)
            ids[raft.commit] = None if other else id_
        raft.applied = min(raft.commit, raft.applied + random.choice([0, 0, 1, 2, 6]))
        if random.random() < 0.6:
            indexes = range(raft.applied + 1, raft.commit + 1)
            assert unapplied.find() == {ids[index]: index for index in indexes if ids[index]}
            granted = {ids[index] for index in indexes if index in grants}
            assert set(filter(unapplied.has_grant, range(1, 8))) == granted


class Query:
    """A waiter that checks its outcome against all that was true since it was sent."""

    def __init__(self, cluster, member, kind, id_):
        self.cluster = cluster
        self.member = member
        self.kind = kind
        self.id = id_
        self.sent_s = cluster.loop.time()
        self.confirmation_count = cluster.confirmation_count
        self.existed = {id_ in cluster.committed}
        cluster.pending.append(self)

    def done(self):
        return self not in self.cluster.pending

    def set_result(self, left, /):
        cluster = self.cluster
        cluster.pending.remove(self)
        cluster.counts[self.kind] += 1
        assert cluster.confirmation_count > self.confirmation_count
        if self.kind == "check_learner":
            assert left == TimeLeft(int(self.id in self.member.caught_up), 0)
            return
        assert (left != NO_LEASE) in self.existed
        if left != NO_LEASE:
            assert left.granted_s == TTL_S + self.id
            assert self.kind != "renew" or left.left_s == left.granted_s

    def set_exception(self, error, /):
        self.cluster.pending.remove(self)
        self.cluster.counts["failed"] += 1
        assert self.cluster.loop.time() >= self.sent_s + self.member.times.request_s - 1e-6
        assert (b"no leader" in error.cause) == (not self.member.raft.leader_id)


class Cluster(Pair):
    """Two members whose confirmations, apply and messages are late."""

    def __init__(self, random):
        super().__init__()
        self.random = random
        self.committed = set()
        self.entries = {}
        self.pending = []
        self.confirming = []
        self.confirmation_count = 0
        self.counts = Counter()
        for member in self.members.values():
            member.is_held, member.caught_up = True, set(LEARNER_IDS[::2])
            member.confirm_leader = self.confirming.append
            member.raft.committed_entries = lambda low: [self.entries[low]]

    def ask(self):
        member = self.members[self.random.choice([1, 2])]
        kind = self.random.choice(["renew"] * 4 + ["time_to_live", "check_learner"])
        id_ = self.random.choice(LEARNER_IDS if kind == "check_learner" else [1, 2, 3])
        getattr(member.lease_times, kind)(id_, Query(self, member, kind, id_))

    def cancel(self):
        if self.pending:
            self.pending.remove(self.random.choice(self.pending))

    def commit(self):
        id_ = self.random.choice([1, 2, 3])
        index = self.one.raft.commit + 1
        command = draw_command(self.random, id_)
        self.entries[index] = entry_of(index, command)
        is_grant = isinstance(command.request, LeaseGrant)
        (self.committed.add if is_grant else self.committed.discard)(id_)
        for query in self.pending:
            query.existed.add(query.id in self.committed)
        for member in self.members.values():
            member.raft.commit = index
            member.proposed.append((command, IgnoringWaiter()))

    def apply(self):
        for member in self.members.values():
            member.raft.commit = member.raft.applied  # `apply` raises both
            member.apply()
            self.confirmation_count += bool(member.reading)
            member.complete_reads()

    def confirm(self, error=None):
        waiters, self.confirming[:] = self.confirming[:], []
        self.confirmation_count += bool(waiters) and not error
        for waiter in waiters:
            if error:
                waiter.set_exception(error)
            else:
                waiter.set_result(0)

    def reject(self):
        self.confirm(OVERLOAD)

    def change_faults(self):
        self.is_cut = self.random.random() < 0.4
        self.one.rejection = self.random.choice([None, None, OVERLOAD])

    def change_leader(self):
        self.elect(self.random.choice([0, 1, 1, 2, 2]))

    def wait(self):
        self.pass_time(self.random.choice([POLL_S] * 8 + [1, 3]))

    def heal(self):
        """Every query ends soon after the faults do, and leaves nothing behind."""
        self.is_cut = False
        self.one.rejection = None
        if not self.one.raft.leader_id:
            self.elect(1)
        for _ in range(round(QUERY_TIMEOUT_S / POLL_S) + 8):
            self.confirm()
            self.apply()
            self.pass_time(POLL_S)
        assert not (self.pending)
        assert not (self.confirming)
        assert not (self.loop.later)
        for member in self.members.values():
            queries = member.lease_times
            assert not (member.lessor.arrivals)
            assert not (queries._serving)
            assert not (queries._forwarded)


@pytest.mark.parametrize("seed", range(2))
def test_every_query_gets_one_confirmed_reply_that_is_not_stale(seed: int) -> None:
    random = Random(seed)
    cluster = Cluster(random)
    weights = {
        cluster.ask: 50, cluster.turn: 40, cluster.confirm: 25, cluster.wait: 25,
        cluster.commit: 12, cluster.apply: 8, cluster.cancel: 4, cluster.reject: 4,
        cluster.change_faults: 4, cluster.change_leader: 2, cluster.heal: 1,
    }  # fmt: skip
    for action in random.choices(list(weights), list(weights.values()), k=4_000):
        action()
    cluster.heal()
    assert len(cluster.counts) == 4


def test_the_wait_for_a_confirmation_counts_towards_the_deadline() -> None:
    cluster = Cluster(Random(0))
    reply = cluster.one.ask()
    cluster.turn()
    cluster.pass_time(5)
    cluster.reject()
    cluster.pass_time(cluster.one.times.request_s - 5 + 2 * POLL_S)
    assert reply.error == "etcdserver: request timed out"


def test_a_lease_does_not_expire_while_its_renewal_waits_for_apply() -> None:
    pair = Pair()
    pair.grant(7, 3)
    pair.pass_time(2)
    leader = pair.one
    again = Command(LEASE_GRANT, LeaseGrant(7, 3))
    leader.is_held = True
    leader.holds_confirmations = False
    leader.raft.commit += 1
    leader.raft.committed_entries = lambda low: [entry_of(low, again)]
    reply = pair.two.ask()
    pair.turn()
    pair.loop.pass_time(1.4)
    leader.lessor.poll()
    assert (reply.left, leader.proposed) == (None, [])
    leader.complete_reads()
    pair.turn()
    assert reply.left == TimeLeft(3, 3)
