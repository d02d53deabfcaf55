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
    authenticated,
    catchup,
    close_races,
    curl,
    failover,
    few_clients,
    history,
    kept,
    key_exchange,
    proxy,
    repair,
    replication,
    summary,
    throughput,
    units,
    watchers,
)
from benchmarks.activity import runner as activity
from benchmarks.applications import runner as applications
from benchmarks.backup import runner as backup
from benchmarks.contenders import COMPILED
from benchmarks.overload import runner as overload
from benchmarks.plan import BOTH_BUILDS, REPEATED_PARTS, Plan, parse, runs_of_wrk, waits_s
from benchmarks.probe import quantile
from benchmarks.samples import Sample, rows, table
from benchmarks.starts import UsualMember, measure_command, measure_library, seconds_to_health
from benchmarks.storage import runner as storage
from benchmarks.v3 import (
    calls,
    clientv3,
    events,
    growth,
    kubernetes,
    listings,
    mutual_tls,
    pauses,
    python_clients,
    resuming,
    versions,
)
from tests.harness.cluster import Cluster
from tests.harness.process import ROOT, Kind, Limits, Member

SPARE_FILES = 500  # open files of a process beside the watchers' sockets
CLUSTER_SIZES = (3, 5)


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
def clustered(
    plan: Plan, kinds: tuple[Kind, ...], size: int, *options: str
) -> Iterator[list[Cluster]]:
    """Start a fresh cluster of each kind; end them and remove what they wrote."""
    with contextlib.ExitStack() as stack:
        clusters = []
        for kind in kinds:
            place = stack.enter_context(tempfile.TemporaryDirectory(dir=plan.directory))
            cluster = stack.enter_context(Cluster(kind, Path(place), size, *options))
            cluster.start()
            clusters.append(cluster)
        yield clusters


def run_throughput(plan: Plan) -> Iterator[Sample]:
    """Both servers run; each case goes to them by turns."""
    with running(plan, plan.kinds) as members:
        for member in members:
            throughput.prepare(member)
        curve = throughput.CURVE_CONNECTIONS if plan.has_curves else ()
        for case in throughput.cases(plan.connections, curve):
            yield from throughput.measure(
                throughput.targets(members), case, plan.seconds, plan.rounds
            )


def run_values(plan: Plan) -> Iterator[Sample]:
    with running(plan, plan.kinds) as members:
        for case in throughput.value_cases():
            for member in members:
                throughput.prepare(member, case.requests.size)
            yield from throughput.measure(
                throughput.targets(members), case, plan.seconds, plan.rounds
            )


def run_calls(plan: Plan) -> Iterator[Sample]:
    """Both servers run; each call goes to them by turns."""
    with running(plan, plan.kinds) as members:
        for member in members:
            calls.prepare(member)
        for case in calls.cases(plan.connections) + clientv3.cases() + clientv3.further_cases():
            yield from calls.measure(members, case, plan.seconds, plan.rounds)
    with clustered(plan, plan.kinds, 3) as clusters:
        for role in ("leader", "follower"):
            members = [replication.member_of(one, is_leader=role == "leader") for one in clusters]
            for count in plan.connections:
                case = calls.again(f"Put, 3 members, {role}", count, "Put", calls.PUT)
                yield from calls.measure(members, case, plan.seconds, plan.rounds)


def run_python(plan: Plan) -> Iterator[Sample]:
    for kind in plan.kinds:
        with running(plan, (kind,)) as (member,):
            yield from python_clients.measure(member, plan.seconds, plan.rounds)


