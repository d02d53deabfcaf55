"""A world whose machines run one process each, which a supervisor starts again when it exits."""

from collections.abc import Callable, Collection, Sequence
from functools import cache
from random import Random
from typing import NamedTuple

from etcdpy.base.errors import ConfigError, RejectedStoreError, RemovedError, RolledBackError
from etcdpy.base.levels import SELF_HEALING
from etcdpy.consensus.messages import Message, MessageKind, SoftState, Withdrawal
from etcdpy.consensus.status import Status
from etcdpy.server.bootstrap import admission_state
from etcdpy.server.bootstrap.bootstrap import InitialState
from etcdpy.server.healing.join_protocol import JoinRequest, JoinResponse, Loss
from etcdpy.server.member import repair
from etcdpy.server.settings.config import Config
from etcdpy.store.peer_records import AdmissionState
from etcdpy.store.withdrawal_file import write_withdrawal
from tests.simulation.admissions import Admissions, Applicant
from tests.simulation.disk import DATA_DIR
from tests.simulation.healing.checks import Checks
from tests.simulation.healing.healer import SimulatedHealer
from tests.simulation.healing.machine import HealingMachine, MachineNetwork
from tests.simulation.healing.process import ChangedFlagsError, Process
from tests.simulation.healing.timers import ELECTION, HEALER_TICKS, REQUEST_TIMEOUT, TICK
from tests.simulation.invariants import InvariantChecker
from tests.simulation.member import SimulatedMember
from tests.simulation.plan import Act
from tests.simulation.scheduler import MS, SECOND
from tests.simulation.violation import Violation
from tests.simulation.world import World

DAMAGE_REPAIRED = "a damaged store is repaired without an operator"

DNS_NAME = "http://members:2380"
#: How often DNS omits a machine, and how often a request or a proposal is very late.
OMISSION_SHARE = 0.1
LATE_SHARE = 0.1
#: After each loss. More would leave no time for a repair to finish.
KILLS_MAX = 6

#: Without these, a run has only crashes, partitions and torn writes.
LOSSES = (Act.LOSE, Act.MOVE, Act.OPERATE)
_VOTING = (MessageKind.PRE_VOTE, MessageKind.VOTE, MessageKind.TIMEOUT_NOW)


class Observer(NamedTuple):
    """The leader that knows what a rolled-back member had acknowledged."""

    leader_id: int  # 0 if the member had been removed, which any peer can report
    term: int
    until: int


