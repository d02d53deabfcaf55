"""Handshakes and admissions: the real rules and records, on the simulated network.

A machine with an empty store runs an `Applicant` instead of a member. The loop around the rules
follows `etcdpy.server.member.admission`, but lacks the first check of the peers' member lists.
"""

from collections.abc import Collection
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from etcdpy.base.errors import FatalError
from etcdpy.base.levels import LATEST
from etcdpy.cluster.membership import admission
from etcdpy.cluster.peers.bindings import Bindings
from etcdpy.cluster.peers.protocol import PROTOCOL_VERSION, Handshake, PeerConnectionError, Report
from etcdpy.consensus.status import Status
from etcdpy.server.bootstrap import admission_state
from etcdpy.server.bootstrap.bootstrap import InitialState
from etcdpy.store.files import fatal_on_os_error
from etcdpy.store.peer_records import AdmissionState, read_records
from etcdpy.tree.members import Member, list_members
from tests.simulation.member import SimulatedMember
from tests.simulation.violation import Violation

if TYPE_CHECKING:
    from tests.simulation.machine import Machine
    from tests.simulation.world import World

ONE_STORE = "each member ID takes part from one store only"
VOUCHED = "a store takes part only after a majority has recorded it"
RECORDED = "a peer's store is on disk before anything depends on it"
UNDISPUTED = "no store is rejected unless its member has lost one"

#: The longest round of claims, and the longest pause between two, in election timeouts.
ROUND_ELECTIONS = 2


@dataclass(eq=False)
class Applicant:
    """One boot of a store that waits for its admission."""

    start: InitialState
    founders: tuple[Member, ...]
    reports: dict[int, Report] = field(default_factory=dict)
    is_rejected: bool = False
    round_count: int = 0
    # What the checks know, independently of the reports:
    recorders: set[int] = field(default_factory=set)
    admitted_recorders: set[int] = field(default_factory=set)
    experienced: set[int] = field(default_factory=set)  # responded after a first election


