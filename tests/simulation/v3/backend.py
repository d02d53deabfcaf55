"""What the services of v3 see of a simulated member, and those of them that a run has.

That is all which goes on without a client that asks: watches are led on and told, and old
versions swept.
"""

from collections.abc import Callable, Sequence
from itertools import count
from typing import TYPE_CHECKING

from etcdpy.base.levels import V3
from etcdpy.base.reported_version import ReportedVersion
from etcdpy.cluster.apply.applier import Outcome
from etcdpy.consensus.status import Status
from etcdpy.mvcc.command import Command
from etcdpy.server.v3.backend import RequestLimits, TimeSettings
from etcdpy.server.v3.context import ServiceContext
from etcdpy.server.v3.lease.leader_queries import LeaderQueries
from etcdpy.server.v3.lease.lessor import Lessor
from etcdpy.server.v3.scheduler import ITERATION_BUDGET_S, Scheduler
from etcdpy.server.v3.watch.dispatcher import Dispatcher
from etcdpy.tree.members import Member, bumped_revision, list_members
from tests.simulation.host import Promise
from tests.simulation.v3.loop import VirtualLoop
from tests.simulation.v3.watching import Watching

if TYPE_CHECKING:
    from tests.simulation.member import SimulatedMember

INLINE_SWEEP_NODES_MAX = 8  # changes, at each tick


class MemberBackend:
    """See v3.backend.Backend."""

    cluster_id = 1
    limits = RequestLimits()
    reported = ReportedVersion()
    size_bytes = 0
    is_serving = True

    def __init__(self, member: "SimulatedMember", loop: VirtualLoop, times: TimeSettings) -> None:
        self.times = times
        self.take_note: Callable[[int, bytes], None] = lambda _member, _note: None
        #: Told of the member's own commands, once they are on their way.
        self.on_own: Callable[[Command], None] = lambda _: None
        self.member_id = member.id
        self.kv_machine = member.keys
        self.raft = Status(member.core)
        self._member = member
        self._loop = loop

    @property
    def supports_v3(self) -> bool:
        """See Backend."""
        return self._member.level.has(V3)

    @property
    def is_learner(self) -> bool:
        """See Backend."""
        return self.member_id in self._member.core.state.learners

    def propose(self, command: Command, waiter: Outcome) -> None:
        """See Backend."""
        self._member.propose_for_keys(command, waiter)

    def propose_internal(self, command: Command) -> None:
        """See Backend."""
        self._member.propose_for_keys(command, Promise(lambda _: None))
        self.on_own(command)

    def linearize(self, waiter: Outcome) -> None:
        """See Backend."""
        self._member.read(waiter.set_result)

    def after_compaction(self, call_back: Callable[[], None]) -> None:
        """See Backend: nobody asks for it here."""
        raise NotImplementedError

    def repeat(self, interval_s: float, action: Callable[[], None]) -> None:
        """See Backend."""

        def run() -> None:
            self._loop.call_later(interval_s, run)
            action()

        self._loop.call_later(interval_s, run)

    def send_service_message(self, member_id: int, note: bytes) -> bool:
        """See Backend."""
        return self._member.send_service_message(member_id, note)

    def set_service_message_handler(self, take: Callable[[int, bytes], None]) -> None:
        """See Backend."""
        self.take_note = take

    @property
    def bumped_revision(self) -> int:
        """See Backend."""
        return bumped_revision(self._member.tree)

    def members(self) -> Sequence[Member]:
        """See Backend."""
        return list_members(self._member.tree)


class Services:
    """Those of one member."""

    def __init__(
        self, member: "SimulatedMember", loop: VirtualLoop, times: TimeSettings, boot: int
    ) -> None:
        self.loop = loop
        self.backend = MemberBackend(member, loop, times)
        scheduler = Scheduler(loop.call_soon, _new_clock())
        self.context = ServiceContext(self.backend, scheduler)
        self.dispatcher = Dispatcher(member.keys, scheduler, self.loop)
        lessor = Lessor(self.backend, loop)
        lessor._scheduler = scheduler  # its own would look at a real clock
        self.lease_times = LeaderQueries(self.backend, lessor, loop, boot=boot)
        self.watching: dict[int, Watching] = {}  # clients that are connected here
        self.engine = member.engine
        self._keys = member.keys

    def tick(self) -> None:
        """Do some of what there is always time for."""
        self._keys.sweeper.sweep(INLINE_SWEEP_NODES_MAX)

    def end(self) -> None:
        """Lose all connections."""
        for watching in list(self.watching.values()):
            watching.disconnect()


def _new_clock() -> Callable[[], float]:
    """Return one by which two slices fill a turn."""
    looks = count()
    return lambda: next(looks) * ITERATION_BUDGET_S / 2
