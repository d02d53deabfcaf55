"""Follows every write from its member to the log, and checks the rules for resending it.

The checker never looks at the product's table of unsettled proposals. It sees a write when its
member *gives* it to a leader, by forwarding or appending it, and when a member applies it. All
clients of one boot count as one connection. `agreement` checks that nothing is applied twice.

The rules are:

1. The writes at one member are applied in order, unless the simulated network swapped two forwards
   to one leader, which TCP does not.
2. A write is resent only while its client waits.
3. A write is resent once its member has applied a later term's entry without it, and knows a
   leader. The exceptions are a snapshot, a later write that overtook it, and the last eighth of the
   timeout.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import count

from etcdpy.cluster.apply.entries import HEADER_BYTES
from etcdpy.consensus.messages import Entry, Message, MessageKind
from etcdpy.consensus.pump import Action, Install, Persist, SendNow
from tests.simulation.host import Host, WaitingClient
from tests.simulation.member import CLIENT_TIMEOUT, SimulatedMember
from tests.simulation.violation import Violation

IN_ORDER = "a connection's writes are applied in order"
ONLY_AWAITED = "a write is resent only while its client waits"
RESENT = "a write that a leader change has lost is resent"

#: A member measures the timeout in ticks too, and its clock may be a tenth fast.
TIME_LEFT_MIN = CLIENT_TIMEOUT // 8


@dataclass(eq=False, slots=True)
class Write:
    """One proposal, and what has happened to it since it was last given to a leader."""

    number: int  # ascending in the order of the proposals
    member: SimulatedMember
    client: WaitingClient | None  # None for the member's own commands
    deadline: int
    term: int = 0  # of the leader that it was given to; 0 before that
    arrival: int = 0  # its rank among the forwards that have reached a leader; 0 before that
    is_guaranteed: bool = True  # its member has installed no snapshot meanwhile
    is_passed_on: bool = False  # it has no client, and a deposed leader has forwarded it
    index: int = 0  # of its entry, once any member has applied that

    def is_awaited(self, now: int) -> bool:
        """Return whether its client has neither given up nor timed out."""
        return self.client is not None and now < min(self.client.gives_up_at, self.deadline)

    def __str__(self) -> str:
        return f"write {self.number} of {self.member.id} (term {self.term})"


class _Connection:
    """The clients' writes at one boot of a member."""

    def __init__(self) -> None:
        self.in_flight: list[Write] = []  # guaranteed, in the order in which they were given
        self.lost: list[Write] = []  # the member has applied a later term's entry without them
        self.applied: list[Write] = []  # by any member, in the order of the log
        self.highest_applied = 0  # the highest number among those


