"""One round of a fault campaign: bootstrap, inject faults under load, recover, check, restore.

The seed determines the random choices, but not the timing. A `Tally` counts what a round has
covered, and the tallies of several rounds can be added.
"""

import random
import time
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from threading import Thread
from types import TracebackType
from typing import Any, Self

from etcdpy.server.settings.flags.member import DEFAULT_CATCH_UP_COUNT
from tests.harness.client import HttpResponse
from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, wait_until
from tests.integration import nemesis, recovered, v2_checker
from tests.integration.flood import Flood
from tests.integration.nemesis import INSTALLED, Fault, Nemesis
from tests.integration.robust_clients import NOTIFY, RobustClients
from tests.integration.round_ending import Ending, Sizes
from tests.integration.sessions import (
    PAUSE_S,
    QUEUE,
    Session,
    Target,
    Targets,
    parse,
    seen_of,
    start_sessions,
)
from tests.integration.v2_record import Record
from tests.integration.watchers import Watch, start_watches
from tests.robustness import Traffic
from tests.robustness.writes import Writes
from tests.simulation.history import OperationKind, Seen
from tests.sizes.draws import NO_PADDING, Padding
from tests.sizes.writes import Reach

FAST = ("--heartbeat-interval", "50", "--election-timeout", "500")
#: A cluster is idle once nothing has changed for this long.
REST_S = 0.5
TRACEBACK = "Traceback (most recent call last)"
TRACE_LINES = 40
END_KEY = b"/k/end"
#: Two such values fit in one request: a value and its `prevValue` in v2.
PADDING = Padding(0.02, 512 * 1024)
#: The largest total size that a round may choose. Large totals are too slow to use often.
TOTALS_BYTES = (4 << 20, 16 << 20, 16 << 20, 128 << 20)


@dataclass(frozen=True, slots=True)
class Strike:
    """A set of simultaneous faults, their duration, and the fault-free time before them."""

    faults: tuple[Fault, ...]
    hold_s: float
    delay_s: float


@dataclass(frozen=True, slots=True)
class Plan:
    """What one round does."""

    label: str  # the seed of everything
    size: int
    options: tuple[str, ...]
    snapshot_count: int
    sessions: int  # of each API
    strikes: tuple[Strike, ...]
    # Wait before the first strike, or the feature level may rise during faults.
    awaits_v3: bool = True
    has_leases: bool = True
    # All members run this release or a recent etcd. The v3 clients then request progress
    # notifications and compact almost up to the head, and etcdpy's logs are replayed.
    is_current: bool = False
    # A plain GET is linearizable at all members. Otherwise the clients add `quorum=true`.
    has_linearizable_gets: bool = False
    work_min: int = 0  # after the faults, clients continue until `Clients.work_count` reaches this
    pause_s: float = PAUSE_S  # the longest pause between two requests of a session
    # The log entries that `options` retain before a snapshot.
    tail_count: int = DEFAULT_CATCH_UP_COUNT
    padding: Padding = NO_PADDING  # of the sessions' values, during the faults
    sizes: Sizes | None = None  # of the writes before a final restart and restore; etcdpy only


@dataclass(slots=True)
class Tally:
    """Counts of what rounds have covered."""

    rounds: int = 0
    seconds: float = 0.0
    faults: Counter[str] = field(default_factory=Counter)
    outcomes: Counter[str] = field(default_factory=Counter)
    events: int = 0  # received by watches
    gaps: int = 0  # times that a watch received error 401
    v3: Counter[str] = field(default_factory=Counter)
    terms: int = 0
    installs: int = 0  # snapshots that running members installed from a leader
    digests: int = 0  # rounds whose members' directories recovered to one digest
    keys: int = 0  # whose histories were found linearizable
    restores: int = 0  # rounds whose members restarted, and whose backup restored, unchanged
    lost: int = 0

    def add(self, other: Tally) -> None:
        """Add the counts of another tally."""
        for name in self.__slots__:
            setattr(self, name, getattr(self, name) + getattr(other, name))

    def __str__(self) -> str:
        operations = ", ".join(f"{count:,} {name}" for name, count in sorted(self.outcomes.items()))
        faults = ", ".join(f"{name} {count}" for name, count in sorted(self.faults.items()))
        v3 = ", ".join(f"{name} {n:,}" for name, n in sorted(self.v3.items()))
        return (
            f"{self.rounds} rounds in {self.seconds:,.0f} s\n"
            f"faults: {faults}\n"
            f"operations: {operations}\n"
            f"watches: {self.events:,} events, {self.gaps} times 401\n"
            f"v3: {v3}\n"
            f"elections: {self.terms} terms; snapshots received: {self.installs}\n"
            f"lost: {self.lost}; linearizable: {self.keys:,} of {self.keys:,} keys;"
            f" digests equal: {self.digests} of {self.rounds} rounds;"
            f" restarted and restored unchanged: {self.restores}"
        )


