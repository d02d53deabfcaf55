"""A storage round: three members on loop devices, under load, with faults drawn from one seed.

After each fault, all members must have the same HashKV. At the end, all of them must serve the
same data, before and after a last power cut, and the clients' history must be consistent with it.
"""

import random
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from etcdpy.pb import rpc_pb2 as rpc
from tests.harness.cluster import Cluster
from tests.harness.loop_disk import LoopDisk, open_or_skip
from tests.harness.metrics import metrics
from tests.harness.process import Kind, ServerError, wait_until
from tests.integration import v2_checker
from tests.integration.campaign import FAST, TRACEBACK, RoundFailedError, first_trace
from tests.integration.nemesis import INSTALLED
from tests.integration.robust_clients import RobustClients
from tests.integration.sessions import Target
from tests.integration.storage import served
from tests.integration.storage.clients import storage_traffic
from tests.integration.storage.members import set_file_bytes, version_files
from tests.integration.storage.nemesis import Fault, Scope, StorageNemesis
from tests.integration.storage.served import DEADLINE_S, Served
from tests.robustness import Traffic
from tests.robustness.statuses import COMPACTED

#: Room for the log, the version files that two snapshots retain, and a received copy of them.
DISK_BYTES = 1 << 30
#: With this mean pause, the clients and the three members together use about half a core.
PACE_S = 0.05
REWRITTEN = "etcdpy_version_files_rewritten_bytes_total"
#: The suffix of a member's own snapshot that it skipped as damaged. A received snapshot that was
#: not installed yet is removed instead, which is correct.
SKIPPED = ".snapshot.broken"
FAULT_WEIGHTS = {
    Fault.POWER_CUT: 5,
    Fault.KILL: 1,
    Fault.CUT_AT_START: 2,
    Fault.FULL_DISK: 2,
    Fault.STALL: 2,
    Fault.TRANSFER: 1,
    Fault.CUT_IN_TRANSFER: 2,
}


class Strike(NamedTuple):
    """One fault, its duration, and the time without faults before it."""

    fault: Fault
    scope: Scope
    hold_s: float
    delay_s: float


class Plan(NamedTuple):
    """What one round does."""

    label: str  # the seed of everything
    options: tuple[str, ...]
    file_bytes: int | None  # the size of a full version file; None for the real one
    traffic: Traffic
    strikes: tuple[Strike, ...]


@dataclass(slots=True)
class Tally:
    """What rounds have done, by name."""

    counts: Counter[str] = field(default_factory=Counter)

    def add(self, other: Tally) -> None:
        """Add the counts of another tally."""
        self.counts += other.counts

    def __str__(self) -> str:
        return "\n".join(f"{count:>10,} {name}" for name, count in sorted(self.counts.items()))


def storage_options(snapshot_count: int, cache_bytes: int) -> tuple[str, ...]:
    """Return flags for frequent snapshots, a short log and a small value cache."""
    return (
        f"--snapshot-count={snapshot_count}",
        "--experimental-snapshot-catchup-entries=10",
        f"--value-cache-bytes={cache_bytes}",
    )


def draw_plan(label: str, strike_count: int) -> Plan:
    """Return the plan that follows from `label`."""
    source = random.Random(label)
    options = (
        *source.choice([FAST, ()]),
        *storage_options(source.choice([20, 60, 200]), source.choice([0, 100_000, 3 << 20])),
        *source.choice([("--max-wals=2",), ("--max-snapshots=1", "--max-wals=1")]),
    )
    strikes = []
    for fault in source.choices(list(FAULT_WEIGHTS), list(FAULT_WEIGHTS.values()), k=strike_count):
        is_transfer = fault in (Fault.TRANSFER, Fault.CUT_IN_TRANSFER)
        scope = source.choice([Scope.ONE, Scope.LEADER] if is_transfer else list(Scope))
        strikes.append(Strike(fault, scope, source.uniform(0.5, 5.0), source.uniform(0.0, 6.0)))
    traffic = storage_traffic(kept_revisions=source.choice([20, 100, 300]))
    file_bytes = source.choice([None, 8 << 20, 1 << 20])
    return Plan(label, options, file_bytes, traffic, tuple(strikes))


def run_round(directory: Path, plan: Plan) -> Tally:
    """Run `plan` on a new cluster. Raises: AssertionError or ServerError, with the logs."""
    with ExitStack() as stack:
        disks = {
            name: stack.enter_context(open_or_skip(directory / name, DISK_BYTES))
            for name in ("m1", "m2", "m3")
        }
        cluster = stack.enter_context(
            Cluster(Kind.ETCDPY, directory, len(disks), *plan.options, steady=False)
        )
        for member in cluster.members:
            member.data_dir = disks[member.name].path / "data"
            set_file_bytes(member, plan.file_bytes)
            member.constants["etcdpy.server.v3.quota_alarm.DISARM_AFTER_S"] = 1
            member.constants["etcdpy.server.v3.quota_alarm.DISARM_AFTER_DISKS_S"] = 1
        try:
            return Round(cluster.start(DEADLINE_S), disks, plan).run()
        except BaseException as error:
            error.add_note(f"{plan}\n{cluster.log_tail()}")
            raise


