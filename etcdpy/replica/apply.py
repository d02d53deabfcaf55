"""Committed entries to their state machines, and results back to who waits for them.

Only an entry of this very boot may answer a waiting proposal: one of an earlier boot can still
commit, and its counter may equal one of ours.  An entry that its machine has not finished is gone
on with in the next call, and nothing after it is applied before.
"""

import logging
import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final, NamedTuple, Protocol

from etcdpy.base.collector import freeze_existing_objects
from etcdpy.base.durations import format_duration
from etcdpy.base.error_texts import NOT_CAPABLE, RAFT_INTERNAL, TOO_MANY, TOO_MANY_REQUESTS
from etcdpy.base.errors import EtcdError, FatalError
from etcdpy.base.logs import fields
from etcdpy.base.machine import UNFINISHED, Commands, EntryPosition, Machine
from etcdpy.consensus.codec import decode_conf_change
from etcdpy.consensus.interfaces import Applied
from etcdpy.consensus.messages import ConfChange, Entry, EntryKind
from etcdpy.replica import entries as envelopes
from etcdpy.replica.level import Level

log = logging.getLogger("etcdpy.etcdserver")

#: By kind of entry: what raises ValueError for data that could not be applied, or that no member
#: proposes.
EntryChecks = Mapping[EntryKind, Callable[[bytes], None]]


_CONF_CHANGE: Final = int(EntryKind.CONF_CHANGE)

#: etcd's number.
SLOW_APPLY_NS = 100_000_000


class Outcome(Protocol):
    """Who waits for what becomes of a proposal; a future is one."""

    def done(self) -> bool:
        """Tell whether nobody waits any more."""

    def set_result(self, result: Any, /) -> None:
        """Hear that it was applied, and what the machine says of that."""

    def set_exception(self, error: EtcdError, /) -> None:
        """Hear that it was refused, or that nobody knows in time."""


class _Pending:
    """A proposal of this boot that has not been applied yet, with its deadline in loop time."""

    __slots__ = ("command", "deadline_s", "result")

    def __init__(self, command: Any, result: Outcome, deadline_s: float) -> None:
        self.command = command
        self.result = result
        self.deadline_s = deadline_s


class _InProgress(NamedTuple):
    """An entry that its machine needs more turns for."""

    machine: Commands[Any]
    command: Any
    place: EntryPosition
    counter: int  # of the proposal that waits for it, 0 where none does


