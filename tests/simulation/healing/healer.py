"""Runs the pure decisions for one store, in the steps of `healing.healer` and `.mover`."""

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from etcdpy.base.levels import SELF_HEALING
from etcdpy.cluster.membership import admission
from etcdpy.cluster.membership.conf_changes import change_to_move, peer_urls_of, with_token
from etcdpy.consensus.status import Status
from etcdpy.server.bootstrap.admission_state import read_founders
from etcdpy.server.bootstrap.bootstrap import InitialState
from etcdpy.server.healing import join_rules, planner
from etcdpy.server.healing.join_protocol import JoinRequest, JoinResponse, Verdict
from etcdpy.server.healing.mover import next_address
from etcdpy.server.healing.planner import Decision, Planner, View
from etcdpy.store import set_aside
from etcdpy.store.peer_records import Address, AdmissionState
from etcdpy.tree import members
from tests.simulation.healing.checks import Leadership
from tests.simulation.healing.machine import HealingMachine
from tests.simulation.healing.timers import CHANGE_TIMEOUT
from tests.simulation.member import EPOCH_NS, SimulatedMember
from tests.simulation.scheduler import SECOND
from tests.store.simulated_files import SimulatedCrash

if TYPE_CHECKING:
    from tests.simulation.healing.process import Reply
    from tests.simulation.healing.world import HealingWorld

#: About as many file operations as it takes to delete a store that was set aside.
DELETING_OPERATIONS = 25


