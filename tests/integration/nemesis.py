"""Injects faults into a cluster. Each fault is a context manager that starts and undoes it.

`strike` holds some faults for a while, and then waits until the cluster is healed, has a leader and
acknowledges a write. The targets are drawn from the given random source. A member that exits
unexpectedly fails the test.
"""

import random
import signal
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from enum import StrEnum

from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.deadlines import DEADLINE_S
from tests.harness.link_proxy import Cut, Pair, Rule
from tests.harness.links import between
from tests.harness.metrics import raft_metric
from tests.harness.process import ServerError, wait_until
from tests.integration.flood import Flood
from tests.integration.v2_record import Record

INSTALLED = "finished applying incoming snapshot"
#: The number of writes while a busy leader is killed, and how many of them precede the kill.
BUSY_COUNT = 600
BUSY_BEFORE = (50, 400)
FLOOD_SIZES_BYTES = (0, 0, 5000)
CLOCK_JUMP_S = 3600.0


class Fault(StrEnum):
    """The kinds of fault."""

    KILL_ONE = "kill one"
    KILL_LEADER = "kill leader"
    KILL_MAJORITY = "kill majority"
    KILL_ALL = "kill all"
    KILL_BUSY = "kill leader under flood"
    FLAP = "flap"
    PAUSE_ONE = "pause one"
    PAUSE_LEADER = "pause leader"
    PAUSE_MAJORITY = "pause majority"
    SPLIT = "split"
    LEADER_IN_MINORITY = "leader in minority"
    ISOLATE_EACH = "isolate each"
    ONE_WAY_FROM_LEADER = "one way from leader"
    ONE_WAY_TO_LEADER = "one way to leader"
    ONE_WAY = "one way"
    SLOW = "slow links"
    LOSSY = "lossy links"
    ROLLING_RESTART = "rolling restart"
    REPLACE = "replace wiped"
    HOLD_BACK = "hold back"
    CHURN = "churn"
    RESIZE = "resize"
    CLOCKS = "clock jump"


#: Not for the real etcd: we cannot move its clock, and its watchers miss the changes that a
#: follower receives in a snapshot.
ONLY_ETCDPY = frozenset({Fault.HOLD_BACK, Fault.CLOCKS})
#: Faults that need a cluster that makes progress.
NEEDS_PROGRESS = frozenset(
    {
        Fault.KILL_BUSY,
        Fault.ROLLING_RESTART,
        Fault.REPLACE,
        Fault.HOLD_BACK,
        Fault.CHURN,
        Fault.RESIZE,
    }
)
#: Faults that need a fast cluster.
NEEDS_SPEED = frozenset({Fault.KILL_BUSY, Fault.HOLD_BACK})
#: Faults that can be combined with any other, except SLOW with those in `NEEDS_SPEED`.
MILD = frozenset({Fault.SLOW, Fault.CLOCKS})


