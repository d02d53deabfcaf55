"""The loads in which etcd is strongest, with both builds beside it in alternating rounds.

The part `puts` has single writes, and the part `bulk` has the work that grows with the store.
The part `v2-clients` has the requests that applications send to the v2 API, and `million` has a
large v2 store.
"""

import contextlib
import sys
import tempfile
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path

from benchmarks import million, throughput, v2_clients
from benchmarks.contenders import Contender
from benchmarks.plan import Plan
from benchmarks.samples import Sample
from benchmarks.settling import wait_for_snapshots
from benchmarks.starts import UsualMember
from benchmarks.v3 import calls, clientv3, kubernetes, resuming, versions
from tests.harness.cluster import Cluster
from tests.harness.process import Member

#: One round on one member.
Round = Callable[[Member], Iterable[Sample]]
_V2_PUT = "v2 PUT"
_UNITS = ("req/s", "cpu us each", "keys/s", "s to ready", "cpu ms", "errors")


def measure_puts(plan: Plan) -> Iterator[Sample]:
    """Measure one client and 64 on one member, and then one client and Kubernetes on three."""
    go_puts = clientv3.puts(1, calls.MANY)
    v3_cases = [*go_puts, calls.again("Put", calls.MANY, "Put", calls.PUT)]
    with contextlib.ExitStack() as stack:
        members = {one.name: stack.enter_context(_member(plan, one)) for one in plan.contenders}
        for case in (one for one in v3_cases if plan.selects(one.name)):
            yield from _alternate(plan, members, partial(_call, plan, case))
        for count in (1, calls.MANY) if plan.selects(_V2_PUT) else ():
            yield from _alternate(plan, members, partial(_put_v2, plan, count))
    with contextlib.ExitStack() as stack:
        leaders = {one.name: stack.enter_context(_leader(plan, one)) for one in plan.contenders}
        for case in (one for one in go_puts[:1] if plan.selects(one.name)):
            of_three = replace(case, name=f"{case.name}, 3 members")
            yield from _alternate(plan, leaders, partial(_call, plan, of_three))
    yield from _select(kubernetes.measure(plan, sizes=(3,), modes=("paced",)), ("cpu us each",))


def measure_bulk(plan: Plan) -> Iterator[Sample]:
    """Measure resuming watches, loading many keys into a new member, and its restart."""
    with contextlib.ExitStack() as stack:
        members = {one.name: stack.enter_context(_member(plan, one)) for one in plan.contenders}
        ends = {member: resuming.write_history(member) for member in members.values()}
        yield from _alternate(plan, members, lambda one: resuming.resume_own_keys(one, ends[one]))
    for number in range(plan.rounds):
        with contextlib.ExitStack() as stack:
            members = {}
            for one in plan.contenders:
                members[one.name] = member = stack.enter_context(_member(plan, one))
                yield from _name(one.name, versions.load(member, plan.keys))
                wait_for_snapshots([member])  # or it would slow down the next server
            if number == 0:
                for member in members.values():
                    versions.fill_log(member)
                yield from _alternate(plan, members, lambda one: [versions.restart(one, plan.keys)])


def measure_v2_clients(plan: Plan) -> Iterator[Sample]:
    """Measure each request on new members, so that none pays for another's keys or snapshots."""
    for case in (one for one in v2_clients.CASES if plan.selects(one.name)):
        print(f"  {case}", file=sys.stderr, flush=True)
        start = _leader if case.name == v2_clients.REPLICATED else _member
        with contextlib.ExitStack() as stack:
            members = {one.name: stack.enter_context(start(plan, one)) for one in plan.contenders}
            for member in members.values():
                v2_clients.prepare(member, case)
            yield from _alternate(plan, members, partial(v2_clients.measure, case, plan.seconds))


def measure_million(plan: Plan) -> Iterator[Sample]:
    """Measure one server after another, because each needs the machine's memory."""
    for one in plan.contenders:
        print(f"  {plan.keys:,} keys on {one.name}", file=sys.stderr, flush=True)
        with contextlib.ExitStack() as stack:
            member, *smaller = (
                stack.enter_context(_member(plan, one)) for _ in million.stages(plan.keys)
            )
            for sample in million.measure(member, smaller, plan.keys, plan.seconds, plan.rounds):
                yield replace(sample, server=one.name)


def _alternate(plan: Plan, members: Mapping[str, Member], run: Round) -> Iterator[Sample]:
    for _ in range(plan.rounds):
        for name, member in members.items():
            yield from _name(name, run(member))


def _name(server: str, samples: Iterable[Sample]) -> Iterator[Sample]:
    return (replace(one, server=server) for one in _select(samples, _UNITS))


def _select(samples: Iterable[Sample], units: tuple[str, ...]) -> Iterator[Sample]:
    return (one for one in samples if one.unit in units)


def _call(plan: Plan, case: calls.Case, member: Member) -> Iterator[Sample]:
    return _select(calls.measure([member], case, plan.seconds, 1), ("req/s", "errors"))


def _put_v2(plan: Plan, connections: int, member: Member) -> Iterator[Sample]:
    case = throughput.Case(_V2_PUT, throughput.PUT_MANY, connections)
    return throughput.measure(throughput.targets([member]), case, plan.seconds, 1)


@contextlib.contextmanager
def _member(plan: Plan, contender: Contender) -> Iterator[Member]:
    with (
        tempfile.TemporaryDirectory(dir=plan.directory) as place,
        UsualMember(contender.kind, Path(place)) as member,
    ):
        member.sources = contender.sources
        yield member.start()


@contextlib.contextmanager
def _leader(plan: Plan, contender: Contender) -> Iterator[Member]:
    with (
        tempfile.TemporaryDirectory(dir=plan.directory) as place,
        Cluster(contender.kind, Path(place), 3) as cluster,
    ):
        for member in cluster.members:
            member.sources = contender.sources
        yield cluster.start().leader()