class RoundFailedError(AssertionError):
    """A round has found a violated guarantee."""


def draw_plan(label: str, strikes: int, kind: Kind = Kind.ETCDPY) -> Plan:
    """Return the plan that follows from `label`."""
    source = random.Random(label)
    size = source.choice([3, 3, 3, 5])
    timers = source.choice([FAST, FAST, ()])
    snapshot_count = source.choice([20, 200, 1000, 2000])
    strict = source.choice([(), ("--strict-reconfig-check=false",)])
    kept = source.choice([(), ("--max-snapshots", "1", "--max-wals", "1")])
    return Plan(
        label=label,
        size=size,
        options=(*timers, *strict, *kept, "--snapshot-count", str(snapshot_count)),
        snapshot_count=snapshot_count,
        sessions=source.randrange(4, 11),
        strikes=tuple(_draw_strike(source, kind) for _ in range(strikes)),
        awaits_v3=source.choice([True, True, False]),
        is_current=kind is Kind.ETCDPY,
        has_linearizable_gets=kind is Kind.ETCDPY,
        padding=PADDING,
        sizes=Sizes(8, Reach(total_bytes=source.choice(TOTALS_BYTES), key_count=16_384))
        if kind is Kind.ETCDPY
        else None,
    )


def _draw_strike(source: random.Random, kind: Kind) -> Strike:
    possible = [f for f in Fault if kind is Kind.ETCDPY or f not in nemesis.ONLY_ETCDPY]
    faults = [source.choice(possible)]
    beside = [f for f in possible if f not in nemesis.NEEDS_PROGRESS]
    if faults[0] in nemesis.NEEDS_PROGRESS:
        beside = [f for f in beside if f in nemesis.MILD]
    if faults[0] in nemesis.NEEDS_SPEED:
        beside = [f for f in beside if f is not Fault.SLOW]
    if beside and source.random() < 0.4:
        other = source.choice(beside)
        if other is not faults[0]:
            faults.insert(0, other)
    return Strike(tuple(faults), source.uniform(0.5, 6.0), source.uniform(0.0, 3.0))


def run_round(kind: Kind, directory: Path, plan: Plan) -> Tally:
    """Run `plan` on a new cluster. Raises: RoundFailedError, or ServerError."""
    options = (*plan.options, *NOTIFY) if plan.is_current else plan.options
    with (
        Clients() as clients,
        Cluster(
            kind,
            directory,
            plan.size,
            *options,
            links=True,
            clocks=True,
            seed=plan.label,
            steady=False,
        ) as c,
    ):
        try:
            return Round(c.start(), plan, clients).run()
        except BaseException as error:
            error.add_note(f"{plan}\n{c.log_tail()}")
            raise


class Clients:
    """The client threads of one round. Leaving the block stops them, even after a failure.

    A client that kept running would write to the next round's cluster.
    """

    def __init__(self) -> None:
        self.record = Record()
        self.sessions: list[Session] = []
        self.watches: list[Watch] = []
        self.robust: RobustClients | None = None

    def start(self, targets: Targets, names: Sequence[str], plan: Plan) -> None:
        """Start the clients on `targets`, with one watch pinned to each member in `names`."""
        traffic = Traffic(
            plan.sessions,
            holders_count=2 * plan.has_leases,
            writes=partial(Writes, pad=plan.padding.apply),
            kept_revisions=0 if plan.is_current else 100,
            has_progress=plan.is_current,
        )
        self.robust = RobustClients(targets, plan.label, plan.pause_s, traffic)
        self.watches += start_watches(self.record, targets, names, plan.label)
        self.sessions += start_sessions(
            self.record,
            targets,
            plan.sessions,
            plan.label,
            plan.pause_s,
            padding=plan.padding,
            has_linearizable_gets=plan.has_linearizable_gets,
        )

    def work_count(self) -> int:
        """Return the fewest acknowledged requests or watch events that either API has had."""
        return min(
            self.record.outcomes["acknowledged"],
            self.robust.acknowledged_count(),
            sum(len(watch.seen) for watch in self.watches),
            self.robust.history.counts()["events"],
        )

    def end_sessions(self) -> None:
        """Stop sending requests, and wait for the last responses."""
        self.record.ending.set()
        _join(self.sessions)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.end_sessions()
        for watch in self.watches:
            watch.ending.set()
        _join(self.watches)
        if self.robust is not None:
            self.robust.close()