class Nemesis:
    """Injects faults into one cluster. `counts` says how often each was injected."""

    def __init__(
        self,
        cluster: Cluster,
        source: random.Random,
        record: Record,
        snapshot_count: int,
        tail_count: int,
    ) -> None:
        """A snapshot is due every `snapshot_count` entries, and retains `tail_count` of them."""
        assert cluster.links is not None
        self.counts: Counter[Fault] = Counter()
        self.floods: list[Flood] = []
        self._cluster = cluster
        self._links = cluster.links
        self._random = source
        self._record = record
        self._snapshot_count = snapshot_count
        self._tail_count = tail_count
        self._down: set[str] = set()  # names of the killed members
        self._stopped: set[str] = set()  # names of the paused members
        # For each member that must receive a snapshot, how many it had installed before.
        self._behind: dict[ClusterMember, int] = {}
        self._faults: dict[Fault, Callable[[], AbstractContextManager[None]]] = {
            Fault.KILL_ONE: lambda: self._kill(self._some(1)),
            Fault.KILL_LEADER: lambda: self._kill([self._leader()]),
            Fault.KILL_MAJORITY: lambda: self._kill(self._some(self._majority)),
            Fault.KILL_ALL: lambda: self._kill(self._cluster.running),
            Fault.KILL_BUSY: self._kill_busy_leader,
            Fault.FLAP: self._flap,
            Fault.PAUSE_ONE: lambda: self._pause(self._some(1)),
            Fault.PAUSE_LEADER: lambda: self._pause([self._leader()]),
            Fault.PAUSE_MAJORITY: lambda: self._pause(self._some(self._majority)),
            Fault.SPLIT: lambda: self._split(self._some(self._minority)),
            Fault.LEADER_IN_MINORITY: self._put_leader_in_minority,
            Fault.ISOLATE_EACH: self._isolate_each,
            Fault.ONE_WAY_FROM_LEADER: self._cut_from_leader,
            Fault.ONE_WAY_TO_LEADER: self._cut_to_leader,
            Fault.ONE_WAY: self._cut_one_way,
            Fault.SLOW: lambda: self._slow_down((0, 1 << 20, 64 << 10)),
            Fault.LOSSY: self._lose_packets,
            Fault.ROLLING_RESTART: self._restart_one_by_one,
            Fault.REPLACE: self._replace,
            Fault.HOLD_BACK: self._hold_back,
            Fault.CHURN: self._churn,
            Fault.RESIZE: self._resize,
            Fault.CLOCKS: self._move_clocks,
        }

    def strike(self, faults: Sequence[Fault], hold_s: float) -> None:
        """Inject `faults` together for `hold_s`, then recover the cluster.

        Raises: ServerError if it does not recover.
        """
        with ExitStack() as stack:
            for fault in faults:
                self.counts[fault] += 1
                stack.enter_context(self._faults[fault]())
            time.sleep(hold_s)
        self.recover()

    def recover(self) -> None:
        """Undo all faults, and wait until every member serves and a write is acknowledged."""
        self._links.heal()
        for member in self._cluster.members:
            self._resume(member)
            member.move_clock(0)
        self.check_alive()
        for member in self._cluster.members:
            self._launch(member)
        self._cluster.wait_ready(DEADLINE_S)
        self._cluster.leader(DEADLINE_S)
        for member in self._cluster.members:
            self._await_write(member)
        for member, before in self._behind.items():
            if member in self._cluster.members and _installs(member) == before:
                self._record.add_fault(f"{member.name} has what the others had forgotten")
        self._behind.clear()

    def check_alive(self) -> None:
        """Raises: ServerError if a member has exited unexpectedly."""
        for member in self._cluster.members:
            if not member.is_running and member.name not in self._down:
                raise ServerError(f"{member.name} ended by itself\n{self._cluster.log_tail()}")

    # Choosing the targets

    @property
    def _majority(self) -> int:
        return len(self._cluster.members) // 2 + 1

    @property
    def _minority(self) -> int:
        return (len(self._cluster.members) - 1) // 2

    def _some(self, count: int) -> list[ClusterMember]:
        running = self._cluster.running
        return self._random.sample(running, min(count, len(running)))

    def _leader(self) -> ClusterMember:
        """Return the leader, or a random member if there is none."""
        fallback = (
            self._any_member()
        )  # always drawn, so that later choices do not depend on the timing
        return self._cluster.find_leader() or fallback

    def _any_member(self) -> ClusterMember:
        return self._random.choice(self._cluster.running or self._cluster.members)

    def _others(self, *members: ClusterMember) -> list[str]:
        return [m.name for m in self._cluster.members if m not in members]

    def _draw_cut(self) -> Cut:
        return self._random.choice(list(Cut))

    # Processes

    @contextmanager
    def _kill(self, members: Sequence[ClusterMember]) -> Iterator[None]:
        for member in members:
            self._end(member)
        yield
        for member in members:
            self._launch(member)

    @contextmanager
    def _kill_busy_leader(self) -> Iterator[None]:
        """Kill the leader during large batches of writes that arrive through any member."""
        leader = self._leader()
        before = self._random.randrange(*BUSY_BEFORE)
        with self._flood(self._cluster.client_urls, BUSY_COUNT) as flood:
            wait_until(lambda: flood.acknowledged >= before, DEADLINE_S, "a busy leader")
            with self._kill([leader]):
                time.sleep(self._random.uniform(0.0, 0.5))
        yield

    def _flood(self, urls: Sequence[str], count: int) -> Flood:
        size_bytes = self._random.choice(FLOOD_SIZES_BYTES)
        self.floods.append(Flood(urls, count, str(len(self.floods)), size_bytes))
        return self.floods[-1]

    @contextmanager
    def _flap(self) -> Iterator[None]:
        """Kill members repeatedly, sometimes during their start-up."""
        for _ in range(self._random.randrange(3, 7)):
            member = self._any_member()
            self._end(member)
            time.sleep(self._random.uniform(0.0, 0.3))
            self._launch(member)
            time.sleep(self._random.uniform(0.0, 1.0))
        yield

    def _end(self, member: ClusterMember) -> None:
        self._down.add(member.name)
        member.kill()

    def _launch(self, member: ClusterMember) -> None:
        self._down.discard(member.name)
        if not member.is_running:
            member.launch()

    @contextmanager
    def _pause(self, members: Sequence[ClusterMember]) -> Iterator[None]:
        for member in members:
            if member.is_running:
                self._stopped.add(member.name)
                member.send_signal(signal.SIGSTOP)
        yield
        for member in members:
            self._resume(member)

    def _resume(self, member: ClusterMember) -> None:
        if member.name in self._stopped:
            self._stopped.discard(member.name)
            if member.is_running:
                member.send_signal(signal.SIGCONT)

    @contextmanager
    def _restart_one_by_one(self) -> Iterator[None]:
        for member in self._random.sample(self._cluster.members, len(self._cluster.members)):
            self._down.add(member.name)
            code = member.stop(signal.SIGTERM)
            if code != -signal.SIGTERM:
                self._record.add_fault(f"{member.name} ended with {code} on SIGTERM")
            self._launch(member)
            member.wait_ready(DEADLINE_S)
        yield

    @contextmanager
    def _move_clocks(self) -> Iterator[None]:
        for member in self._some(self._random.randrange(1, len(self._cluster.members) + 1)):
            member.move_clock(self._random.choice([-1, 1]) * CLOCK_JUMP_S)
        yield

    # Links

    @contextmanager
    def _rules(self, pairs: Sequence[Pair], rule: Rule) -> Iterator[None]:
        self._links.set_rules(dict.fromkeys(pairs, rule))
        yield
        # Another fault may have replaced some of these rules.
        left = [pair for pair in pairs if self._links.rule(*pair) is rule]
        self._links.set_rules(dict.fromkeys(left, Rule()))

    def _cut(self, pairs: Sequence[Pair]) -> AbstractContextManager[None]:
        return self._rules(pairs, Rule(cut=self._draw_cut()))

    def _split(self, side: Sequence[ClusterMember]) -> AbstractContextManager[None]:
        return self._cut(between([m.name for m in side], self._others(*side)))

    def _put_leader_in_minority(self) -> AbstractContextManager[None]:
        leader = self._leader()
        followers = [m for m in self._some(self._minority) if m is not leader]
        return self._split([leader, *followers[: self._minority - 1]])

    def _isolate_each(self) -> AbstractContextManager[None]:
        return self._cut(between(*([name] for name in self._others())))

    def _cut_from_leader(self) -> AbstractContextManager[None]:
        leader = self._leader()
        return self._cut([(leader.name, name) for name in self._some_of(self._others(leader))])

    def _cut_to_leader(self) -> AbstractContextManager[None]:
        leader = self._leader()
        return self._cut([(name, leader.name) for name in self._some_of(self._others(leader))])

    def _cut_one_way(self) -> AbstractContextManager[None]:
        pairs = between(*([name] for name in self._others()))
        return self._cut(self._random.sample(pairs, len(pairs) // 3))

    def _some_of(self, names: Sequence[str]) -> list[str]:
        return self._random.sample(names, self._random.randrange(1, len(names) + 1))

    def _slow_down(self, rates: Sequence[int] = (0, 1 << 20)) -> AbstractContextManager[None]:
        delay_s = self._random.uniform(0.005, 0.1)
        rule = Rule(delay_s=delay_s, jitter_s=delay_s, bytes_s=self._random.choice(rates))
        return self._rules(between(*([name] for name in self._others())), rule)

    def _lose_packets(self) -> AbstractContextManager[None]:
        rule = Rule(loss=self._random.uniform(0.005, 0.1), reset=self._random.uniform(0, 0.02))
        return self._rules(between(*([name] for name in self._others())), rule)

    # Members

    @contextmanager
    def _replace(self) -> Iterator[None]:
        """Simulate a lost disk: remove the member, and add a new one."""
        self._cluster.replace(self._any_member())
        yield

    @contextmanager
    def _hold_back(self) -> Iterator[None]:
        """Make a member lag until it needs a snapshot, and bring it back, maybe over bad links.

        A member that was only cut off may still receive most of the entries from queued data.
        """
        held = self._any_member()
        is_killed = self._random.choice([True, False, False])
        ways = [self._kill] if is_killed else [self._pause, self._split]
        link_faults = [nullcontext, self._slow_down, self._lose_packets]
        with ExitStack() as link_fault:
            with self._random.choice(ways)([held]):
                self._write_until_compacted([m for m in self._cluster.running if m is not held])
                if is_killed:
                    self._behind[held] = _installs(held)
                link_fault.enter_context(self._random.choice(link_faults)())
            yield

    def _write_until_compacted(self, members: Sequence[ClusterMember]) -> None:
        """Write until all `members` have compacted the entries that they have now."""
        last = raft_metric(self._cluster.leader(), "log_last_index")
        count = self._tail_count + 2 * self._snapshot_count
        while min(raft_metric(m, "log_first_index") for m in members) <= last:
            with self._flood([m.client_url for m in members], count):
                pass
            count = self._snapshot_count  # a snapshot is still being written

    @contextmanager
    def _churn(self) -> Iterator[None]:
        """Add a member, change one member's address, and remove a random member."""
        self._join()
        self._cluster.move(self._any_member())
        self._remove(self._random.choice(self._cluster.members))
        yield

    @contextmanager
    def _resize(self) -> Iterator[None]:
        """Add two members in turn, and remove two random members."""
        for _ in range(2):
            self._join()
        for _ in range(2):
            self._remove(self._random.choice(self._cluster.members))
        yield

    def _join(self) -> None:
        """Add a member, and maybe kill it once during its start-up."""
        joining = self._cluster.add()
        self._launch(joining)
        if self._random.random() < 0.5:
            time.sleep(self._random.uniform(0.1, 1.0))
            self._end(joining)
            self._launch(joining)
        joining.wait_ready(DEADLINE_S)

    def _remove(self, leaving: ClusterMember) -> None:
        """Remove a member. It exits by itself, either at once or when it is back."""
        remaining = [member for member in self._cluster.members if member is not leaving]
        ways: list[Callable[[], AbstractContextManager[None]]] = [
            nullcontext,
            lambda: self._kill([leaving]),
            lambda: self._pause([leaving]),
            lambda: self._split([leaving]),
        ]
        if len(self._cluster.members) == 2:  # both must agree
            ways = [nullcontext]
        with self._random.choice(ways)():
            self._cluster.remove(leaving, through=self._random.sample(remaining, len(remaining)))
        code = leaving.wait_exit(DEADLINE_S)
        if code != 0:
            self._record.add_fault(f"{leaving.name} was removed and ended with {code}")

    def _await_write(self, member: ClusterMember) -> None:
        """Wait until a write through `member` is acknowledged, without waiting for lost ones."""

        def is_acknowledged() -> bool:
            form = {"value": member.name}
            response = member.try_request("PUT", "/v2/keys/alive", form, deadline_s=2.0)
            return response is not None and response.status in (200, 201)

        wait_until(is_acknowledged, DEADLINE_S, f"a write through {member.name}")


def _installs(member: ClusterMember) -> int:
    """Return how many snapshots the member has installed."""
    if not member.log_path.exists():
        return 0
    return member.log_path.read_text(errors="replace").count(INSTALLED)