class HealingWorld(World):
    """A self-healing cluster. A disk is wiped instead if no leader would observe its rollback.

    An unobserved rollback is a documented limit.
    """

    machine_class = HealingMachine
    machines: list[HealingMachine]
    by_id: dict[int, HealingMachine]

    def _found(self) -> None:
        assert self.profile.healing is not None
        self.healing = self.profile.healing
        acts = {one.act for one in self.plan.actions}
        self.has_losses = not acts.isdisjoint(LOSSES)
        self.must_heal = Act.OPERATE not in acts and (
            self.healing.is_guarded or not self.has_losses
        )
        seed = self.plan.seed
        self.network = MachineNetwork(
            self.scheduler, str(seed), self.profile.faults, self._deliver, self._lost
        )
        self.network.slots = {}
        self.checker = _HealingChecker(self.alive, self.agreement)
        self.observers = self.checker.observers = {}
        self.lost_ids = self.checker.lost_ids
        self.admissions = _HealingAdmissions(self)
        self.checks = Checks(self)
        self.cluster_id = 0  # of the first store
        self.requests: list[tuple[HealingMachine, JoinRequest]] = []  # one of each joiner
        self.vacant_urls: list[str] = []
        self.move_count = 0
        self.removal_count = 0  # that the operator has asked for
        self._random = Random(f"{seed}/healing/world")
        self.kill_count = 0
        del self.machines[self.healing.machine_count :]
        for machine in self.machines:
            self.identify(machine, machine.slot + 1)

    def identify(self, machine: HealingMachine, member_id: int) -> None:
        """Record the member ID of a machine's store."""
        if self.by_id.get(machine.member_id) is machine:
            del self.by_id[machine.member_id]
        if other := self.by_id.get(member_id):  # it has moved, and lost its disk
            self.identify(other, other.slot + 1)
        machine.member_id = member_id
        self.by_id[member_id] = machine
        self.network.slots[member_id] = machine.slot

    def config_of(self, machine: HealingMachine) -> Config:
        """Return a machine's flags, which list the current addresses."""
        size, join = self.profile.voter_count, self.healing.join
        listed = self.machines[:size]
        if join:
            seeds = (DNS_NAME,) if join == "dns" else tuple(one.url for one in listed)
            return _config(machine.slot, machine.url, join=seeds, cluster_size=size)
        if machine.slot == 0 and self.healing.is_first_alone and self.checks.roster:
            listed = [] if machine.member_id in self.admissions.stores else listed
        text = ",".join(f"n{one.slot}={one.url}" for one in dict.fromkeys((*listed, machine)))
        return _config(machine.slot, machine.url, auto_repair=True, initial_cluster=text)

    # ---- addresses

    def machine_of(self, url: str = "") -> HealingMachine | None:
        """Return the machine at an address."""
        return next((one for one in self.machines if one.url == url), None)

    def resolve(self, seeds: Sequence[str]) -> Sequence[str]:
        """Return the addresses that `--join` currently resolves to."""
        if DNS_NAME not in seeds:
            return seeds
        if self.is_healed:
            return [one.url for one in self.machines if not one.is_dead]
        running = [one for one in self.machines if one.process is not None]
        return [one.url for one in running if self._random.random() >= OMISSION_SHARE]

    def connected_ids(self, member: SimulatedMember) -> set[int]:
        """Return a member's own ID and those of the peers that it has working streams with."""
        own_id, is_blocked = member.id, self.network.is_blocked
        peer_ids = (one.id for one in member.connected)
        return {
            own_id,
            *(i for i in peer_ids if not (is_blocked(own_id, i) or is_blocked(i, own_id))),
        }

    def draw_lateness(self, limit: int = REQUEST_TIMEOUT) -> int:
        """Return an extra delay, which is usually none."""
        is_late = not self.is_healed and self._random.random() < LATE_SHARE
        return self._random.randrange(limit) if is_late else 0

    def fetch(
        self,
        source: HealingMachine,
        url: str,
        request: JoinRequest | None,
        on_done: Callable[[JoinResponse | str], None],
    ) -> None:
        """Send a request to the join route. It may arrive twice, or after its sender has ended."""
        waiting, target, scheduler = [on_done], self.machine_of(url), self.scheduler

        def finish(response: JoinResponse | str) -> None:
            if waiting:
                waiting.pop()(response)

        def reply(response: JoinResponse) -> None:
            if not self.network.is_blocked(target.member_id, source.member_id):
                late = self.draw_lateness()
                scheduler.after(delay + late, finish, JoinResponse.decode(response.encode()))

        def arrive(_: None) -> None:
            if target.process is None or target.url != url:
                finish("connection refused")
            elif not self.network.is_blocked(source.member_id, target.member_id) and (
                target.member is None or target.member.paused_until <= scheduler.now
            ):
                target.process.serve(request, reply)

        scheduler.after(REQUEST_TIMEOUT, finish, "timed out")
        if request and all(one.store_id != request.store_id for _, one in self.requests):
            self.requests.append((source, request))
        if target is not None:
            delay = self.network.draw_delay(source.member_id, target.member_id)
            scheduler.after(delay + self.draw_lateness(), arrive, None)
            if request and (late := self.draw_lateness(SECOND)):
                scheduler.after(late, arrive, None)

    def _dial_joiners(self, machine: HealingMachine, member: SimulatedMember) -> None:
        for member_id in member.core.state.progress:
            other = self.machine_of(*self.checks.roster.get(member_id, (False, ()))[1])
            process = other and other.process
            if (
                process
                and process.joiner
                and not self.network.is_blocked(member.id, other.member_id)
            ):
                process.has_met_cluster |= member.core.state.term > 1
                process.on_dial(machine.url)

    # ---- processes

    def boot(self, machine: HealingMachine, need: repair.Need | None = None) -> None:
        """Start a process, if the machine is on."""
        assert machine.is_down
        if machine.is_on:
            machine.boot += 1
            machine.process = Process(self, machine)
            machine.process.load(need)

    def started(self, machine: HealingMachine, start: InitialState) -> None:
        """Run on the store that a process has opened or created."""
        assert machine.process is not None
        self.cluster_id = self.cluster_id or start.cluster_id
        if start.cluster_id != self.cluster_id:  # see `Checks.may_found`
            self.wipe(machine)
            return
        self.identify(machine, start.member_id)
        if start.is_new:
            machine.is_damaged = machine.is_rejected = False
            machine.experienced_at = None
            self.reach("waiting for admission", machine)
        machine.process.healer = SimulatedHealer(self, machine, start)
        if start.bindings.records.admission is AdmissionState.WAITING:
            self.admissions.begin(machine, start)
        else:
            self.run_member(machine, start)

    def run_member(self, machine: HealingMachine, start: InitialState) -> None:
        """Let an admitted store take part in Raft."""
        super().run_member(machine, start)
        if start.member_id in self.observers:
            self.lost_ids.add(start.member_id)
        if start.is_new:
            self.reach("catching up", machine)

    def end(self, machine: HealingMachine, *, is_power_lost: bool, is_in_write: bool) -> None:
        """End a machine's process."""
        process, machine.process = machine.process, None
        if process is not None:
            process.end()
        super().end(machine, is_power_lost=is_power_lost, is_in_write=is_in_write)

    def abandon_work(self) -> None:
        """Close the suspended starts too."""
        super().abandon_work()
        for machine in self.machines:
            if machine.process is not None:
                machine.process.end()

    def wipe(self, machine: HealingMachine, downtime: int = 0) -> None:
        """Empty a machine's disk."""
        machine.experienced_at, machine.is_rejected = None, False
        super().wipe(machine, downtime)

    def stopped(self, machine: HealingMachine, error: Exception) -> None:
        """Repair a store that has failed, if that is what the real process would do."""
        process = machine.process
        assert process is not None
        if isinstance(error, ChangedFlagsError):
            self.wipe(machine)
            return
        need = process.healer and repair.find_need(
            process.config, machine.files, error, process.healer.start
        )
        if need is not None:
            if need.loss is Loss.REMOVED and machine.member is not None:  # as in `find_need_of`
                need = need._replace(committed=Status(machine.member.core).last_committed())
            self.end(machine, is_power_lost=False, is_in_write=False)
            self.boot(machine, need)
        elif isinstance(error, RemovedError):
            self.rejected(machine)
        elif machine.is_damaged and not isinstance(error, ConfigError):
            raise Violation(DAMAGE_REPAIRED, f"{machine.member_id}: {error}") from error
        else:  # a missing identity file may mean a wrong mount, so an operator wipes the disk
            super().stopped(machine, error)

    def stop_later(self, machine: HealingMachine, delay: int, error: Exception) -> None:
        """Let the current process fail after `delay`, unless it has ended by then."""
        process = machine.process

        def stop(_: None) -> None:
            if machine.process is process:
                self.stopped(machine, error)

        self.scheduler.after(delay, stop, None)

    def rejected(self, machine: HealingMachine) -> None:
        """End a process whose member an operator has removed."""
        self.checks.rejected(machine)
        self.count("healing: exits after an operator's removal")
        machine.is_rejected = True
        self.end(machine, is_power_lost=False, is_in_write=False)
        self.boot_later(machine, SECOND)

    def _linger(self, machine: HealingMachine) -> None:
        self.stop_later(machine, 2 * ELECTION, RemovedError("the member was removed"))

    # ---- kills at each step of a repair

    def is_kill_due(self, weight: int = 1) -> bool:
        """Return whether the current step ends in a kill."""
        may_kill = not self.is_healed and self.kill_count < KILLS_MAX
        return may_kill and self._random.random() < weight * self.healing.kill_share

    def reach(self, step: str, machine: HealingMachine | None) -> None:
        """Maybe kill the machine that is being repaired, or the leader, within a moment."""
        if not self.is_kill_due():
            return
        leader = self.leader()
        if leader is not None and (machine is None or self._random.random() < 0.5):
            machine, step = self.by_id[leader.id], f"{step}, of the leader"

        def kill(_: None) -> None:
            if machine is not None and machine.process is not None and not self.is_healed:
                self.kill(machine, step)

        self.scheduler.after(self._random.randrange(3 * MS), kill, None)

    def kill(self, machine: HealingMachine, step: str) -> None:
        """Kill a process during its writes, and start it again soon."""
        self.kill_count += 1
        self.count(f"healing: kills while {step}")
        self.end(machine, is_power_lost=self._random.random() < 0.5, is_in_write=True)
        self.boot_later(machine, self._random.randrange(3 * ELECTION))

    def can_spare(self, member_id: int) -> bool:
        """Return whether the cluster is whole, so that it survives the loss of any one disk."""
        leader, conf = self.leader(), self.agreement.truth.conf
        if leader is None or len(conf.voters) - self.removal_count < 3:
            return False
        state = leader.core.state
        members = [self.by_id[one].member if one in self.by_id else None for one in conf.voters]
        return (
            state.pending_change_index <= leader.applied
            and self.lost_ids.isdisjoint(conf.voters)
            and {*conf.voters} <= self.connected_ids(leader)
            and all(one and one.core.state.conf == conf for one in members)
            and all(one and one.level.current >= SELF_HEALING for one in members)
        )

    # ---- members

    def _tick(self, what: tuple[HealingMachine, SimulatedMember]) -> None:
        machine, member = what
        ticks = machine.ticks
        super()._tick(what)
        if member.is_dead or machine.ticks == ticks or machine.ticks % HEALER_TICKS:
            return
        if machine.experienced_at is None and member.storage.initial_state()[0].term > 1:
            machine.experienced_at = self.scheduler.now
        if self._is_unobserved(member):
            self.count("healing: rollbacks that no leader observed")
            self.wipe(machine)
            return
        self._dial_joiners(machine, member)
        machine.process.healer.tick(member)

    def _is_unobserved(self, member: SimulatedMember) -> bool:
        observer, state = self.observers.get(member.id), member.core.state
        if observer is None or state.withdrawal is not None or state.is_removed:
            return False
        return self.scheduler.now > observer.until

    def _deliver(self, message: Message) -> None:
        """Keep a rolled-back member out of elections, and away from all but its observer."""
        for own_id, peer_id in ((message.to, message.sender), (message.sender, message.to)):
            observer = self.observers.get(own_id)
            if observer is None or message.kind is MessageKind.REMOVED:
                continue
            if (peer_id, message.term) != observer[:2] or message.kind in _VOTING:
                return
        super()._deliver(message)

    def soft_state_changed(self, member: SimulatedMember, soft_state: SoftState) -> None:
        """Store a withdrawal and exit, as `WithdrawalHandler` does."""
        super().soft_state_changed(member, soft_state)
        if soft_state.withdrawal is not None:
            write_withdrawal(member.data_dir, soft_state.withdrawal)
            self.stop_later(self.by_id[member.id], TICK // 2, RolledBackError("rolled back"))

    def conf_applied(self, member: SimulatedMember, index: int) -> None:
        """Check the change, and wake the healer that waits for it."""
        super().conf_applied(member, index)
        token = self.checks.applied(member, index)
        self.scheduler.after(0, self.by_id[member.id].process.healer.finish, token)

    def heal(self) -> None:
        """Also turn on the machines that a shortened plan has not started."""
        for machine in self.machines:
            is_used = self.healing.join or machine.slot < self.profile.voter_count
            machine.is_on |= bool(is_used) and not machine.is_dead
        super().heal()


@cache
def _config(slot: int, url: str, **values: object) -> Config:
    return Config(name=f"n{slot}", data_dir=DATA_DIR, initial_advertise_peer_urls=(url,), **values)


class _HealingChecker(InvariantChecker):
    """Lets a rolled-back member lack what its leader counts on, and withdraw."""

    observers: dict[int, Observer]  # by rolled-back member

    def rolled_back(self, member_id: int, observer: Observer) -> None:
        """Forget what a member had on its disk."""
        self.observers[member_id] = observer
        self.lost_ids.add(member_id)
        self._durable.pop(member_id, None)
        self.dead_logs.pop(member_id, None)

    def withdrawn(self, member: SimulatedMember, withdrawal: Withdrawal | None) -> None:
        if member.id not in self.observers or not (withdrawal and withdrawal.is_rolled_back):
            super().withdrawn(member, withdrawal)

    def _check_counted(self, member: SimulatedMember) -> None:
        if member.id not in self.observers:
            super()._check_counted(member)

    def _last_durable(self, member_id: int, term: int) -> int | None:
        return None if member_id in self.observers else super()._last_durable(member_id, term)


class _HealingAdmissions(Admissions):
    """A store that is rejected or removed while it waits is repaired."""

    _world: HealingWorld

    def _respond(self, what: tuple[Applicant, int, int]) -> None:
        applicant, own_id, delay = what
        world, claimant_id = self._world, applicant.start.member_id
        machine, claimant = world.by_id.get(own_id), world.by_id.get(claimant_id)
        is_removed = machine and machine.member and claimant_id in machine.member.core.state.removed
        if not is_removed:
            super()._respond(what)
        elif (
            claimant
            and claimant.applicant is applicant
            and not world.network.is_blocked(claimant_id, own_id)
        ):
            world.stop_later(claimant, delay, RemovedError("the member was removed"))

    def _reject(self, machine: HealingMachine, applicant: Applicant) -> None:
        self._check_disputed({machine.member_id}, "rejected")
        self._world.count("admission: stores rejected")
        admission_state.abandon(applicant.start.data_dir)
        self._world.stopped(machine, RejectedStoreError("the ID belongs to another store"))

    def _is_beyond_limits(
        self, applicant: Applicant, founder_ids: Collection[int], dialers: Collection[int]
    ) -> bool:
        """Reset such a store, because it would keep its machine from being repaired."""
        if not super()._is_beyond_limits(applicant, founder_ids, dialers):
            return False
        self._world.wipe(self._world.by_id[applicant.start.member_id], 3 * ELECTION)
        return True
