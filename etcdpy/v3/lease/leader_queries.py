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
from etcdpy.v3.lease.lessor import Answer, Lessor, TimeLeft
from etcdpy.v3.loop import Loop, Timer

_RECORD: Final = struct.Struct(">BQqq")

#: How often it looks which questions have to be asked again.
LOOK_S: Final = 0.1
#: After so long without an answer a question may be lost.
LOST_S: Final = 1.0


class Kind(IntEnum):
    """What a record of a note is; the numbers are a wire format."""

    RENEW = 1
    TELL = 2
    TOLD = 3
    NOT_LEADER = 4
    CAUGHT_UP = 5  # a release before `V3_USERS` would end the connection


class _Question:
    """One that is not answered; `asked_at_s` is 0 when it has to be asked again."""

    __slots__ = ("asked_at_s", "deadline_s", "kind", "lease_id", "term", "waiter")

    def __init__(self, kind: Kind, lease_id: int, waiter: Outcome, deadline_s: float) -> None:
        self.kind = kind
        self.lease_id = lease_id
        self.waiter = waiter
        self.deadline_s = deadline_s
        self.asked_at_s = 0.0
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


class LeaseTimes:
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
        self._asks = {
            Kind.RENEW: lessor.renew,
            Kind.TELL: lessor.tell,
            Kind.CAUGHT_UP: self._look_at_learner,
        }
        self._questions: dict[int, _Question] = {}  # by number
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
        self, renewals: list[tuple[int, Outcome]], came_s: float, is_sure: bool
    ) -> None:
        """Answer those that need nothing more; each of the others becomes a question."""
        is_leader, now_s = is_sure and self._lessor.follow(), self._loop.time()
        for lease_id, waiter in renewals:
            left = self._lessor.maybe_extend(lease_id, now_s) if is_leader else None
            if left is None:
                self._begin(Kind.RENEW, lease_id, waiter, now_s - came_s)
            elif not waiter.done():
                waiter.set_result(left)

    def tell(self, lease_id: int, waiter: Outcome) -> None:
        """Tell what is left of a lease."""
        self._begin(Kind.TELL, lease_id, waiter)

    def tell_caught_up(self, member_id: int, waiter: Outcome) -> None:
        """Tell whether a learner has nearly all of the log."""
        self._begin(Kind.CAUGHT_UP, member_id - (member_id >> 63 << 64), waiter)

    def _look_at_learner(self, member_id: int, answer: Answer) -> None:
        is_caught_up = self._backend.is_caught_up(member_id % (1 << 64))
        answer(TimeLeft(int(is_caught_up), 0))

    def _begin(self, kind: Kind, lease_id: int, waiter: Outcome, waited_s: float = 0.0) -> None:
        deadline_s = self._loop.time() + self._backend.times.request_s - waited_s
        self._last_number += 1
        question = _Question(kind, lease_id, waiter, deadline_s)
        self._questions[self._last_number] = question
        self._ask(self._last_number, question)
        if self._timer is None:
            self._timer = self._loop.call_later(LOOK_S, self._look)

    def _ask(self, number: int, question: _Question) -> None:
        """Ask whoever leads, if somebody does."""
        raft = self._backend.raft
        if not raft.leader_id:
            return
        question.asked_at_s, question.term = self._loop.time(), raft.term
        if raft.leader_id == self._backend.member_id:
            self._answer(question.kind, question.lease_id, lambda left: self._hear(number, left))
        elif question.kind is not Kind.CAUGHT_UP or self._backend.has_users:
            self._note(raft.leader_id, question.kind, number, question.lease_id, 0)

    def _answer(self, kind: Kind, lease_id: int, answer: Answer) -> None:
        """Answer as the leader."""
        self._confirm(
            lambda is_sure: self._asks[kind](lease_id, answer) if is_sure else answer(None),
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

    def _hear(self, number: int, left: TimeLeft | None) -> None:
        """Take an answer; it may be the second one to a question that was asked again."""
        question = self._questions.get(number)
        if question is None:
            return
        if left is None:
            question.asked_at_s = 0.0
            return
        del self._questions[number]
        if not question.waiter.done():
            question.waiter.set_result(left)

    def _look(self) -> None:
        """Ask again what was lost, and give up what has waited too long."""
        self._timer = None
        now_s, term = self._loop.time(), self._backend.raft.term
        for number, question in list(self._questions.items()):
            if question.waiter.done():
                del self._questions[number]
            elif question.deadline_s <= now_s:
                del self._questions[number]
                cause = TIMED_OUT if self._backend.raft.leader_id else NO_LEADER.encode()
                question.waiter.set_exception(EtcdError(RAFT_INTERNAL, cause))
            elif question.term != term or question.asked_at_s + LOST_S <= now_s:
                self._ask(number, question)
        if self._questions:
            self._timer = self._loop.call_later(LOOK_S, self._look)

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
            if kind is Kind.TOLD:
                self._hear(number, TimeLeft(first, second))
            elif kind is Kind.NOT_LEADER:
                self._hear(number, None)
            else:
                self._answer(kind, first, self._answer_to(member_id, number))

    def _answer_to(self, member_id: int, number: int) -> Answer:
        """Return what tells another member the answer to its question."""

        def answer(left: TimeLeft | None) -> None:
            if left is None:
                self._note(member_id, Kind.NOT_LEADER, number, 0, 0)
            else:
                self._note(member_id, Kind.TOLD, number, *left)

        return answer