class Round:
    """One round on a running cluster."""

    def __init__(self, cluster: Cluster, disks: Mapping[str, LoopDisk], plan: Plan) -> None:
        self._cluster = cluster
        self._plan = plan
        self._nemesis = StorageNemesis(cluster, disks, random.Random(plan.label))
        self._counts: Counter[str] = Counter(rounds=1)
        self._files: set[Path] = set()  # the version files that were seen at any time
        self._rewritten_bytes: dict[int, float] = {}  # by process, as last seen

    def run(self) -> Tally:
        """Inject the faults while clients use the cluster, then check the history."""
        began_s = time.monotonic()
        plan = self._plan
        with closing(RobustClients(self._targets, plan.label, PACE_S, plan.traffic)) as clients:
            wait_until(clients.acknowledged_count, DEADLINE_S, "v3 is served")
            for strike in plan.strikes:
                time.sleep(strike.delay_s)
                self._note_files()
                self._nemesis.strike(strike.fault, strike.scope, strike.hold_s)
                self._await_writes(clients)
                self._compare_hashes(clients.workload.head)
            clients.finish(DEADLINE_S)
        self._check_history(clients)
        self._write_last()
        self._compare_members()
        self._counts["seconds"] = round(time.monotonic() - began_s)
        return self._tally()

    def _targets(self) -> Sequence[Target]:
        return [Target(member.name, member.client_url) for member in self._cluster.members]

    def _list_files(self) -> set[Path]:
        return {path for member in self._cluster.members for path in version_files(member)}

    def _note_files(self) -> None:
        self._nemesis.check_alive()
        self._files |= self._list_files()
        for member in self._cluster.members:
            self._rewritten_bytes[member.pid] = metrics(member.client_url)[REWRITTEN, ""]

    def _await_writes(self, clients: RobustClients) -> None:
        history = clients.history
        wanted = clients.workload.head + 5

        def has_advanced() -> bool:
            self._nemesis.check_alive()
            if history.faults:
                raise RoundFailedError("\n".join(history.faults[: v2_checker.FAULTS_MAX]))
            return clients.workload.head >= wanted

        wait_until(has_advanced, DEADLINE_S, "writes are acknowledged")

    def _compare_hashes(self, revision: int) -> None:
        """Compare at once, because a later compaction could remove the difference."""
        members = self._cluster.members
        for member in members:  # a linearizable read waits until the member has the revision
            served.call(member, "KV/Range", rpc.RangeRequest(key=b"\0"), rpc.RangeResponse)
        try:
            responses = [served.hash_at(member, revision) for member in members]
        except ServerError as error:
            if COMPACTED.text in str(error):
                return
            raise
        hashes = {(response.compact_revision, response.hash) for response in responses}
        if len(hashes) > len({compacted for compacted, _ in hashes}):
            raise RoundFailedError(f"HashKV differs at revision {revision}: {responses}")
        self._counts["equal hashes under load"] += len(hashes) == 1

    def _write_last(self) -> None:
        """Write after every request that may still be in flight."""
        for member in self._cluster.members:
            served.call(member, "KV/Put", rpc.PutRequest(key=b"last"), rpc.PutResponse)

    def _check_history(self, clients: RobustClients) -> None:
        try:
            clients.check(Kind.ETCDPY)
        except AssertionError as error:
            raise RoundFailedError(str(error)) from error
        self._counts["v3 acknowledged"] = clients.acknowledged_count()
        self._counts.update({f"v3 {name}": n for name, n in clients.history.counts().items()})

    def _compare_members(self) -> None:
        first, *others = members = self._cluster.members
        expected = Served.read(first)
        for member in others:
            expected.check_all(member)
        self._nemesis.cut_power(members)
        for member in members:
            member.launch()
        self._nemesis.wait_ready()
        for member in members:
            expected.check_all(member)

    def _tally(self) -> Tally:
        counts = self._counts
        for member in self._cluster.members:
            log = member.log_path.read_text(errors="replace")
            if TRACEBACK in log:
                raise RoundFailedError(f"{member.name}: {first_trace(log)}")
            # Replaying more of the log would hide that a snapshot's files were not synced.
            if skipped := [line for line in log.splitlines() if SKIPPED in line]:
                raise RoundFailedError(f"{member.name}: {skipped[0]}")
            counts["snapshots installed"] += log.count(INSTALLED)
        counts["version files deleted"] = len(self._files - self._list_files())
        counts["MB rewritten"] = int(sum(self._rewritten_bytes.values()) // 1_000_000)
        return Tally(counts + self._nemesis.counts)
