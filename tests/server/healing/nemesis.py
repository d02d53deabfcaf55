"""Faults that a self-healing cluster must repair, with only a restart loop to help it.

Nothing here sends a command to the cluster. It changes disks, flags and processes, and then waits.
"""

import random
import shutil
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from enum import StrEnum
from pathlib import Path

from etcdpy import Client
from tests.harness.cluster import ClusterMember
from tests.harness.healing import HealingCluster
from tests.harness.loop_disk import LoopDisk
from tests.harness.process import wait_until
from tests.integration.storage.damage import Damage
from tests.integration.storage.nemesis import LEFT_BYTES

HEAL_DEADLINE_S = 120.0
POLL_S = 0.2
RESTART_DELAY_S = 1.0
#: Damage to the log's last second before a crash looks the same as an interrupted write.
DURABLE_END_LAG_S = 1.5


class Fault(StrEnum):
    """A kind of fault. It affects one member, unless its value says otherwise."""

    WIPE = "wipe"
    WIPE_AND_KILL = "wipe, then kill -9 during the repair"
    WIPE_TO_FULL_DISK = "wipe, and fill the new disk"
    FLIP_STOPPED = "bit flips while stopped"
    FLIP_RUNNING = "bit flips while running"
    FULL_DISK = "full disk"
    MOVE = "new address"
    MOVE_ALL = "new addresses for all"


class HealingNemesis:
    """Injects one fault at a time. Call it from the main thread, which owns the processes."""

    def __init__(
        self, cluster: HealingCluster, disks: Mapping[str, LoopDisk], source: random.Random
    ) -> None:
        self.counts: Counter[str] = Counter()
        self._cluster = cluster
        self._disks = disks
        self._random = source
        self._exited_s: dict[str, float] = {}  # by name: when the restart loop saw it exit
        self._faults: dict[Fault, Callable[[ClusterMember, float], None]] = {
            Fault.WIPE: self._wipe,
            Fault.WIPE_AND_KILL: self._wipe_and_kill,
            Fault.WIPE_TO_FULL_DISK: self._wipe_to_full_disk,
            Fault.FLIP_STOPPED: self._flip_stopped,
            Fault.FLIP_RUNNING: self._flip_running,
            Fault.FULL_DISK: self._fill,
            Fault.MOVE: lambda member, hold_s: self._move([member], hold_s),
            Fault.MOVE_ALL: lambda _, hold_s: self._move(cluster.members, hold_s),
        }

    def strike(self, fault: Fault, hold_s: float) -> None:
        """Inject a fault, and wait until the cluster has healed. Raises: ServerError."""
        member, began_s = self._random.choice(self._cluster.members), time.monotonic()
        print(f"{time.strftime('%X')} {fault}: {member.name}", flush=True)
        self._faults[fault](member, hold_s)
        self.counts[fault] += 1
        self.wait_until_healed()
        print(f"healed after {time.monotonic() - began_s:.1f} s", flush=True)

    def supervise(self, duration_s: float) -> None:
        """Run the restart loop for a while."""
        end_s = time.monotonic() + duration_s
        while True:
            for member in self._cluster.members:
                if not member.is_running:
                    self._restart_when_due(member)
            if (left_s := end_s - time.monotonic()) <= 0:
                return
            time.sleep(min(POLL_S, left_s))

    def _restart_when_due(self, member: ClusterMember) -> None:
        now_s = time.monotonic()
        if now_s - self._exited_s.setdefault(member.name, now_s) >= RESTART_DELAY_S:
            del self._exited_s[member.name]
            code = member.wait_exit()
            # systemd restarts only on failure, so a member that exits with 0 would stay down.
            assert code != 0, member.log_tail()
            if code > 0:
                self.counts["restarts after a member exited by itself"] += 1
            member.launch()

    def wait_until_healed(self) -> None:
        """Run the restart loop until all members, and no others, vote at their current URLs."""

        def has_healed() -> bool:
            self.supervise(POLL_S)
            with suppress(ConnectionError, TimeoutError):  # during an election
                return self._is_whole()
            return False

        wait_until(has_healed, HEAL_DEADLINE_S, "the cluster heals")

    def _is_whole(self) -> bool:
        members = self._cluster.members
        for member in members:
            for path in ("/readyz", "/health"):  # the second fails during an alarm
                response = member.probe(path)
                if response is None or response.status != 200:
                    return False
        with Client(self._cluster.client_urls) as client:
            listed = sorted(client.members.list(), key=lambda one: one.name)
        found = [(one.name, [*one.peer_urls], one.is_learner) for one in listed]
        if found != [(member.name, [member.peer_url], False) for member in members]:
            return False
        for member, one in zip(members, listed, strict=True):
            self.counts["members replaced"] += member.id != f"{one.id:x}"
            member.id = f"{one.id:x}"
        return not any((member.data_dir / "member" / "set-aside").exists() for member in members)

    def _wipe(self, member: ClusterMember, hold_s: float) -> None:
        member.kill()
        shutil.rmtree(member.data_dir)

    def _wipe_and_kill(self, member: ClusterMember, hold_s: float) -> None:
        self._wipe(member, hold_s)
        self.supervise(RESTART_DELAY_S + hold_s / 2)
        member.kill()

    def _wipe_to_full_disk(self, member: ClusterMember, hold_s: float) -> None:
        self._wipe(member, hold_s)
        self._fill(member, RESTART_DELAY_S + hold_s)

    def _fill(self, member: ClusterMember, hold_s: float) -> None:
        self._disks[member.name].fill(self._random.choice(LEFT_BYTES))
        self.supervise(hold_s)
        self._disks[member.name].free()

    def _flip_stopped(self, member: ClusterMember, hold_s: float) -> None:
        member.stop()
        self._flip(member)

    def _flip_running(self, member: ClusterMember, hold_s: float) -> None:
        """Flip bits and restart, so that the log is read before the next fault adds a loss."""
        self._flip(member)
        self.supervise(DURABLE_END_LAG_S + hold_s)
        member.kill()

    def _flip(self, member: ClusterMember) -> None:
        """Draw the kind of file first, so that the many version files do not crowd out the rest."""
        by_kind: dict[str, list[Path]] = {}
        for path in sorted(member.data_dir.rglob("*")):
            if path.is_file():
                by_kind.setdefault(path.suffix, []).append(path)
        wanted = self._random.choice([1, 1, 2, 4])
        for kind in self._random.sample(sorted(by_kind), len(by_kind)):
            for path in by_kind[kind][-self._random.choice([1, 2, 8]) :]:
                # A running member deletes files, and a lock or a reserve has no data to damage.
                with suppress(FileNotFoundError, IndexError, ValueError):
                    Damage.FLIP.apply(path, self._random)
                    self.counts[f"flips in *{kind}"] += 1
                    wanted -= 1
            if wanted <= 0:
                return

    def _move(self, moved: Sequence[ClusterMember], hold_s: float) -> None:
        """The other members get the new --join list only when they next start."""
        cluster = self._cluster
        for member in moved:
            member.kill()
        for member in moved:
            member.reassign_ports()
        cluster.seeds = [member.peer_url for member in cluster.members]
        join = f"--join={','.join(cluster.seeds)}"
        for member in cluster.members:
            member.options = tuple(join if "--join=" in one else one for one in member.options)