class ResendChecker:
    """Checks both halves of the guarantee, for all writes of one run."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._writes: dict[bytes, Write] = {}  # by envelope
        self._connections: dict[SimulatedMember, _Connection] = {}
        self._arrivals = count(1)
        self._applied_index = 0

    def proposed(
        self, member: SimulatedMember, data: bytes, client: WaitingClient | None, deadline: int
    ) -> None:
        """Begin to follow a proposal."""
        write = Write(len(self._writes) + 1, member, client, deadline)
        self._writes[data[:HEADER_BYTES]] = write
        if member not in self._connections:
            self._connections[member] = _Connection()

    def get_write(self, data: bytes) -> Write:
        """Return the write that has this entry data."""
        return self._writes[data[:HEADER_BYTES]]

    def _writes_in(self, entries: Sequence[Entry]) -> Iterator[Write]:
        for entry in entries:
            if write := self._writes.get(entry.data[:HEADER_BYTES]):
                yield write

    # ---- from the member to a leader

    def began_batch(self, member: SimulatedMember, actions: Sequence[Action]) -> None:
        """Check what a member has given to a leader in one batch, and what it has not."""
        state = member.core.state
        connection = self._connections.get(member)
        if connection is not None and any(isinstance(action, Install) for action in actions):
            _release(connection)
        for action in actions:
            if isinstance(action, SendNow):
                for message in action.messages:
                    if message.kind is MessageKind.PROPOSE:
                        self._forwarded(member, message)
            elif isinstance(action, Persist) and member.is_leader:
                appended = [entry for entry in action.entries if entry.term == state.term]
                for write in self._writes_in(appended):
                    if write.member is member:
                        self._given(write, state.term)
        if connection is not None and connection.lost and _can_propose(member):
            self._check_abandoned(connection)

    def _forwarded(self, member: SimulatedMember, message: Message) -> None:
        for write in self._writes_in(message.entries):
            if write.member is member:
                self._given(write, message.term)
            elif write.client is None:
                self._host.count("resending: writes passed on")
                write.is_passed_on = True

    def _given(self, write: Write, term: int) -> None:
        # A write that was passed on may return to its own member, which is not a resend.
        if write.term and not write.is_passed_on:
            self._host.count("resending: writes resent")
            if not write.is_awaited(self._host.scheduler.now):
                raise Violation(ONLY_AWAITED, f"{write} was given to the leader of {term} too")
        write.term = term
        write.arrival = 0
        if write.client is None:
            return
        connection = self._connections[write.member]
        for writes in (connection.in_flight, connection.lost):
            if write in writes:
                writes.remove(write)
        if write.is_guaranteed:
            connection.in_flight.append(write)

    def _check_abandoned(self, connection: _Connection) -> None:
        """Check the lost writes that a member has not resent although it could."""
        now = self._host.scheduler.now
        for write in connection.lost:
            if write.is_awaited(now) and write.deadline - now > TIME_LEFT_MIN:
                raise Violation(RESENT, f"{write} is lost, and its client still waits")
            self._host.count("resending: lost writes whose clients had left")
        connection.lost.clear()

    def delivered(self, message: Message) -> None:
        """Record the order in which forwards reach a leader, which ignores a second copy."""
        for write in self._writes_in(message.entries):
            if write.term == message.term and not write.arrival:
                write.arrival = next(self._arrivals)

    # ---- from the log to the members

    def applied(self, member: SimulatedMember, entries: Sequence[Entry]) -> None:
        """Check the order of newly applied writes, and find those that `member` has lost."""
        connection = self._connections.get(member)
        for entry in entries:
            write = self._writes.get(entry.data[:HEADER_BYTES])
            if entry.index > self._applied_index:
                self._applied_index = entry.index
                if write is not None and write.client is not None:
                    write.index = entry.index
                    self._check_order(write)
            if connection is not None and connection.in_flight:
                self._settle(connection, entry, write)

    def _settle(self, connection: _Connection, entry: Entry, applied: Write | None) -> None:
        in_flight = connection.in_flight
        while in_flight and in_flight[0].term < entry.term:
            write = in_flight.pop(0)
            if write.is_guaranteed:
                connection.lost.append(write)
        if applied is not None and applied in in_flight and applied.term == entry.term:
            position = in_flight.index(applied)
            if position:
                self._host.count("resending: writes that overtook others")
            del in_flight[: position + 1]

    def _check_order(self, write: Write) -> None:
        connection = self._connections[write.member]
        if write.number < connection.highest_applied:
            for other in connection.applied:
                if other.number > write.number and not _has_network_swapped(write, other):
                    raise Violation(IN_ORDER, f"{write} was applied after {other}")
            self._host.count("resending: writes that the network reordered")
        connection.applied.append(write)
        connection.highest_applied = max(connection.highest_applied, write.number)


def _release(connection: _Connection) -> None:
    """Expect no resend of the writes that are on their way."""
    for write in (*connection.in_flight, *connection.lost):
        write.is_guaranteed = False
    connection.in_flight.clear()
    connection.lost.clear()


def _can_propose(member: SimulatedMember) -> bool:
    """Return whether a member knows a leader that accepts writes, as far as it can tell."""
    state = member.core.state
    if not member.is_leader:
        return state.leader_id != 0
    return not state.transfer_to and member.id in state.voters and not state.is_removed


def _has_network_swapped(earlier: Write, later: Write) -> bool:
    """Return whether both went to one leader, which got `later` first. TCP never does that."""
    return earlier.term == later.term and 0 < later.arrival < earlier.arrival