def _join(threads: Iterable[Thread]) -> None:
    for thread in threads:
        thread.join(DEADLINE_S)
        assert not thread.is_alive(), f"{thread.name} is still waiting for a response"


class Round:
    """One round on a running cluster. Call `run`, or inject faults between `begin` and `end`."""

    def __init__(self, cluster: Cluster, plan: Plan, clients: Clients) -> None:
        self._cluster = cluster
        self._plan = plan
        self._began_s = time.monotonic()
        self._clients = clients
        self._record = clients.record
        self._floods: list[Flood] = []
        self._fault_counts: Counter[Fault] = Counter()

    def run(self) -> Tally:
        """Inject the planned faults while clients use the cluster, then check the history."""
        plan = self._plan
        source = random.Random(self._plan.label)
        injector = Nemesis(
            self._cluster, source, self._record, plan.snapshot_count, plan.tail_count
        )
        self._floods = injector.floods
        self._fault_counts = injector.counts
        self.begin()
        if self._plan.awaits_v3:
            wait_until(self._clients.robust.acknowledged_count, DEADLINE_S, "v3 is served")
        for strike in self._plan.strikes:
            time.sleep(strike.delay_s)
            injector.strike(strike.faults, strike.hold_s)
        work_count = self._clients.work_count
        work_min = self._plan.work_min
        wait_until(lambda: work_count() >= work_min, DEADLINE_S, "enough work to judge")
        if work_min and plan.has_leases:
            held = self._clients.robust.history.held_until_s
            wait_until(lambda: bool(held), DEADLINE_S, "a lease is granted")
        return self.end()

    def begin(self) -> None:
        """Start the clients."""
        names = [member.name for member in self._cluster.members]
        self._clients.start(self._targets, names, self._plan)

    def end(self) -> Tally:
        """Stop the clients and the cluster, and check the history. Raises: RoundFailedError."""
        clients = self._clients
        clients.end_sessions()
        clients.robust.finish()
        index, found = self._settle(clients.watches)
        term = wait_until_idle(self._cluster)
        v2_checker.read_back(self._record.history, index, found)
        if self._plan.sizes is None:
            return self._check_history(clients.watches, term)
        ending = Ending(self._cluster, self._plan.sizes, self._plan.label)
        ending.write()
        tally = self._check_history(clients.watches, wait_until_idle(self._cluster))
        if faults := ending.find_faults():
            raise RoundFailedError("\n".join(faults))
        tally.restores, tally.seconds = 1, time.monotonic() - self._began_s
        return tally

    def _targets(self) -> Sequence[Target]:
        return [Target(member.name, member.client_url) for member in self._cluster.members]

    # The last writes

    def _settle(self, watches: Sequence[Watch]) -> tuple[int, dict[bytes, Seen]]:
        """Delete the expiring keys, let the watches catch up, and read everything."""
        self._delete_expiring()
        self._write(OperationKind.SET, END_KEY, b"end", "PUT", END_KEY.decode())
        last = self._write(OperationKind.CREATE, QUEUE + b"/last", b"last", "POST", QUEUE.decode())
        for watch in watches:
            end = last - 1 if watch.path == "/k" else last
            wait_until(partial(watch.has_seen, end), DEADLINE_S, f"{watch} at {end}")
            watch.ending.set()
        response = self._read_all()
        files = dict(_files(response.json()["node"]))
        self._record.faults += flood_faults(self._floods, files)
        return response.index, dict(_as_history_keys(files))

    def _delete_expiring(self) -> None:
        for key, node in _files(self._read_all().json()["node"]):
            if "ttl" in node:
                self._write(OperationKind.DELETE, key.encode(), None, "DELETE", key)

    def _write(
        self, ask: OperationKind, key: bytes, value: bytes | None, method: str, path: str
    ) -> int:
        """Make a write and record it; return its index."""
        operation = self._record.call(ask, key, value)
        form = None if value is None else {"value": value.decode()}
        leader = self._cluster.leader()
        response = parse(
            operation, leader.request(method, f"/v2/keys{path}", form, deadline_s=DEADLINE_S)
        )
        assert response is not None, f"{operation} through {leader.name}, with no fault active"
        self._record.record_response(operation, response)
        return response.index

    def _read_all(self) -> HttpResponse:
        return self._cluster.request_any("GET", "/v2/keys/?recursive=true&quorum=true")

    # The checks

    def _check_history(self, watches: Sequence[Watch], term: int) -> Tally:
        record = self._record
        cluster = self._cluster
        faults = [*record.faults, *self._end_and_recover()]
        robust = self._clients.robust
        v3 = robust.history.counts()
        try:
            v3["replayed"] = robust.check(
                cluster.kind, (m.data_dir for m in cluster.members if self._plan.is_current)
            )
        except AssertionError as error:
            faults.append(str(error))
        _join(watches)  # their members were stopped
        faults += v2_checker.find_faults(record.history, watches, record.local_reads)
        lost = v2_checker.find_lost(record.history)
        logs = {m.name: m.log_path.read_text(errors="replace") for m in cluster.all}
        faults += [f"{name}: {first_trace(logs[name])}" for name in logs if TRACEBACK in logs[name]]
        if faults or lost:
            shown = [*lost, *faults][: v2_checker.FAULTS_MAX]
            raise RoundFailedError(f"{len(lost)} lost, {len(faults)} faults:\n" + "\n".join(shown))
        outcomes = record.outcomes + Counter({"v3 acknowledged": robust.acknowledged_count()})
        outcomes["acknowledged"] += sum(flood.acknowledged for flood in self._floods)
        return Tally(
            rounds=1,
            seconds=time.monotonic() - self._began_s,
            faults=Counter({str(f): count for f, count in self._fault_counts.items()}),
            outcomes=outcomes,
            events=sum(len(watch.seen) for watch in watches),
            gaps=sum(len(watch.gaps) for watch in watches),
            v3=v3,
            terms=term,
            installs=sum(log.count(INSTALLED) for log in logs.values()),
            digests=int(cluster.kind is Kind.ETCDPY),
            keys=len(record.history.by_key),
        )

    def _end_and_recover(self) -> list[str]:
        """Kill all members, and check that their directories recover to the same state."""
        cluster = self._cluster
        applied = max(header(member, "x-raft-index") for member in cluster.members)
        for member in cluster.members:
            member.kill()
        if cluster.kind is not Kind.ETCDPY:
            return []
        return recovered.find_faults({m.name: m.data_dir for m in cluster.members}, applied)


