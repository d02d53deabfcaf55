"""Two members that exchange lease queries."""

from etcdpy.base.errors import EtcdError
from etcdpy.cluster.apply.entries import HEADER_BYTES
from etcdpy.consensus.messages import Entry, EntryKind
from etcdpy.mvcc.command import LEASE_GRANT, Command
from etcdpy.mvcc.lease.requests import LeaseGrant
from etcdpy.mvcc.machine import NUMBER
from etcdpy.server.v3.lease.leader_queries import LeaderQueries
from etcdpy.server.v3.lease.lessor import Lessor, TimeLeft
from tests.http.grpc.client import Loop
from tests.server.v3.backend import IgnoringWaiter, SmallBackend

OVERLOAD = EtcdError(300, b"etcdserver: too many requests")


def entry_of(index, command, kind=EntryKind.NORMAL, machine=NUMBER):
    return Entry(2, index, kind, bytes(HEADER_BYTES - 1) + bytes([machine]) + command.encode())


class Reply:
    """A waiter that records its result or error."""

    def __init__(self) -> None:
        self.left: TimeLeft | None = None
        self.error = ""
        self.is_over = False

    def done(self) -> bool:
        return self.is_over

    def set_result(self, left: TimeLeft, /) -> None:
        assert self.left is None
        self.left = left

    def set_exception(self, error: EtcdError, /) -> None:
        self.error = error.cause.decode()


class Member(SmallBackend):
    """One of two members. `Pair.turn` delivers its messages, unless the link is cut."""

    def __init__(self, member_id: int, loop: Loop, boot: int = 0) -> None:
        super().__init__()
        self.member_id = member_id
        self.raft.leader_id = 1
        self.lessor = Lessor(self, loop)
        self.times = self.times._replace(request_s=7.0)
        self.lease_times = LeaderQueries(self, self.lessor, loop, boot=boot)

    def ask(self, *, is_renewal: bool = True) -> Reply:
        reply = Reply()
        ask = self.lease_times.renew if is_renewal else self.lease_times.time_to_live
        ask(7, reply)
        return reply


class Pair:
    """Two members that share a clock. The first is the leader."""

    def __init__(self) -> None:
        self.loop = Loop()
        self.members = {number: Member(number, self.loop) for number in (1, 2)}
        self.one, self.two = self.members.values()
        self.is_cut = False
        self.note_count = 0

    def grant(self, id_: int, ttl_s: int) -> None:
        for member in self.members.values():
            member.propose(Command(LEASE_GRANT, LeaseGrant(id_, ttl_s)), IgnoringWaiter())

    def elect(self, leader_id: int) -> None:
        for member in self.members.values():
            member.raft.leader_id = leader_id
            member.raft.term += 1

    def turn(self) -> None:
        """Deliver all messages and run all callbacks."""
        while self.loop.turn() or any(member.notes for member in self.members.values()):
            for number, member in self.members.items():
                notes, member.notes = member.notes, []
                for to, note in notes:
                    self.note_count += 1
                    if not self.is_cut:
                        self.members[to].services.deliver(number, note)

    def pass_time(self, time_s: float) -> None:
        for _ in range(round(time_s * 10)):
            self.loop.pass_time(0.1)
            for member in self.members.values():
                if not member.is_held:  # as each poll does
                    member.lessor.clock.resume()
            self.turn()
