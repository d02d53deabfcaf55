"""Lessor: how much time leases have left, which the leader alone counts, and by its own clock.

It has a lease revoked when its time is up.  Once it has proposed that, nothing renews the lease; it
stays due until the revocation is applied, and that counts only in the term in which it was judged.
A new leader begins anew with what each lease was granted, and one election time-out, for nobody
could renew meanwhile.  It starts counting only when it has applied the first entry of its term:
before that its leases are out of date and no renewal is answered.  A member that is elected while
it starts up renews leases for the other members but expires none, and restarts the count when it
accepts clients itself.  Other members count nothing.

Where checkpoints are wished, it has what is left of long leases kept in the log now and then, and a
new leader begins with that.  Before such a lease is renewed, that is taken back: it must not end
early because the leader changes.
Source: spec/v3/lease.md sections 1 and 3, spec/v3/lessons.md, "Leases and locks".
"""

from collections.abc import Callable, Collection
from contextlib import suppress
from heapq import heappop, heappush
from math import ceil, inf
from typing import Final, NamedTuple

from etcdpy.base.errors import EtcdError
from etcdpy.mvcc.command import LEASE_CHECKPOINT, LEASE_REVOKE, Command
from etcdpy.mvcc.lease.requests import FencedLeaseRequest, LeaseCheckpoint, LeaseRevoke
from etcdpy.mvcc.lease.state import Lease
from etcdpy.pb.errors import V3Error
from etcdpy.v3.backend import Backend
from etcdpy.v3.loop import Loop, Timer
from etcdpy.v3.scheduler import Scheduler

#: How often it looks whose time is up; etcd's number.
POLL_S: Final = 0.5
#: Leases that end at once, and when the next ones may: a thousand a second, as with etcd, but so
#: few together that nobody who writes has to wait for them.
PROPOSALS_PER_SLICE: Final = 50
PAUSE_S: Final = 0.05
#: Leases that are looked at before others have their turn.
LEASES_PER_SLICE: Final = 1_000
#: After so long a revocation that was not applied is proposed again; etcd's number.
RETRY_S: Final = 3.0


class TimeLeft(NamedTuple):
    """Whole seconds: what is left of a lease, and what it was granted; -1 and 0 of none."""

    left_s: int
    granted_s: int


NO_LEASE: Final = TimeLeft(-1, 0)
#: Hears what is left, None from a member that does not lead.
Reply = Callable[[TimeLeft | None], None]


class _Reset:
    """Who waits until a lease has all of its time again, and then goes on or gives up."""

    __slots__ = ("_give_up", "_go_on")

    def __init__(self, go_on: Callable[[], None], give_up: Callable[[], None]) -> None:
        self._go_on = go_on
        self._give_up = give_up

    def done(self) -> bool:
        """Tell that somebody waits."""
        return False

    def set_result(self, _result: object, /) -> None:
        """Go on."""
        self._go_on()

    def set_exception(self, error: EtcdError, /) -> None:
        """Go on if the lease has ended meanwhile."""
        if isinstance(error, V3Error):
            self._go_on()
        else:
            self._give_up()


