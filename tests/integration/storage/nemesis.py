"""Faults of the disks and processes of a cluster in which each member has its own loop device."""

import random
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from enum import StrEnum
from pathlib import Path

from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.loop_disk import LoopDisk
from tests.harness.metrics import raft_metric
from tests.harness.process import ServerError, wait_until
from tests.integration.nemesis import INSTALLED
from tests.integration.storage.served import DEADLINE_S

Members = Sequence[ClusterMember]
#: The free space on a full disk. More than a few blocks lets some writes succeed first.
LEFT_BYTES = (0, 4096, 300_000, 3 << 20)
#: Short, so that a fault lands between the steps that create, sync and rename a file.
POLL_S = 0.003
#: How long a member may continue to serve after a write has failed in the background.
EXIT_S = 0.5


class Fault(StrEnum):
    """What happens to the chosen members."""

    POWER_CUT = "power cut"
    KILL = "kill -9"
    CUT_AT_START = "kill -9, then a power cut during the start"
    FULL_DISK = "full disk"
    STALL = "stalled disk"
    TRANSFER = "snapshot transfer"
    CUT_IN_TRANSFER = "power cut during a snapshot transfer"


class Scope(StrEnum):
    """Which members a fault affects. A snapshot transfer always has one receiver."""

    ONE = "one"
    LEADER = "leader"
    MAJORITY = "majority"
    ALL = "all"


