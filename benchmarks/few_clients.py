"""v2 requests a second for one client and for 16, on an idle machine and beside busy programs.

With autogroups, Linux divides the CPUs among sessions first, and only then among their processes.
A member in a session of its own would hardly notice the busy programs. So all members and busy
programs stay in this process's session, and only wrk has its own.

Source: sched(7), "The autogroup feature".
"""

import contextlib
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

from benchmarks import throughput, wrk
from benchmarks.contenders import Contender
from benchmarks.plan import Plan
from benchmarks.samples import Sample
from benchmarks.starts import UsualMember
from benchmarks.throughput import GET, PUT_MANY
from benchmarks.wrk import Load, Requests
from tests.harness.cluster import Cluster
from tests.harness.process import Member, tied_to_parent

#: Returns the member that gets the requests. A busy cluster may change its leader.
FindLeader = Callable[[], Member]
_CLIENTS_MAX = 16
_BUSY_PROGRAM = ("sh", "-c", "while :; do :; done")


class Case(NamedTuple):
    """One kind of request, and the conditions under which it is measured."""

    title: str
    requests: Requests
    client_count: int
    member_count: int
    busy_count: int

    @property
    def name(self) -> str:
        clients = "1 client" if self.client_count == 1 else f"{self.client_count} clients"
        members = "1 member" if self.member_count == 1 else f"{self.member_count} members"
        machine = f"{self.busy_count} busy programs" if self.busy_count else "idle"
        return f"v2 {self.title}, {clients}, {members}, {machine}"


CASES = (
    *(Case("PUT", PUT_MANY, count, 1, busy) for count in (1, _CLIENTS_MAX) for busy in (0, 2, 8)),
    *(Case("GET", GET, 1, 1, busy) for busy in (0, 2, 8)),
    Case("GET with a unique `X-Request-Id`", Requests("traced"), 1, 1, 0),
    *(Case("PUT", PUT_MANY, count, 3, busy) for count in (1, _CLIENTS_MAX) for busy in (0, 2)),
)


def measure(plan: Plan) -> Iterator[Sample]:
    """The cases with the same number of members share their servers."""
    selected = [case for case in CASES if plan.selects(case.name)]
    for size in sorted({case.member_count for case in selected}):
        with contextlib.ExitStack() as stack:
            place = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=plan.directory)))
            servers = {one.name: start(stack, one, size, place) for one in plan.contenders}
            for find_leader in servers.values():
                throughput.prepare(find_leader())
                wrk.run(find_leader().client_url, _CLIENTS_MAX, 1, PUT_MANY)  # the warm-up
            for case in (one for one in selected if one.member_count == size):
                yield from _measure_case(plan, case, servers)


def start(stack: contextlib.ExitStack, contender: Contender, size: int, place: Path) -> FindLeader:
    """Start `size` members in this process's session. They are killed when `stack` closes."""
    kind = contender.kind
    directory = place / contender.name
    if size == 1:
        member = stack.enter_context(UsualMember(kind, directory))
        member.sources = contender.sources
        member.has_own_session = False
        member.start()
        return lambda: member
    cluster = stack.enter_context(Cluster(kind, directory, size))
    for one in cluster.members:
        one.sources = contender.sources
        one.has_own_session = False
    return cluster.start().leader


@contextlib.contextmanager
def busy_programs(count: int) -> Iterator[list[subprocess.Popen[bytes]]]:
    """Run `count` endless shell loops. They also die if this process is killed."""
    with contextlib.ExitStack() as stack:
        programs = []
        for _ in range(count):
            programs.append(stack.enter_context(subprocess.Popen(tied_to_parent(_BUSY_PROGRAM))))
            stack.callback(programs[-1].kill)
        yield programs


def _measure_case(plan: Plan, case: Case, servers: Mapping[str, FindLeader]) -> Iterator[Sample]:
    print(f"  {case.name}", file=sys.stderr, flush=True)
    loads: dict[str, list[Load]] = {name: [] for name in servers}
    with busy_programs(case.busy_count):
        for _ in range(plan.rounds):
            for name, find_leader in servers.items():
                url = find_leader().client_url
                clients = case.client_count
                load = wrk.run(url, clients, plan.seconds, case.requests, has_own_session=True)
                loads[name].append(load)
    for name, found in loads.items():
        yield from (one for one in throughput.told(case.name, name, found) if one.unit != "p50 ms")