class Lessor:
    """Counts while its member leads; on one loop.

    `_ends` has the time at which each lease ends, `_queue` one entry for each: when to look at it
    next.  That may be before its end, since it was renewed or is long.
    """

    def __init__(self, backend: Backend, loop: Loop) -> None:
        self._backend = backend
        self._keys = backend.keys
        self._loop = loop
        self._scheduler = Scheduler(loop.call_soon)
        self._term = 0  # in which it counts, 0 while it does not
        self._is_serving = False  # whether the member accepted clients when the count began
        self._began_s = 0.0
        self._full = TimeLeft(0, 0)  # the last answer to a renewal: most leases are equally long
        self._inherited: list[Lease] = []  # from before this term, not counted yet
        self._ends: dict[Lease, float] = {}
        self._queue: list[tuple[float, int, int, Lease]] = []
        self._waiting: dict[Lease, list[Reply]] = {}  # to be renewed, while it is being revoked
        self._checkpointed: dict[
            Lease, float
        ] = {}  # since when the log may have what is left of them
        self._timer: Timer | None = None
        backend.keys.on_lease_changes = self._note_changes
        backend.repeat(POLL_S, self.poll)

    def sync_term(self, new: Collection[Lease] = ()) -> bool:
        """Return whether this member counts lease time; start or stop if that has changed.

        `new` are leases that were granted just now.
        """
        backend, raft = self._backend, self._backend.raft
        term = raft.term if raft.has_applied_term_start else 0
        if term != self._term or (term and not self._is_serving and backend.is_serving):
            self._stop()
            if term:
                self._begin(term, new)
        return term != 0

    def renew(self, id_: int, reply: Reply) -> None:
        """Begin a lease's time anew, unless it is up: then answer when the lease is gone."""
        if not self.sync_term():
            reply(None)
            return
        now_s = self._loop.time()
        left = self.maybe_extend(id_, now_s)
        lease = self._keys.store.leases.find(id_)
        if left is not None or lease is None:
            reply(left)
        elif self._end_of(lease) <= now_s:
            self._waiting.setdefault(lease, []).append(reply)
        else:
            self._reset(lease, reply)

    def maybe_extend(self, id_: int, now_s: float) -> TimeLeft | None:
        """Do `renew` as the leader and return its answer; None where it has to wait for the log."""
        lease = self._keys.store.leases.find(id_)
        if lease is None:
            return NO_LEASE
        if self._end_of(lease) <= now_s or lease.remaining_s or lease in self._checkpointed:
            return None
        self._ends[lease] = now_s + lease.ttl_s
        self._keys.metrics.renewed_count += 1
        if self._full.granted_s != lease.ttl_s:
            self._full = TimeLeft(lease.ttl_s, lease.ttl_s)
        return self._full

    def time_to_live(self, id_: int, reply: Reply) -> None:
        """Tell what is left of a lease."""
        if not self.sync_term():
            reply(None)
            return
        lease = self._keys.store.leases.find(id_)
        if lease is None:
            reply(NO_LEASE)
            return
        left_s = int(self._end_of(lease) - self._loop.time())
        reply(TimeLeft(max(0, left_s), lease.ttl_s))

    def order(self, lease: Lease) -> float:
        """Return what leases are listed by: here when they end, elsewhere how long they last."""
        return self._ends.get(lease, self._began_s + lease.ttl_s)

    def poll(self) -> None:
        """Have those revoked whose time is up, as many as may be at once; the others follow."""
        if not self.sync_term() or not self._is_serving:
            return
        now_s, proposed = self._loop.time(), 0
        for _ in range(LEASES_PER_SLICE):
            if not self._queue or self._queue[0][0] > now_s:
                return
            if proposed == PROPOSALS_PER_SLICE:
                break
            _, index, _, lease = heappop(self._queue)
            end_s = self._ends.get(lease)
            if end_s is None:
                continue  # it is gone
            if end_s <= now_s:
                heappush(self._queue, (now_s + RETRY_S, index, lease.id, lease))
                self._propose(LEASE_REVOKE, LeaseRevoke(lease.id, self._term, index))
                proposed += 1
                continue
            if self._schedule(lease, now_s):
                self._checkpointed[lease] = now_s
                left = LeaseCheckpoint(lease.id, self._term, index, ceil(end_s - now_s))
                self._propose(LEASE_CHECKPOINT, left)
                proposed += 1
        if self._timer is None:
            self._timer = self._loop.call_later(PAUSE_S, self._poll_again)

    def step(self) -> bool:
        """Count some of the leases that were there before this term; a slice for `Scheduler`."""
        inherited = self._inherited
        for lease in inherited[-LEASES_PER_SLICE:]:
            if self._keys.store.leases.find(lease.id) is lease:
                self._end_of(lease)
        del inherited[-LEASES_PER_SLICE:]
        return bool(inherited)

    def _poll_again(self) -> None:
        self._timer = None
        self.poll()

    def _begin(self, term: int, new: Collection[Lease]) -> None:
        self._term = term
        self._is_serving = self._backend.is_serving
        self._began_s = self._loop.time()
        leases = self._keys.store.leases
        self._inherited = [lease for lease in leases if lease not in new]
        self._scheduler.add(self)

    def _stop(self) -> None:
        """Forget all: who waits asks the next leader."""
        self._term = 0
        waiting = self._waiting
        self._inherited, self._ends, self._queue, self._waiting = [], {}, [], {}
        self._checkpointed = {}
        for replies in waiting.values():
            for reply in replies:
                reply(None)

    def _end_of(self, lease: Lease) -> float:
        """Return when a lease ends; one that is not counted yet is from before this term."""
        end_s = self._ends.get(lease)
        if end_s is None:
            end_s = self._count(lease, self._began_s + self._backend.times.election_s)
        return end_s

    def _count(self, lease: Lease, begin_s: float) -> float:
        """Count a lease's time from a moment on; return when it ends."""
        end_s = self._ends[lease] = begin_s + (lease.remaining_s or lease.ttl_s)
        self._schedule(lease, self._loop.time())
        return end_s

    def _schedule(self, lease: Lease, now_s: float) -> bool:
        """Put a lease to where it is to be looked at next; tell whether it is a long one."""
        end_s, checkpoint_s = self._ends[lease], self._backend.times.checkpoint_s
        is_long = checkpoint_s > 0 and end_s - now_s > checkpoint_s
        next_s = now_s + checkpoint_s if is_long else end_s
        # Leases out of a backup all have one index: their ids set them apart.
        heappush(self._queue, (next_s, lease.granted_index, lease.id, lease))
        return is_long

    def _propose(self, kind: int, request: FencedLeaseRequest) -> None:
        with suppress(EtcdError):  # there is no room: it is still due, or so the next time
            self._backend.propose_own(Command(kind, request))

    def _reset(self, lease: Lease, reply: Reply) -> None:
        """Have the log forget what was left of a lease, and renew it then.

        What has been kept meanwhile has to be forgotten too.
        """
        checkpointed_s = self._checkpointed.get(lease)

        def go_on() -> None:
            if self._checkpointed.get(lease) == checkpointed_s:
                self._checkpointed.pop(lease, None)
            self.renew(lease.id, reply)

        request = LeaseCheckpoint(lease.id, self._term, lease.granted_index)
        command = Command(LEASE_CHECKPOINT, request)
        try:
            self._backend.propose(command, _Reset(go_on, lambda: reply(None)))
        except EtcdError:
            reply(None)

    def _note_changes(self, changed: list[Lease]) -> None:
        """Count what was granted, and let go of what has ended."""
        leases, metrics = self._keys.store.leases, self._keys.metrics
        for lease in changed:
            if leases.find(lease.id) is lease:
                metrics.granted_count += 1
                metrics.ttls.observe(lease.ttl_s)
            else:
                metrics.revoked_count += 1
        if not self.sync_term(changed):
            return
        for lease in changed:
            if leases.find(lease.id) is lease:
                self._count(lease, self._loop.time())
                continue
            metrics.expired_count += self._ends.pop(lease, inf) <= self._loop.time()
            self._checkpointed.pop(lease, None)
            for reply in self._waiting.pop(lease, ()):
                reply(NO_LEASE)