class StorageNemesis:
    """Injects one fault at a time, and restores the cluster after each."""

    def __init__(
        self, cluster: Cluster, disks: Mapping[str, LoopDisk], source: random.Random
    ) -> None:
        self.counts: Counter[str] = Counter()
        self._cluster = cluster
        self._disks = disks
        self._random = source
        self._faults: dict[Fault, Callable[[Members, float], None]] = {
            Fault.POWER_CUT: self._lose_power,
            Fault.KILL: self._kill,
            Fault.CUT_AT_START: self._cut_at_start,
            Fault.FULL_DISK: self._fill,
            Fault.STALL: self._stall,
            Fault.TRANSFER: self._transfer,
            Fault.CUT_IN_TRANSFER: self._cut_in_transfer,
        }

    def strike(self, fault: Fault, scope: Scope, hold_s: float) -> None:
        """Inject a fault, then wait until every member serves. Raises: ServerError."""
        self.check_alive()
        self._faults[fault](self._choose(scope), hold_s)
        self.counts[f"{fault} ({scope})"] += 1
        self.wait_ready()

    def check_alive(self) -> None:
        """Raises: ServerError if a member has exited without a reason."""
        for member in self._cluster.members:
            if not member.is_running:
                raise ServerError(f"{member.name} exited by itself\n{member.log_tail()}")

    def wait_ready(self) -> None:
        """Wait until every member serves and there is a leader. Raises: ServerError."""
        for member in self._cluster.members:
            member.wait_ready(DEADLINE_S)
        self._cluster.leader(DEADLINE_S)

    def cut_power(self, members: Members) -> None:
        """Kill `members`, and drop what they have not synced."""
        for member in members:
            member.kill()
        for member in members:
            self._disks[member.name].cut_power()

    def _choose(self, scope: Scope) -> Members:
        members = self._random.sample(self._cluster.members, len(self._cluster.members))
        if scope is Scope.LEADER:
            return [self._cluster.leader(DEADLINE_S)]
        counts = {Scope.ONE: 1, Scope.MAJORITY: len(members) // 2 + 1, Scope.ALL: len(members)}
        return members[: counts[scope]]

    def _await_file_change(self, member: ClusterMember, limit_s: float) -> None:
        """Wait until a file of a drawn kind appears or disappears, for at most `limit_s`."""
        pattern = self._random.choice(["*.versions", "*.versions", "*.snapshot*", "*"])

        def listing() -> set[Path]:
            with suppress(FileNotFoundError):  # a directory was removed during the walk
                return set(member.data_dir.rglob(pattern))
            return set()

        before = listing()
        end_s = time.monotonic() + limit_s
        while listing() == before and time.monotonic() < end_s:
            time.sleep(POLL_S)
        time.sleep(self._random.choice([0.0, 0.0, 0.01, 0.05]))

    def _lose_power(self, members: Members, hold_s: float) -> None:
        self._await_file_change(members[0], hold_s)
        self.check_alive()
        self.cut_power(members)
        time.sleep(self._random.uniform(0.0, hold_s))
        _launch(members)

    def _kill(self, members: Members, hold_s: float) -> None:
        self._await_file_change(members[0], hold_s)
        self.check_alive()
        for member in members:
            member.kill()
        _launch(members)

    def _cut_at_start(self, members: Members, hold_s: float) -> None:
        """The second process finds unsynced data in the page cache, and must not rely on it."""
        self._kill(members, hold_s)
        time.sleep(self._random.uniform(0.0, hold_s))
        self.check_alive()
        self.cut_power(members)
        _launch(members)

    def _fill(self, members: Members, hold_s: float) -> None:
        """Fill the disks. A member whose reserve is too small may exit, but must log the reason."""
        for member in members:
            self._disks[member.name].fill(self._random.choice(LEFT_BYTES))
        for _ in range(2):
            time.sleep(hold_s / 2)
            self._restart_exited(members)
        for member in members:
            self._disks[member.name].free()
        if self._random.random() < 0.3:
            self.cut_power(members)
            _launch(members)
        else:
            wait_until(lambda: self._have_recovered(members), DEADLINE_S, "writes succeed again")

    def _restart_exited(self, members: Members) -> None:
        for member in members:
            if not member.is_running:
                log = member.log_text()
                reasons = [line for line in log.splitlines() if " C | " in line]
                assert member.wait_exit() == 1, log
                assert reasons, log
                assert "no space left on device" in reasons[0], log
                assert str(member.data_dir) in reasons[0], log
                self.counts["exits on a full disk"] += 1
                member.launch()

    def _have_recovered(self, members: Members) -> bool:
        """Return whether all of them acknowledge writes, and none is about to exit.

        A write may have failed just before the space was freed, so the check is made twice.
        """
        self._restart_exited(members)
        for pause_s in (0.0, EXIT_S):
            time.sleep(pause_s)
            for member in members:
                response = member.try_request(
                    "PUT", "/v2/keys/alive", {"value": ""}, deadline_s=2.0
                )
                if response is None or response.status not in (200, 201):
                    return False
        return True

    def _stall(self, members: Members, hold_s: float) -> None:
        self._await_file_change(members[0], hold_s / 2)
        with ExitStack() as stack:
            for member in members:
                stack.enter_context(self._disks[member.name].stalled())
            time.sleep(hold_s)

    def _transfer(self, members: Members, hold_s: float) -> None:
        behind = members[0]
        self._leave_behind(behind)
        _await_transfer(behind)

    def _cut_in_transfer(self, members: Members, hold_s: float) -> None:
        """The receiver, the sender or both lose power before, during or just after the install."""
        behind = members[0]
        leader = self._leave_behind(behind)
        victims = self._random.choice([[behind], [behind], [leader], [behind, leader]])
        if self._random.random() < 0.3:
            _await_transfer(behind)
        else:
            for _ in range(self._random.randint(1, 3)):
                self._await_file_change(behind, hold_s / 2)
        self.check_alive()
        self.cut_power(victims)
        _launch(victims)

    def _leave_behind(self, behind: ClusterMember) -> ClusterMember:
        """Stop a member until the others have dropped the entries it needs; return the leader."""
        self.cut_power([behind])
        others = [member for member in self._cluster.members if member is not behind]
        last = max(raft_metric(member, "log_last_index") for member in others)

        def is_dropped() -> bool:
            time.sleep(0.3)  # parsing the metrics is slow
            return all(raft_metric(member, "log_first_index") > last + 20 for member in others)

        wait_until(is_dropped, DEADLINE_S, f"the log is compacted beyond entry {last}")
        leader = self._cluster.leader(DEADLINE_S)
        behind.launch()
        return leader


def _launch(members: Members) -> None:
    for member in members:
        member.launch()


def _await_transfer(member: ClusterMember) -> None:
    def is_over() -> bool:
        return INSTALLED in member.log_text() or not member.is_running

    wait_until(is_over, DEADLINE_S, f"{member.name} installs a snapshot")