def wait_until_idle(cluster: Cluster) -> int:
    """Wait until all members have the same tree and nothing changes; return the term.

    Raises: ServerError at the deadline.
    """

    def state(member: ClusterMember) -> tuple[str, str, bytes] | None:
        response = member.probe("/v2/keys/?recursive=true&sorted=true&quorum=false")
        if response is None:
            return None
        return response.headers["x-raft-index"], response.headers["x-etcd-index"], response.body

    def is_idle() -> bool:
        first = [state(member) for member in cluster.members]
        if None in first or len(set(first)) > 1:
            return False
        time.sleep(REST_S)
        return [state(member) for member in cluster.members] == first

    wait_until(is_idle, DEADLINE_S, "all members at rest with equal trees")
    return max(header(member, "x-raft-term") for member in cluster.members)


def header(member: ClusterMember, name: str) -> int:
    """Return a numeric header of the member's key responses."""
    return int(member.request("GET", "/v2/keys/?quorum=false").headers[name])


def flood_faults(floods: Sequence[Flood], files: dict[str, dict[str, Any]]) -> list[str]:
    """Return the acknowledged flood writes that are missing."""
    faults = []
    for flood in floods:
        for key, (index, value) in flood.last.items():
            node = files.get(key)
            if node is None or node["modifiedIndex"] < index:
                faults.append(f"{key}: {index} was acknowledged, {node} is there")
            elif node["modifiedIndex"] == index and node["value"] != value:
                faults.append(f"{key}: {value} was acknowledged at {index}, {node} is there")
    return faults


def first_trace(log: str) -> str:
    """Return the line before a log's first traceback, and the traceback."""
    before, _, trace = log.partition(TRACEBACK)
    return "\n".join([*before.splitlines()[-2:], TRACEBACK, *trace.splitlines()[:TRACE_LINES]])


def _files(top: dict[str, Any]) -> list[tuple[str, dict[str, Any]]]:
    files = []
    waiting = [top]
    while waiting:
        node = waiting.pop()
        if node.get("dir"):
            waiting.extend(node.get("nodes", []))
        else:
            files.append((node["key"], node))
    return files


def _as_history_keys(files: dict[str, dict[str, Any]]) -> list[tuple[bytes, Seen]]:
    """Return the tree under the history's key names, in which a queue child is named by value."""
    queue = QUEUE.decode() + "/"
    return [
        (
            QUEUE + b"/" + node["value"].encode() if key.startswith(queue) else key.encode(),
            seen_of(node),
        )
        for key, node in files.items()
    ]
