"""LeaseTimes: renews leases and tells what is left of them, by asking the leader.

Only the leader knows, and it answers once it has made sure that it still leads and has applied all
that was committed when the question came.  Whether a learner has caught up only it knows as well:
that is told as 1 s or none.  Another member's question travels to it in a note, not
in the log; all of one turn of the loop go together.  One that is lost, or comes to who does not
lead any more, is asked again until its time is up.

    note = (kind:u8 number:u64 lease:i64 0:i64 | kind:u8 number:u64 left_s:i64 granted_s:i64)*

Source: spec/v3/lease.md sections 1 and 3.
"""

import struct
from collections.abc import Callable
from enum import IntEnum
from functools import partial
from typing import Final

from etcdpy.base.error_texts import RAFT_INTERNAL, TIMED_OUT
from etcdpy.base.errors import EtcdError, PeerError
from etcdpy.consensus.pending_reads import Reader
from etcdpy.replica.apply import Outcome
from etcdpy.v3.backend import Backend
from etcdpy.v3.errors import NO_LEADER
from etcdpy.v3.lease.lessor import Lessor, Reply, TimeLeft
from etcdpy.v3.loop import Loop, Timer

_RECORD: Final = struct.Struct(">BQqq")

#: How often it looks which questions have to be asked again.
POLL_S: Final = 0.1
#: After so long without an answer a question may be lost.
LOST_S: Final = 1.0


class Kind(IntEnum):
    """What a record of a note is; the numbers are a wire format."""

    RENEW = 1
    TIME_TO_LIVE = 2
    REPLY = 3
    NOT_LEADER = 4
    CAUGHT_UP = 5  # a release before `V3_USERS` would end the connection


class _Query:
    """One that is not answered; `sent_at_s` is 0 when it has to be asked again."""

    __slots__ = ("deadline_s", "kind", "lease_id", "sent_at_s", "term", "waiter")

    def __init__(self, kind: Kind, lease_id: int, waiter: Outcome, deadline_s: float) -> None:
        self.kind = kind
        self.lease_id = lease_id
        self.waiter = waiter
        self.deadline_s = deadline_s
        self.sent_at_s = 0.0
        self.term = 0  # in which it was asked


class _Confirmation:
    """Waits until it is sure who leads; `go_on` hears whether that could be found out."""

    __slots__ = ("_go_on", "_is_told")

    def __init__(self, go_on: Callable[[bool], None]) -> None:
        self._go_on = go_on
        self._is_told = False

    def done(self) -> bool:
        """Tell whether nobody waits any more."""
        return self._is_told

    def set_result(self, _index: int, /) -> None:
        """Go on."""
        self._is_told = True
        self._go_on(True)

    def set_exception(self, _error: EtcdError, /) -> None:
        """Go on without."""
        self._is_told = True
        self._go_on(False)


