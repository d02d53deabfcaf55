"""Clients with leases and a lock: time that they are told is theirs, and one at a time holds it.

Each counts from the moment of its question: what it is told to have left, it has from then on,
whoever leads meanwhile.  It asks at the worst of times too, when its lease is being revoked.  The
lock is a key with a lease, made only where there is none.
Source: spec/v3/lease.md, and "Leases and locks" in spec/v3/lessons.md.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Protocol

from etcdpy.mvcc import command as commands
from etcdpy.mvcc.lease.requests import LeaseGrant, LeaseRevoke
from etcdpy.mvcc.results import Result, TxnResult
from etcdpy.pb.base import Request
from etcdpy.pb.requests import PutRequest
from etcdpy.pb.txn import Compare, TxnRequest
from etcdpy.server.v3.lease.lessor import TimeLeft
from tests.simulation.host import Promise
from tests.simulation.scheduler import SECOND, Scheduler
from tests.simulation.v3.keyspace import LOCK
from tests.simulation.v3.truth import KeysTruth
from tests.simulation.violation import Violation

if TYPE_CHECKING:
    from tests.simulation.member import SimulatedMember

NEVER_EARLY = "v3's leases end never early"
ONE_HOLDER = "a lock is held by one"
ENDED = "v3's leases end once nobody renews them"

TENANTS = 3
TTL_MAX_S = 2
WAIT_S_MAX = 30  # until all have ended in a healthy cluster: far more than it takes


class Writer(Protocol):
    """How a client has something done at a member."""

    def __call__(
        self,
        member: "SimulatedMember",
        kind: int,
        request: Request,
        then: Callable[[Result], None],
        /,
    ) -> None:
        """Call `then` with the result, if it is told of one."""


@dataclass
class Tenant:
    """One client.  `lease` 0: it has none that it knows of."""

    number: int
    lease: int = 0
    until: int = 0  # when its time is up, as far as it was told
    is_holding: bool = False  # the lock, for as long as it has time

    def let_go(self) -> None:
        """Have nothing any more."""
        self.lease, self.until, self.is_holding = 0, 0, False


class Tenants:
    """All of them in one run."""

    def __init__(self, scheduler: Scheduler, truth: KeysTruth, write: Writer) -> None:
        self._all = [Tenant(number) for number in range(TENANTS)]
        self._scheduler = scheduler
        self._truth = truth
        self._write = write
        self._count = 0
        self._promised: dict[int, int] = {}  # by lease: until when it lives
        self._ended: dict[int, int] = {}  # by lease: when its time was found to be up
        truth.on_expired = self._expired

    def act(self, member: "SimulatedMember", b: int, c: int) -> None:
        """Have one get a lease, renew it, ask for the rest of it, lock, or give it back."""
        member.services.backend.on_own = lambda command: self._meet(member, command)
        one = self._all[b % TENANTS]
        if not one.lease:
            self._grant(member, one, 1 + c % TTL_MAX_S)
        elif c % 16 < 6:
            self._lock(member, one)
        elif c % 16 == 6:
            self._revoke(member, one)
        elif c % 16 == 7:
            self._hand_on(member, one)
        else:
            self._ask(member, one, is_renewal=c % 16 > 8)

    def _grant(self, member: "SimulatedMember", one: Tenant, ttl_s: int) -> None:
        self._count += 1
        id_ = self._count if self._count % 2 else -self._count
        asked_at = self._scheduler.now

        def granted(_: Result) -> None:
            self._told(id_, asked_at + ttl_s * SECOND)
            if not one.lease:
                one.lease, one.until = id_, asked_at + ttl_s * SECOND

        self._write(member, commands.LEASE_GRANT, LeaseGrant(id_, ttl_s), granted)

    def _revoke(self, member: "SimulatedMember", one: Tenant) -> None:
        id_ = one.lease
        one.let_go()
        self._promised.pop(id_, None)
        self._write(member, commands.LEASE_REVOKE, LeaseRevoke(id_), lambda _: None)

    def _hand_on(self, member: "SimulatedMember", one: Tenant) -> None:
        """Have the log get what a leader of long ago has judged: it does not count."""
        judgement = LeaseRevoke(one.lease, 1, self._truth.granted[one.lease])
        self._write(member, commands.LEASE_REVOKE, judgement, lambda _: None)

    def _ask(self, member: "SimulatedMember", one: Tenant, *, is_renewal: bool) -> None:
        id_, asked_at = one.lease, self._scheduler.now

        def answered(left: TimeLeft | Any) -> None:
            if not isinstance(left, TimeLeft) or one.lease != id_:
                return  # nobody knows, or nobody cares
            until = asked_at + left.left_s * SECOND
            if left.left_s > 0:
                self._told(id_, until)
                one.until = max(one.until, until)
            elif left.left_s < 0:
                self._expired(id_)
                one.let_go()

        times = member.services.lease_times
        (times.renew if is_renewal else times.time_to_live)(id_, Promise(answered))

    def _meet(self, member: "SimulatedMember", command: commands.Command) -> None:
        """Have a lease renewed whose revocation is on its way."""
        if isinstance(command.request, LeaseRevoke):
            for one in self._all:
                if one.lease == command.request.id:
                    self._ask(member, one, is_renewal=True)

    def _lock(self, member: "SimulatedMember", one: Tenant) -> None:
        """Make the key of the lock, if there is none: no time is up as long as it is there."""
        id_, request = one.lease, TxnRequest()
        put = PutRequest(LOCK, b"%d" % one.number)
        put.lease = id_
        request.compare, request.success = [Compare(LOCK)], [put]

        def answered(result: Result) -> None:
            assert isinstance(result, TxnResult)
            now = self._scheduler.now
            if not result.succeeded or one.lease != id_ or one.until <= now:
                return
            one.is_holding = True
            holders = [each.number for each in self._all if each.is_holding and each.until > now]
            if len(holders) > 1:
                raise Violation(ONE_HOLDER, f"{holders} hold it since revision {result.revision}")

        self._write(member, commands.TXN, request, answered)

    def _told(self, id_: int, until: int) -> None:
        """Note until when a lease lives, unless its client gives it back."""
        ended_at = self._ended.get(id_, until)
        if ended_at < until:
            raise Violation(NEVER_EARLY, f"lease {id_} ended at {ended_at}, told to last {until}")
        self._promised[id_] = max(self._promised.get(id_, 0), until)

    def _expired(self, id_: int) -> None:
        """Hear that a lease is gone which no client has given back."""
        now = self._scheduler.now
        self._ended.setdefault(id_, now)
        if now < self._promised.get(id_, 0):
            raise Violation(
                NEVER_EARLY, f"lease {id_} ended at {now}, and not {self._promised[id_]}"
            )

    def wait(self) -> None:
        """Let all leases end, in a cluster that is well.  Raises: Violation if one does not."""
        for _ in range(WAIT_S_MAX):
            if not self._truth.model.leases:
                return
            self._scheduler.run_until(self._scheduler.now + SECOND)
        raise Violation(ENDED, f"leases {[*self._truth.model.leases]} are there for ever")
