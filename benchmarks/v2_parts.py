"""Runs the parts `v2-clients` and `million` on each build and on etcd."""

import contextlib
import sys
import tempfile
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path

from benchmarks import million, v2_clients
from benchmarks.contenders import Contender
from benchmarks.plan import Plan
from benchmarks.samples import Sample
from benchmarks.starts import UsualMember
from tests.harness.cluster import Cluster
from tests.harness.process import Member

#: One round on one member.
Round = Callable[[Member], Iterable[Sample]]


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
            yield from (replace(one, server=name) for one in run(member))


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
