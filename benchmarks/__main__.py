"""The command: runs the parts of a plan, prints a table of each, keeps all as JSON."""

import contextlib
import resource
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from unittest import mock

from benchmarks import (
    bursts,
    commands,
    curl,
    failover,
    few_clients,
    kept,
    key_exchange,
    production,
    read_modes,
    read_table,
    summary,
    units,
    v2_parts,
)
from benchmarks.contenders import COMPILED, RELEASE
from benchmarks.plan import BOTH_BUILDS, REPEATED_PARTS, Plan, parse
from benchmarks.samples import Sample, rows, table
from benchmarks.starts import UsualMember, measure_command, measure_health, measure_library
from benchmarks.storage import runner as storage
from benchmarks.v3 import (
    calls,
    clientv3,
    kubernetes,
    reconnects,
    versions,
)
from tests.harness.cluster import Cluster
from tests.harness.process import ROOT, Kind, Limits, Member


@contextlib.contextmanager
def running(plan: Plan, kinds: tuple[Kind, ...]) -> Iterator[list[Member]]:
    """Start a fresh member of each kind; end them and remove what they wrote."""
    files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    with contextlib.ExitStack() as stack:
        members = []
        for kind in kinds:
            place = stack.enter_context(tempfile.TemporaryDirectory(dir=plan.directory))
            member = UsualMember(kind, Path(place), limits=Limits(open_files=files_max))
            members.append(stack.enter_context(member).start())
        yield members


@contextlib.contextmanager
def clustered(plan: Plan, kinds: tuple[Kind, ...]) -> Iterator[list[Cluster]]:
    """Start a cluster of three for each kind; end them and remove what they wrote."""
    with contextlib.ExitStack() as stack:
        clusters = []
        for kind in kinds:
            place = stack.enter_context(tempfile.TemporaryDirectory(dir=plan.directory))
            cluster = stack.enter_context(Cluster(kind, Path(place), 3))
            cluster.start()
            clusters.append(cluster)
        yield clusters


def run_calls(plan: Plan) -> Iterator[Sample]:
    """Both servers run; each call goes to them by turns."""
    with running(plan, plan.kinds) as members:
        for member in members:
            calls.prepare(member)
        for case in calls.cases(plan.connections) + clientv3.cases():
            yield from calls.measure(members, case, plan.seconds, plan.rounds)
    with clustered(plan, plan.kinds) as clusters:
        for role in ("leader", "follower"):
            members = [one.leader() if role == "leader" else one.followers()[0] for one in clusters]
            for count in plan.connections:
                case = calls.again(f"Put, 3 members, {role}", count, "Put", calls.PUT)
                yield from calls.measure(members, case, plan.seconds, plan.rounds)


def run_starts(plan: Plan) -> Iterator[Sample]:
    """More rounds than elsewhere: etcd waits for a time that it draws."""
    for kind in plan.kinds * (4 * plan.rounds):
        yield from measure_health(kind, plan.directory)
        yield from measure_command(kind, plan.directory)
        if kind is Kind.ETCDPY and Member.sources == ROOT:  # a package is no library
            yield from measure_library()


def run_versions(plan: Plan) -> Iterator[Sample]:
    with running(plan, plan.kinds) as members:
        yield from versions.measure(members, plan.keys, plan.rounds)


def run_failover(plan: Plan) -> Iterator[Sample]:
    """All clusters run all the time, and take turns in each round."""
    with contextlib.ExitStack() as stack:
        clusters = {}
        for contender in plan.contenders:
            if contender.name == COMPILED:
                continue  # `measure_part` repeats the part for it
            place = stack.enter_context(tempfile.TemporaryDirectory(dir=plan.directory))
            cluster = stack.enter_context(Cluster(contender.kind, Path(place), 3))
            for member in cluster.members:
                member.shortcuts = {}  # a release would start without them
                if contender.name == RELEASE:
                    member.sources = contender.sources
            clusters[contender.name] = cluster.start()
        for case in failover.CASES:
            if plan.selects(case.name):
                yield from failover.measure(case, clusters, plan.failovers)
        if plan.selects(failover.POWER_CUT):
            yield from failover.measure_power_cut(clusters, plan.failovers)


def run_units(plan: Plan) -> Iterator[Sample]:
    for kind in plan.kinds:
        with units.standing(kind, plan.directory, plan.watchers // 4) as stand:
            yield from units.measure(stand, plan.seconds, plan.rounds)


RUN: dict[str, Callable[[Plan], Iterator[Sample]]] = {
    "curl": curl.measure,
    "few-clients": few_clients.measure,
    "v2-clients": v2_parts.measure_v2_clients,
    "kubernetes": kubernetes.measure,
    "million": v2_parts.measure_million,
    "production": production.measure,
    "reads": read_modes.measure,
    "bursts": bursts.measure,
    "commands": commands.measure,
    "reconnects": reconnects.measure,
    "calls": run_calls,
    "failover": run_failover,
    "starts": run_starts,
    "units": run_units,
    "versions": run_versions,
    "storage": storage.run,
}
#: The load generator that a part needs, and its Debian package.
LOADED_BY = {
    **dict.fromkeys(
        ("few-clients", "v2-clients", "million", "production", "reads", "units"), "wrk"
    ),
    **dict.fromkeys(("calls", "versions"), "h2load"),
}
PACKAGES = {"wrk": "wrk", "h2load": "nghttp2-client"}


def measure_part(part: str, plan: Plan) -> list[Sample]:
    """Return the samples of all servers in one part."""
    found = list(RUN[part](plan))
    if plan.compiled and part in REPEATED_PARTS:
        with mock.patch.object(Member, "sources", plan.compiled):
            repeated = RUN[part](replace(plan, kinds=(Kind.ETCDPY,), release=""))
            found += (replace(sample, server=COMPILED) for sample in repeated)
    return found


def main(arguments: list[str]) -> int:
    plan = parse(arguments)
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    samples: list[Sample] = []
    compared: list[Sample] = []
    started_s = time.time()
    for part in plan.parts:
        program = LOADED_BY.get(part)
        if program and shutil.which(program) is None:
            print(f"{program} is not on PATH (Debian package {PACKAGES[program]}): no {part}")
            continue
        print(f"{part}:", file=sys.stderr, flush=True)
        part_began_s = time.time()
        found = measure_part(part, plan)
        samples += found
        if part in BOTH_BUILDS:
            compared += found
        if found:
            print(f"\n{part} ({time.time() - part_began_s:.0f} s)")
            print(table(found, [one.name for one in plan.contenders]), "\n", flush=True)
    run = kept.Run.of(plan, arguments, started_s, samples)
    if compared:
        print("The factors are ratios of medians; above 1 is better than etcd.\n")
        print(summary.compare_all(rows(compared), run.machine["build"]))
    if "reads" in plan.parts:
        print(read_table.targets(run.rows))
    print(f"{time.time() - started_s:.0f} s; kept in {run.keep(plan.json)}")
    return 0


if __name__ == "__main__":
    key_exchange.restart_with_defaults()
    # SIGTERM unwinds like Ctrl-C, so that the data directories are removed.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.exit(main(sys.argv[1:]))