def run_tls(plan: Plan) -> Iterator[Sample]:
    """A fifth as many clients reconnect as there are watchers elsewhere: 2,000 by default."""
    return mutual_tls.measure(plan, _watchers_with_room(plan) // 5)


def run_events(plan: Plan) -> Iterator[Sample]:
    """Each crowd has fresh members: what one has left free the next would not be seen to take."""
    most = _watchers_with_room(plan)
    for count in (most // 10, most):
        for connections in sorted({min(count, events.SHARED_CONNECTIONS), count}):
            with running(plan, plan.kinds) as members:
                yield from events.measure(members, count, connections, plan.seconds, plan.rounds)
    with running(plan, plan.kinds) as members:
        yield from resuming.measure(members, 10 * plan.watchers, plan.rounds)


def run_growth(plan: Plan) -> Iterator[Sample]:
    with running(plan, plan.kinds) as few, running(plan, plan.kinds) as many:
        yield from growth.measure(few, many, plan.keys, plan.rounds)


def run_starts(plan: Plan) -> Iterator[Sample]:
    """More rounds than elsewhere: etcd waits for a time that it draws."""
    for kind in plan.kinds * (4 * plan.rounds):
        with (
            tempfile.TemporaryDirectory(dir=plan.directory) as place,
            UsualMember(kind, Path(place)) as member,
        ):
            yield Sample("start of an empty member", "s to ready", kind, seconds_to_health(member))
        yield from measure_command(kind, plan.directory)
        if kind is Kind.ETCDPY and Member.sources == ROOT:  # a package is no library
            yield from measure_library()


def _watchers_with_room(plan: Plan) -> int:
    """Return how many watchers with a connection each there can be, beside a tenth as many."""
    files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    count = min(plan.watchers, (files_max - SPARE_FILES) * 10 // 11)
    if count < plan.watchers:
        print(f"only {count:,} watchers: the limit of open files is {files_max:,}")
    return count


def run_watchers(plan: Plan) -> Iterator[Sample]:
    count = _watchers_with_room(plan)
    for kind in plan.kinds:
        print(f"  {count:,} watchers on {kind}", file=sys.stderr, flush=True)
        with running(plan, (kind,) * 3) as members:
            yield from watchers.measure(members, count, plan.seconds, plan.rounds)


def run_versions(plan: Plan) -> Iterator[Sample]:
    with running(plan, plan.kinds) as members:
        yield from versions.measure(members, plan.keys, plan.rounds)


def run_listings(plan: Plan) -> Iterator[Sample]:
    """One server has the keys for both commands, so that only these differ."""
    commands = plan.kinds[:1] if plan.beside else plan.kinds
    with running(plan, plan.kinds[:1]) as (member,):
        yield from listings.measure(member, commands, plan.keys)


def run_pauses(plan: Plan) -> Iterator[Sample]:
    """One round; with fewer than a million `--keys` all cases shrink, to a fiftieth at most."""
    scale = min(1.0, max(0.02, plan.keys / 1_000_000))
    for kind in plan.kinds:
        yield from pauses.measure(kind, plan.directory, scale)


def run_history(plan: Plan) -> Iterator[Sample]:
    for kind in plan.kinds:
        with running(plan, (kind,)) as (member,):
            yield from history.measure_v2(member, plan.keys // 10)
        for count, keys, size in (
            (plan.keys // 10, 1, history.LARGE_BYTES),
            (3 * plan.keys, history.SMALL_KEYS, history.SMALL_BYTES),
        ):
            with running(plan, (kind,)) as (member,):
                yield from history.measure_v3(member, count, keys, size)


def run_auth(plan: Plan) -> Iterator[Sample]:
    for kind in plan.kinds:
        with running(plan, (kind, kind)) as (plain, guarded):
            yield from authenticated.measure(plain, guarded, plan.seconds, plan.rounds)


def run_failover(plan: Plan) -> Iterator[Sample]:
    """Both clusters run all the time; each round ends one's leader and then the other's."""
    ways = (
        ("leader killed with -9, next write", failover.kill, plan.failovers),
        ("leader asked to end, longest pause", failover.terminate, max(1, plan.failovers // 4)),
    )
    with clustered(plan, plan.kinds, 3) as clusters:
        for case, end, rounds in ways:
            print(f"  {case}", file=sys.stderr, flush=True)
            found: dict[Kind, list[float]] = {kind: [] for kind in plan.kinds}
            for _ in range(rounds):
                for cluster in clusters:
                    found[cluster.kind].append(end(cluster) * 1000)
            for kind, pauses_ms in found.items():
                yield from (Sample(case, "ms", kind, pause_ms) for pause_ms in pauses_ms)
                yield Sample(case, "p90 ms", kind, quantile(pauses_ms, 0.9))


def run_catchup(plan: Plan) -> Iterator[Sample]:
    for kind in plan.kinds:
        print(f"  {plan.catchup_keys:,} keys on three of {kind}", file=sys.stderr, flush=True)
        options = catchup.options(plan.catchup_keys)
        with clustered(plan, (kind,), 3, *options) as (cluster,):
            yield from catchup.measure(cluster, plan.catchup_keys)


def run_replication(plan: Plan) -> Iterator[Sample]:
    """Both clusters run; each case goes to them by turns."""
    for size in CLUSTER_SIZES:
        with clustered(plan, plan.kinds, size) as clusters:
            for case in replication.cases(size, plan.connections):
                yield from replication.measure(clusters, case, plan.seconds, plan.rounds)


def run_proxy(plan: Plan) -> Iterator[Sample]:
    """As many watches as plain proxies can hold too, then as many as one that coalesces can."""
    room = resource.getrlimit(resource.RLIMIT_NOFILE)[1] - SPARE_FILES - proxy.OWN_FILES
    wanted = 2 * plan.watchers
    few, many = min(wanted // 10, room // 2), min(wanted, room)
    if many < wanted:
        print(f"only {many:,} watchers of {wanted:,}: the limit of open files")
    with proxy.standing(plan.kinds, plan.directory, few) as pairs:
        proxies = [pair.proxy for pair in pairs]
        for one in proxies:
            throughput.prepare(one)
        for case in proxy.cases(plan.connections):
            yield from throughput.measure(
                throughput.targets(proxies), case, plan.seconds, plan.rounds
            )
        for pair in pairs:
            yield from proxy.measure(pair, few, plan.rounds)
    if Kind.ETCDPY in plan.kinds:
        with proxy.standing((Kind.ETCDPY,), plan.directory, many) as (pair,):
            yield from proxy.measure(pair, many, plan.rounds)


def run_units(plan: Plan) -> Iterator[Sample]:
    for kind in plan.kinds:
        with units.standing(kind, plan.directory, plan.watchers // 4) as stand:
            yield from units.measure(stand, plan.seconds, plan.rounds)


RUN: dict[str, Callable[[Plan], Iterator[Sample]]] = {
    "kubernetes": kubernetes.measure,
    "applications": applications.measure,
    "puts": close_races.measure_puts,
    "bulk": close_races.measure_bulk,
    "v2-clients": close_races.measure_v2_clients,
    "curl": curl.measure,
    "few-clients": few_clients.measure,
    "throughput": run_throughput,
    "values": run_values,
    "calls": run_calls,
    "python": run_python,
    "tls": run_tls,
    "events": run_events,
    "growth": run_growth,
    "starts": run_starts,
    "watchers": run_watchers,
    "million": close_races.measure_million,
    "versions": run_versions,
    "listings": run_listings,
    "pauses": run_pauses,
    "history": run_history,
    "replication": run_replication,
    "auth": run_auth,
    "proxy": run_proxy,
    "units": run_units,
    "failover": run_failover,
    "catchup": run_catchup,
    "repair": repair.measure,
    "storage": storage.run,
    "backup": backup.run,
    "activity": activity.run,
    "overload": overload.run,
}
#: What is needed for load, where it is not wrk; and its package.
LOADED_BY = {
    "activity": "",
    "applications": "",
    "backup": "",
    "curl": "",
    "failover": "",
    "kubernetes": "",
    "listings": "",
    "overload": "",
    "pauses": "",
    "puts": "h2load",
    "python": "",
    "repair": "",
    "starts": "",
    "storage": "",
    "tls": "",
    "bulk": "h2load",
    "calls": "h2load",
    "events": "h2load",
    "growth": "h2load",
    "versions": "h2load",
    "history": "h2load",
}
PACKAGES = {"wrk": "wrk", "h2load": "nghttp2-client"}


def measure_part(part: str, plan: Plan) -> list[Sample]:
    """Return the samples of all servers in one part."""
    found = list(RUN[part](plan))
    if plan.compiled and part in REPEATED_PARTS:
        with mock.patch.object(Member, "sources", plan.compiled):
            repeated = RUN[part](replace(plan, kinds=(Kind.ETCDPY,)))
            found += (replace(sample, server=COMPILED) for sample in repeated)
    return found


def main(arguments: list[str]) -> int:
    plan = parse(arguments)
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    minutes = (waits_s(plan) + runs_of_wrk(plan) * plan.seconds) / 60
    rounds = "" if plan.parts == ("overload",) else f": {plan.rounds} rounds of {plan.seconds} s"
    print(f"about {minutes:.0f} minutes{rounds}", flush=True)
    samples: list[Sample] = []
    compared: list[Sample] = []
    started_s = time.time()
    for part in plan.parts:
        program = LOADED_BY.get(part, "wrk")
        if program and shutil.which(program) is None:
            print(f"{program} is not on PATH (Debian package {PACKAGES[program]}): no {part}")
            continue
        print(f"{part}:", file=sys.stderr, flush=True)
        part_began_s = time.time()
        found = measure_part(part, plan)
        samples += found
        if part in BOTH_BUILDS:
            compared += found
        if found and part != "overload":  # it prints its own table, with the goals
            print(f"\n{part} ({time.time() - part_began_s:.0f} s)")
            print(
                table(found, [one.name for one in plan.contenders], plan.beside), "\n", flush=True
            )
    run = kept.Run.of(plan, arguments, started_s, samples)
    if compared and not plan.beside:
        print("The factors are ratios of medians; above 1 is better than etcd.\n")
        print(summary.compare_all(rows(compared), run.machine["build"]))
    print(f"{time.time() - started_s:.0f} s; kept in {run.keep(plan.json)}")
    return 0


if __name__ == "__main__":
    key_exchange.restart_with_defaults()
    # SIGTERM unwinds like Ctrl-C, so that the data directories are removed.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.exit(main(sys.argv[1:]))