class EntryApplier:
    """Applies committed entries to the machines, in order, and resolves the proposals of this boot.

    `on_conf_change` applies a configuration change to what the application knows of the members
    and tells whether it took effect.
    Invariant: `applied` is the index of the last entry that is applied whole.
    """

    def __init__(
        self,
        machines: Sequence[Machine[Any]],
        level: Level,
        *,
        member_id: int,
        boot: int,
        applied: int,
        on_conf_change: Callable[[ConfChange], bool],
        pending_max: int,
        slow_ns: int = SLOW_APPLY_NS,
        has_priority: Callable[[Any], bool] | None = None,
    ) -> None:
        """`pending_max` proposals wait at once; the driver bounds their bytes.

        Applying entries for longer than `slow_ns` is worth a line.  A command for which
        `has_priority` is true is accepted until twice `pending_max` wait.
        """
        self._has_priority = has_priority
        self._slow_ns = slow_ns
        self._machines = {machine.number: machine for machine in machines}
        self._table = envelopes.table_of([level, *machines])
        self._level = level
        self.applied = applied
        self._origin = envelopes.ORIGIN.pack(member_id, boot)
        self._counter = 0
        # Counted for who asks.
        self.failed_count = 0
        self.slow_count = 0  # calls of `apply`
        self.rejected_count = 0  # for want of room
        self._pending: dict[int, _Pending] = {}  # by counter; deadlines ascend with it
        self._in_progress: _InProgress | None = None
        self._on_conf_change = on_conf_change
        self._pending_max = pending_max

    @property
    def pending_count(self) -> int:
        """How many proposals of this boot wait for their result."""
        return len(self._pending)

    # Proposals

    def register(
        self, machine: int, command: Any, data: bytes, result: Outcome, deadline_s: float
    ) -> bytes:
        """Return the entry for `command` of that machine, which `data` is the encoded form of.

        What comes of it will be set on `result`.
        Raises: EtcdError 121 when as many wait as may, 300 before the machine's level is in force.
        """
        self._check_level(machine)
        if len(self._pending) >= self._pending_max and not self._may_exceed(command):
            self.rejected_count += 1
            raise EtcdError(TOO_MANY_REQUESTS, TOO_MANY)
        self._counter = counter = self._counter + 1
        self._pending[counter] = _Pending(command, result, deadline_s)
        return envelopes.HEAD.pack(self._origin, counter, machine) + data

    def _may_exceed(self, command: Any) -> bool:
        if self._has_priority is None or len(self._pending) >= 2 * self._pending_max:
            return False
        return self._has_priority(command)

    def wrap(self, machine: int, data: bytes) -> bytes:
        """Return the entry for an encoded command that nobody waits for.

        Raises: EtcdError 300 before the machine's level is in force.
        """
        self._check_level(machine)
        return envelopes.HEAD.pack(self._origin, 0, machine) + data

    def _check_level(self, machine: int) -> None:
        if self._table[machine].since > self._level.current:
            raise EtcdError(RAFT_INTERNAL, NOT_CAPABLE)

    def forget(self, entry: bytes) -> None:
        """Take back a registration whose entry was not proposed after all."""
        _, counter, _ = envelopes.HEAD.unpack_from(entry)
        self._pending.pop(counter, None)
        self.rejected_count += 1

    def expire(self, now_s: float, explain: Callable[[float], bytes]) -> None:
        """Fail the proposals whose time is up; they may still be applied later.

        `explain` returns the cause for one whose deadline was at that loop time.
        """
        while self._pending:
            counter = next(iter(self._pending))
            waiting = self._pending[counter]
            if waiting.deadline_s > now_s:
                return
            del self._pending[counter]
            self.failed_count += 1
            if not waiting.result.done():
                cause = explain(waiting.deadline_s)
                waiting.result.set_exception(EtcdError(RAFT_INTERNAL, cause))

    def fail_all(self, cause: bytes) -> None:
        """Fail every waiting proposal: the member stops."""
        self.expire(float("inf"), lambda _: cause)

    # Entries

    def entry_checks(self, check_change: Callable[[bytes], None]) -> EntryChecks:
        """Return what is asked of an entry before a peer may have it in the log.

        `check_change` is that for changes of the configuration, which no machine knows.
        """
        return {
            EntryKind.NORMAL: partial(envelopes.check, self._table),
            EntryKind.CONF_CHANGE: check_change,
        }

    def replace(self, states: Mapping[int, object], applied: int, level: int) -> None:
        """Go on from a snapshot: `states`, by machine, hold all entries up to `applied`.

        `level` was in force there; the data directory is ready for it.  A machine that is not among
        them has had no command yet.

        Proposals of this boot that are among them have no result here: they run into their
        time-out, since nobody knows what came of them.
        """
        self.applied = applied
        self._in_progress = None
        self._level.advance_to(level)
        for number, state in states.items():
            self._machines[number].replace(state)

    def apply(self, entries: Sequence[Entry]) -> Applied:
        """Apply `entries`, the next ones of the log, as far as one turn has time for.

        Raises: FatalError for a gap or for an entry that this release can't read.
        """
        began_ns = time.perf_counter_ns()
        rejected: list[int] = []
        for entry in entries:
            if entry.index != self.applied + 1:
                raise FatalError(f"entry {entry.index} was handed out after {self.applied}")
            if entry.kind == _CONF_CHANGE:
                if not self._on_conf_change(decode_conf_change(entry.data)):
                    rejected.append(entry.index)
            # A new leader's first entry is empty.
            elif entry.data and not self._apply_normal(entry):
                break
            self.applied = entry.index
        took_ns = time.perf_counter_ns() - began_ns
        if took_ns > self._slow_ns:
            self._log_slow(entries, took_ns)
        return Applied(self.applied, rejected)

    def _log_slow(self, entries: Sequence[Entry], took_ns: int) -> None:
        self.slow_count += 1
        took = format_duration(took_ns)
        log.warning(
            'request "entries:%d-%d" with result "" took too long (%s) to execute',
            entries[0].index,
            entries[-1].index,
            took,
            extra=fields(
                "apply request took too long",
                took=took,
                expected_duration=format_duration(self._slow_ns),
                first_index=entries[0].index,
                last_index=entries[-1].index,
            ),
        )

    def _apply_normal(self, entry: Entry) -> bool:
        """Apply an entry, or go on with it; return whether it is done."""
        if self._in_progress is not None:
            return self._run(*self._in_progress)
        term, index, _, data = entry
        place = EntryPosition(index, term, self._level.current)
        if data.startswith(self._origin) and len(data) >= envelopes.HEAD_BYTES:
            _, counter, number = envelopes.HEAD.unpack_from(data)
            waiting = self._pending.get(counter)
            if waiting is not None:
                # Our own command object is what these bytes were packed from: nothing to decode.
                return self._run(self._table[number], waiting.command, place, counter)
        try:
            machine, command = envelopes.read(self._table, data)
        except ValueError as error:
            raise FatalError(f"entry {entry.index} can't be read: {error}") from error
        return self._run(machine, command, place, 0)

    def _run(
        self, machine: Commands[Any], command: Any, place: EntryPosition, counter: int
    ) -> bool:
        """Have a machine do a command, and answer who waits; return whether it is done."""
        refusal: EtcdError | None = None
        outcome: object = None
        try:
            outcome = machine.apply(command, place)
        except EtcdError as error:
            # A result, not a fault.  Its tracebacks would refer back to this frame, and that cycle
            # would keep the command and its client's request in memory.
            error.__context__ = error.__cause__ = None
            refusal = error.with_traceback(None)
        if outcome is UNFINISHED:
            freeze_existing_objects()  # it may be changing a million keys
            self._in_progress = _InProgress(machine, command, place, counter)
            return False
        self._in_progress = None
        # Who waited for it may have been withdrawn while it was under way.
        if counter and (waiting := self._pending.pop(counter, None)) is not None:
            result = waiting.result
            if not result.done():
                if refusal is None:
                    result.set_result(outcome)
                else:
                    result.set_exception(refusal)
        machine.notify_watchers()
        return True