class SimulatedHealer:
    """The healer of one store. It responds to joiners even while the store awaits admission."""

    def __init__(self, world: "HealingWorld", machine: HealingMachine, start: InitialState) -> None:
        self._world = world
        self._machine = machine
        # So that the tree does not retain them.
        self.start = start._replace(states={}, held_files=[])
        self._founders = read_founders(start.storage, start.bindings)
        self._planner = Planner()
        self._leadership = Leadership()
        self._is_ready = False  # it has applied all that was committed when it started
        self._has_old_data = set_aside.has_set_aside(start.data_dir.files, start.data_dir.layout)
        self._changing: dict[bytes, Callable[[], None]] = {}  # by token; at most one
        self._proposed_at = -CHANGE_TIMEOUT  # its size or its address
        self._listed: tuple[int, list[members.Member]] = (-1, [])  # as of an index of the tree
        if start.bindings.records.admission is AdmissionState.WAITING:  # the admission saves it
            self._record(Address((machine.url,)))

    @property
    def _is_running(self) -> bool:
        return self._machine.process is not None and self._machine.process.healer is self

    def tick(self, member: SimulatedMember) -> None:
        """Start the change that is due, if any."""
        if not self._is_ready:
            member.read(lambda _: setattr(self, "_is_ready", True))
            return
        view, world = self._observe(), self._world
        if self._has_old_data and planner.may_delete_old_data(view):
            self._delete_old_data(member)
        if self._changing or not self._is_running:
            return
        if world.scheduler.now - self._proposed_at >= CHANGE_TIMEOUT:
            self._propose_settings(member, view)
        if (view.size or not world.healing.join) and (decision := self._planner.plan(view)):
            self._commit(decision, lambda: None)

    def _propose_settings(self, member: SimulatedMember, view: View) -> None:
        world, bindings = self._world, self.start.bindings
        own = next((one for one in view.members if one.id == member.id), None)
        if own is None:
            return
        address = next_address(bindings.records.address, (self._machine.url,), own)
        if address != bindings.records.address:
            self._record(address)
            bindings.save()
        if world.healing.join and not view.size and not self._planner.find_obstacle(view):
            size = world.profile.voter_count
            member.propose_without_result(
                members.set_cluster_size(size, member.now_ns, is_first=True)
            )
        elif address.moving_from and view.level >= SELF_HEALING:
            member.propose_change(change_to_move(own, address.flag))
        else:
            return
        self._proposed_at = world.scheduler.now

    def _record(self, address: Address) -> None:
        self.start.bindings.records = self.start.bindings.records._replace(address=address)

    def _delete_old_data(self, member: SimulatedMember) -> None:
        world, machine, data_dir = self._world, self._machine, self.start.data_dir
        self._has_old_data = False
        world.checks.deletes(machine, member)
        if world.is_kill_due(weight=3):
            count = machine.random.randrange(DELETING_OPERATIONS)
            machine.files.crash_at = machine.files.operation_count + count
        try:
            set_aside.delete_set_aside(data_dir.files, data_dir.layout)
        except SimulatedCrash:
            world.kill(machine, "deleting the old data")
        machine.files.crash_at = None

    def serve(self, request: JoinRequest, reply: "Reply") -> None:
        """Respond to a joiner, after confirming and committing a change if it needs one."""

        def respond() -> None:
            outcome = self._decide(request)
            is_decision = isinstance(outcome, Decision)
            reply(JoinResponse(Verdict.WAIT, "busy", True) if is_decision else outcome)

        def confirm(dialled: Decision, found: JoinResponse | str) -> None:
            if not self._is_running:
                return
            if isinstance(found, str) or not join_rules.is_joiner(request, found):
                self._world.count("healing: requests that were not confirmed")
                reply(JoinResponse(Verdict.WAIT, "not confirmed", True))
                return
            current = self._decide(request)
            is_due = isinstance(current, Decision) and join_rules.is_confirmed(dialled, current)
            if is_due and not self._changing:
                self._commit(current, respond)
            else:
                respond()

        outcome = self._decide(request)
        if not isinstance(outcome, Decision):
            reply(outcome)
        elif self._changing:
            respond()
        else:
            url = peer_urls_of(outcome.change)[0]
            self._world.fetch(self._machine, url, None, partial(confirm, outcome))
            self._world.reach("confirming", self._world.machine_of(url))

    def _decide(self, request: JoinRequest) -> JoinResponse | Decision:
        view, consent = (
            self._observe(),
            join_rules.Consent(True, bool(self._world.healing.join), True),
        )
        is_blank = admission.is_blank(view.term, self.start.bindings.records.admission)
        founders = self._founders if is_blank else ()
        if self._machine.member is None and not founders:
            return JoinResponse(Verdict.WAIT, "it is not admitted itself")
        outcome = join_rules.respond(request, view, self._planner, consent, founders)
        member = self._machine.member
        evidence = Status(member.core).find_missing(*request.committed) if member else ""
        return join_rules.unless_conflicting(outcome, evidence)

    def _commit(self, decision: Decision, on_done: Callable[[], None]) -> None:
        world, member, change = self._world, self._machine.member, decision.change
        assert member is not None
        token = world.checks.decided(member, decision, self._leadership)
        if admission.find_unbound(change, members.list_members(member.tree), member.bindings):
            on_done()
            return
        self._changing[token] = on_done
        world.scheduler.after(CHANGE_TIMEOUT, self.finish, token)
        # The real healer proposes from a task, and Raft takes the change in its next batch.
        world.scheduler.after(world.draw_lateness(), self._propose, with_token(change, token))
        world.reach(f"proposing to {decision.action}", world.machine_of(*peer_urls_of(change)))

    def _propose(self, change: object) -> None:
        if self._is_running and self._machine.member is not None:
            self._machine.member.propose_change(change)

    def finish(self, token: bytes) -> None:
        """Stop waiting for a change, because it has been applied or has timed out."""
        on_done = self._changing.pop(token, None)
        if on_done is not None and self._is_running:
            on_done()

    def _observe(self) -> View:
        world, start, member = self._world, self.start, self._machine.member
        if self._listed[0] != start.tree.index:  # parsing it each time takes a fifth of a run
            self._listed = start.tree.index, members.list_members(start.tree)
        listed, status = self._listed[1], member and Status(member.core)
        view = View(
            own_id=start.member_id,
            cluster_id=start.cluster_id,
            leader_id=status.leader_id if status else 0,
            term=status.term if status else 1,
            commit=status.commit if status else 0,
            is_current=bool(
                status and status.has_applied_term_start and not status.has_unapplied_change
            ),
            level=member.level.current if member else start.level,
            members=listed,
            removals=members.removals(start.tree),
            size=members.cluster_size(start.tree),
            stores={one.id: start.bindings.expected(one.id) for one in listed},
            connected=world.connected_ids(member) if member else {start.member_id},
            match={one: each.match for one, each in status.progress.items()} if status else {},
            now_s=world.scheduler.now / SECOND,
            unix_s=(EPOCH_NS + world.scheduler.now + self._machine.clock_skew) // SECOND,
        )
        self._planner.observe(view)
        self._leadership.observe(view, world.scheduler.now)
        return view