class LeaderQueries:
    """The questions of one member, and those that others ask it."""

    def __init__(
        self,
        backend: Backend,
        lessor: Lessor,
        loop: Loop,
        *,
        boot: int,
        confirm_leader: Callable[[Reader], None] | None = None,
    ) -> None:
        """Questions are numbered from `boot` on, 63 bits that are drawn at each start.

        The leader may still answer what an earlier start has asked, about another lease.
        With `confirm_leader` (the gate FastLeaseKeepAlive) the renewal of a known lease waits only
        for that, and not until the committed entries are applied.
        """
        self._confirm_leader = confirm_leader
        self._backend = backend
        self._lessor = lessor
        self._loop = loop
        self._renewals: list[tuple[int, Outcome]] = []  # of this turn
        self._handlers = {
            Kind.RENEW: lessor.renew,
            Kind.TIME_TO_LIVE: lessor.time_to_live,
            Kind.CAUGHT_UP: self._check_learner,
        }
        self._queries: dict[int, _Query] = {}  # by number
        self._last_number = boot
        self._notes: dict[int, list[bytes]] = {}  # of this turn, by member
        self._timer: Timer | None = None
        backend.hear_notes(self._take_note)

    def renew(self, lease_id: int, waiter: Outcome) -> None:
        """Begin a lease's time anew; on the leader one confirmation does for all of this turn."""
        if not self._renewals:
            if self._backend.raft.leader_id != self._backend.member_id:
                self._begin(Kind.RENEW, lease_id, waiter)
                return
            self._loop.call_soon(self._renew_all)
        self._renewals.append((lease_id, waiter))

    def _renew_all(self) -> None:
        renewals, self._renewals = self._renewals, []
        if self._confirm_leader is not None:
            known = [each for each in renewals if self._is_fast(each[0])]
            if known:
                self._confirm(partial(self._extend_all, known, self._loop.time()), is_fast=True)
                renewals = [each for each in renewals if not self._is_fast(each[0])]
        if renewals:
            self._confirm(partial(self._extend_all, renewals, self._loop.time()))

    def _is_fast(self, lease_id: int) -> bool:
        """Return whether a renewal may skip the wait: an unknown lease may be about to exist."""
        if self._confirm_leader is None or not self._backend.raft.has_applied_term_start:
            return False
        return self._backend.keys.store.leases.find(lease_id) is not None

    def _extend_all(
        self, renewals: list[tuple[int, Outcome]], arrived_s: float, is_confirmed: bool
    ) -> None:
        """Answer those that need nothing more; each of the others becomes a question."""
        is_leader, now_s = is_confirmed and self._lessor.sync_term(), self._loop.time()
        for lease_id, waiter in renewals:
            left = self._lessor.maybe_extend(lease_id, now_s) if is_leader else None
            if left is None:
                self._begin(Kind.RENEW, lease_id, waiter, now_s - arrived_s)
            elif not waiter.done():
                waiter.set_result(left)

    def time_to_live(self, lease_id: int, waiter: Outcome) -> None:
        """Tell what is left of a lease."""
        self._begin(Kind.TIME_TO_LIVE, lease_id, waiter)

    def check_learner(self, member_id: int, waiter: Outcome) -> None:
        """Tell whether a learner has nearly all of the log."""
        self._begin(Kind.CAUGHT_UP, member_id - (member_id >> 63 << 64), waiter)

    def _check_learner(self, member_id: int, reply: Reply) -> None:
        is_caught_up = self._backend.is_caught_up(member_id % (1 << 64))
        reply(TimeLeft(int(is_caught_up), 0))

    def _begin(self, kind: Kind, lease_id: int, waiter: Outcome, waited_s: float = 0.0) -> None:
        deadline_s = self._loop.time() + self._backend.times.request_s - waited_s
        self._last_number += 1
        query = _Query(kind, lease_id, waiter, deadline_s)
        self._queries[self._last_number] = query
        self._send(self._last_number, query)
        if self._timer is None:
            self._timer = self._loop.call_later(POLL_S, self._poll)

    def _send(self, number: int, query: _Query) -> None:
        """Ask whoever leads, if somebody does."""
        raft = self._backend.raft
        if not raft.leader_id:
            return
        query.sent_at_s, query.term = self._loop.time(), raft.term
        if raft.leader_id == self._backend.member_id:
            self._serve(query.kind, query.lease_id, lambda left: self._on_reply(number, left))
        elif query.kind is not Kind.CAUGHT_UP or self._backend.has_users:
            self._note(raft.leader_id, query.kind, number, query.lease_id, 0)

    def _serve(self, kind: Kind, lease_id: int, reply: Reply) -> None:
        """Answer as the leader."""
        self._confirm(
            lambda is_confirmed: (
                self._handlers[kind](lease_id, reply) if is_confirmed else reply(None)
            ),
            is_fast=kind is Kind.RENEW and self._is_fast(lease_id),
        )

    def _confirm(self, go_on: Callable[[bool], None], *, is_fast: bool = False) -> None:
        try:
            if is_fast and self._confirm_leader is not None:
                self._confirm_leader(_Confirmation(go_on))
            else:
                self._backend.linearize(_Confirmation(go_on))
        except EtcdError:
            go_on(False)

    def _on_reply(self, number: int, left: TimeLeft | None) -> None:
        """Take an answer; it may be the second one to a question that was asked again."""
        query = self._queries.get(number)
        if query is None:
            return
        if left is None:
            query.sent_at_s = 0.0
            return
        del self._queries[number]
        if not query.waiter.done():
            query.waiter.set_result(left)

    def _poll(self) -> None:
        """Ask again what was lost, and give up what has waited too long."""
        self._timer = None
        now_s, term = self._loop.time(), self._backend.raft.term
        for number, query in list(self._queries.items()):
            if query.waiter.done():
                del self._queries[number]
            elif query.deadline_s <= now_s:
                del self._queries[number]
                cause = TIMED_OUT if self._backend.raft.leader_id else NO_LEADER.encode()
                query.waiter.set_exception(EtcdError(RAFT_INTERNAL, cause))
            elif query.term != term or query.sent_at_s + LOST_S <= now_s:
                self._send(number, query)
        if self._queries:
            self._timer = self._loop.call_later(POLL_S, self._poll)

    # Notes

    def _note(self, member_id: int, kind: Kind, number: int, first: int, second: int) -> None:
        """Say something to another member at the end of this turn."""
        if not self._notes:
            self._loop.call_soon(self._send_notes)
        record = _RECORD.pack(kind, number, first, second)
        self._notes.setdefault(member_id, []).append(record)

    def _send_notes(self) -> None:
        notes, self._notes = self._notes, {}
        for member_id, records in notes.items():
            self._backend.send_note(member_id, b"".join(records))

    def _take_note(self, member_id: int, note: bytes) -> None:
        """Take what another member asks or answers.  Raises: PeerError if it is neither."""
        try:
            records = [(Kind(kind), *rest) for kind, *rest in _RECORD.iter_unpack(note)]
        except (ValueError, struct.error) as error:
            raise PeerError(f"a note of {len(note)} bytes that is none: {error}") from error
        for kind, number, first, second in records:
            if kind is Kind.REPLY:
                self._on_reply(number, TimeLeft(first, second))
            elif kind is Kind.NOT_LEADER:
                self._on_reply(number, None)
            else:
                self._serve(kind, first, self._reply_to(member_id, number))

    def _reply_to(self, member_id: int, number: int) -> Reply:
        """Return what tells another member the answer to its question."""

        def reply(left: TimeLeft | None) -> None:
            if left is None:
                self._note(member_id, Kind.NOT_LEADER, number, 0, 0)
            else:
                self._note(member_id, Kind.REPLY, number, *left)

        return reply