class Admissions:
    """Connects members, admits applicants, and checks both."""

    def __init__(self, world: "World") -> None:
        self._world = world
        self.stores: dict[int, bytes] = {}  # by member ID: the store that has taken part
        # By member ID: the members that admitted that store.
        self._recorders: dict[int, set[int]] = {}
        self.has_lost_records = False  # a member's file of records was destroyed

    # ---- streams

    def connect(self, sender: SimulatedMember, to: int) -> bool:
        """Return whether `sender` has a stream to a member, after a handshake if it needs one."""
        machine = self._world.by_id.get(to)
        if machine is not None and machine.member in sender.connected:
            return True
        if machine is None or sender.is_dead or self._world.network.is_blocked(sender.id, to):
            return False
        receiver = machine.member
        request = _handshake(sender.id, sender.bindings, to)
        if machine.applicant is not None:
            self._dial_applicant(machine.applicant, request)
        if receiver is None:
            return False
        try:
            receiver.bindings.accept(request)
            receiver.bindings.save()
            sender.bindings.accept(_handshake(to, receiver.bindings, sender.id))
            sender.bindings.save()
        except PeerConnectionError as error:
            self._check_disputed({sender.id, to}, error)
            return False
        except OSError:
            return False
        _check_recorded(sender.start_state, to, receiver.bindings)
        _check_recorded(receiver.start_state, sender.id, sender.bindings)
        sender.connected.add(receiver)
        receiver.connected.add(sender)
        return True

    def _dial_applicant(self, applicant: Applicant, request: Handshake) -> None:
        if admission.is_former_peer(request, _view_of(applicant), applicant.start.bindings):
            applicant.is_rejected = True

    def _check_disputed(self, member_ids: set[int], why: object) -> None:
        if member_ids.isdisjoint(self._world.wiped_ids):
            raise Violation(UNDISPUTED, f"{sorted(member_ids)}: {why}")

    # ---- applicants

    def begin(self, machine: "Machine", start: InitialState) -> None:
        """Let an empty store claim its member ID."""
        machine.applicant = Applicant(
            start, admission_state.read_founders(start.storage, start.bindings)
        )
        self._send_claims((machine, machine.applicant))

    def _send_claims(self, what: tuple["Machine", Applicant]) -> None:
        machine, applicant = what
        if machine.applicant is not applicant:
            return
        world, own_id, duration = self._world, machine.member_id, 0
        for other in list(world.by_id.values()) if len(applicant.founders) != 1 else ():
            if other is not machine:
                delay = world.network.draw_delay(own_id, other.member_id)
                world.scheduler.after(delay, self._respond, (applicant, other.member_id, delay))
                duration = max(duration, 2 * delay)
        world.scheduler.after(min(duration + 1, self._round_max), self._decide, what)

    @property
    def _round_max(self) -> int:
        return ROUND_ELECTIONS * self._world.profile.election_ticks * self._world.profile.tick

    def _respond(self, what: tuple[Applicant, int, int]) -> None:
        """Handle a claim, which may come from a store that has been wiped meanwhile."""
        applicant, own_id, delay = what
        world, claimant = self._world, applicant.start
        machine = world.by_id.get(own_id)
        if machine is None or world.network.is_blocked(claimant.member_id, own_id):
            return
        if (
            machine.member is not None
            and claimant.member_id not in machine.member.core.state.removed
        ):
            start, view = machine.member.start_state, _view_of_member(machine.member)
            is_experienced = machine.member.core.state.term > 1
        elif machine.applicant is not None:
            start, view, is_experienced = (
                machine.applicant.start,
                _view_of(machine.applicant),
                False,
            )
        else:
            return
        report = None
        try:
            claim = _handshake(claimant.member_id, claimant.bindings, own_id)
            report = admission.respond_to_claim(claim, view, start.bindings)
            start.bindings.save()
        except PeerConnectionError as error:
            self._check_disputed({claimant.member_id}, error)
        except OSError:
            return
        if report is not None and report.is_recorded:
            _check_recorded(start, claimant.member_id, claimant.bindings)
            applicant.recorders.add(own_id)
            if machine.member is not None:
                applicant.admitted_recorders.add(own_id)
        world.scheduler.after(delay, self._take_report, (applicant, own_id, report, is_experienced))

    def _take_report(self, what: tuple[Applicant, int, Report | None, bool]) -> None:
        applicant, sender, report, is_experienced = what
        if self._world.network.is_blocked(sender, applicant.start.member_id):
            return
        if report is None:
            applicant.is_rejected = True
            return
        applicant.reports[sender] = report
        (applicant.experienced.add if is_experienced else applicant.experienced.discard)(sender)

    def _decide(self, what: tuple["Machine", Applicant]) -> None:
        machine, applicant = what
        if machine.applicant is not applicant:
            return
        world, founder_ids = self._world, [one.id for one in applicant.founders]
        dialers = self._dial_sole_founder(machine) if len(founder_ids) == 1 else []
        try:
            if applicant.is_rejected:
                self._reject(machine, applicant)
            elif not admission.is_admitted(
                machine.member_id, founder_ids, applicant.reports.values()
            ):
                applicant.round_count += 1
                delay = min(world.profile.tick // 8 << applicant.round_count, self._round_max)
                world.scheduler.after(delay, self._send_claims, what)
            elif self._is_beyond_limits(applicant, founder_ids, dialers):
                world.count("admission: second clusters, within the stated limits")
            else:
                self._admit(machine, applicant)
        except FatalError as error:
            world.stopped(machine, error)

    def _dial_sole_founder(self, machine: "Machine") -> list[int]:
        """Let its former peers dial, as they do while it listens. Return those that reached it."""
        world, own_id = self._world, machine.member_id
        peers = [one for one in world.alive() if own_id in one.core.state.progress]
        for peer in peers:
            self.connect(peer, own_id)
        return [one.id for one in peers if not world.network.is_blocked(one.id, own_id)]

    def _reject(self, machine: "Machine", applicant: Applicant) -> None:
        world = self._world
        self._check_disputed({machine.member_id}, "rejected")
        world.note(f"rejected {machine.member_id}")
        world.count("admission: stores rejected")
        admission_state.abandon(applicant.start.data_dir)
        world.end(machine, is_power_lost=False, is_in_write=False)
        world.boot_later(machine, 4 * self._round_max)  # as a supervisor would

    def _is_beyond_limits(
        self, applicant: Applicant, founder_ids: Collection[int], dialers: Collection[int]
    ) -> bool:
        """Check a decision to admit. Return True if it is right, but begins a second history.

        The checks assume one history, so such a store is left waiting.
        """
        own_id = applicant.start.member_id
        founding_count = 1 + len(applicant.recorders & {*founder_ids})
        is_founding = 2 * founding_count > len(founder_ids) > 0
        is_founding = is_founding and not applicant.experienced and not dialers
        is_vouched = any(
            2 * len(applicant.admitted_recorders & others) > len(others)
            for others in ({*conf.voters} - {own_id} for conf in self._world.configurations())
        )
        if not is_founding and not is_vouched:
            raise Violation(VOUCHED, f"{own_id} is admitted by {applicant.reports}")
        store_id = applicant.start.bindings.store_id
        if self.stores.get(own_id, store_id) == store_id:
            return False  # the first store, which claims again if it has lost its records
        # A founder is forgotten if the majority that admitted it has been wiped as a whole.
        recorders = self._recorders[own_id]
        is_forgotten = bool(recorders) and recorders <= self._world.wiped_ids
        return is_founding or is_forgotten or self.has_lost_records

    def _admit(self, machine: "Machine", applicant: Applicant) -> None:
        bindings = applicant.start.bindings
        is_sole_founder = len(applicant.founders) == 1
        bindings.set_admission(
            AdmissionState.SOLE_FOUNDER if is_sole_founder else AdmissionState.ADMITTED
        )
        with fatal_on_os_error("record", "the admission"):
            bindings.save()
        self._world.count("admission: stores admitted")
        self.stores.setdefault(machine.member_id, bindings.store_id)
        self._recorders.setdefault(machine.member_id, applicant.recorders)
        machine.applicant = None
        self._world.run_member(machine, applicant.start)

    def began(self, start: InitialState) -> None:
        """Check a store that is about to take part in Raft."""
        if self.stores.get(start.member_id) != start.bindings.store_id:
            promise = ONE_STORE if start.member_id in self.stores else VOUCHED
            raise Violation(promise, f"{start.member_id} runs on {start.bindings.store_id.hex()}")


def _handshake(sender: int, bindings: Bindings, to: int) -> Handshake:
    expected = bindings.expected(to)
    return Handshake(sender, to, "", (), LATEST, PROTOCOL_VERSION, bindings.store_id, expected)


def _view_of(applicant: Applicant) -> admission.View:
    return admission.View(applicant.founders, is_blank=True)


def _view_of_member(member: SimulatedMember) -> admission.View:
    status = Status(member.core)
    return admission.View(
        list_members(member.tree),
        admission.is_blank(status.term, member.bindings.records.admission),
        status.has_unapplied_change,
    )


def _check_recorded(start: InitialState, peer_id: int, peer: Bindings) -> None:
    data_dir = start.data_dir
    records, _ = read_records(_Unhooked(data_dir.files), data_dir.path, data_dir.store_id)
    if records is None or records.stores.get(peer_id) != peer.store_id:
        raise Violation(RECORDED, f"{start.member_id} has {records}, and relies on {peer_id}")


class _Unhooked:
    """Files without `fsync_dir`, so that a check neither makes a file durable nor meets a fault."""

    def __init__(self, files: object) -> None:
        self._files = files

    def fsync_dir(self, path: str) -> None:
        """Do nothing."""

    def __getattr__(self, name: str) -> object:
        return getattr(self._files, name)
