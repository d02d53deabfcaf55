"""Linearizable and stale v2 reads, at the leader, at a follower and on a single member.

A plain GET is linearizable here, but stale in etcd. So each server gets the request that has the
case's guarantee. Only the cases with a curl process compare plain GETs, because they show what a
script notices after a change of server. A failed request ends the run.
"""

import contextlib
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from enum import StrEnum
from pathlib import Path
from statistics import median
from typing import NamedTuple

from benchmarks import throughput, wrk
from benchmarks.contenders import Contender
from benchmarks.http_client import DEADLINE_S, require
from benchmarks.plan import Plan
from benchmarks.samples import Sample
from benchmarks.starts import UsualMember
from benchmarks.throughput import GET, KEY, QUORUM_GET, STALE_GET, VALUE
from benchmarks.units import cpu_us
from tests.harness.cluster import Cluster
from tests.harness.process import Member

CLIENTS_MAX = 64
CURL_PROCESSES_PER_S = 80  # for each server, and each second of `--seconds`


class Mode(StrEnum):
    """The guarantee of a read."""

    LINEARIZABLE = "Linearizable GET"
    STALE = "Stale GET"
    PLAIN = "Plain GET"  # whatever each server does by default


class Place(StrEnum):
    """The member that gets the requests."""

    LEADER = "the leader of three"
    FOLLOWER = "a follower of three"
    SINGLE = "a single member"


class Case(NamedTuple):
    """One kind of read. Without kept connections, each request starts a curl process."""

    mode: Mode
    place: Place
    connections: int

    @property
    def name(self) -> str:
        clients = {0: "a curl process", 1: "1 client"}.get(self.connections)
        return f"{self.mode} at {self.place}, {clients or f'{self.connections} clients'}"

    @property
    def unit(self) -> str:
        """The unit of the main result."""
        return "req/s" if self.connections else "ms"


_IN_CLUSTER = (Place.LEADER, Place.FOLLOWER)
_COUNTS = (1, CLIENTS_MAX)
CASES = (
    *(Case(Mode.LINEARIZABLE, place, count) for place in _IN_CLUSTER for count in _COUNTS),
    *(Case(Mode.STALE, place, count) for place in _IN_CLUSTER for count in _COUNTS),
    *(Case(Mode.PLAIN, place, 0) for place in _IN_CLUSTER),
    *(Case(Mode.PLAIN, Place.SINGLE, count) for count in _COUNTS),
)


def requests_for(mode: Mode, contender: Contender) -> wrk.Requests:
    """Return the request that has the guarantee of `mode` on this server."""
    if mode is Mode.STALE:
        return STALE_GET
    if mode is Mode.LINEARIZABLE and not contender.is_checkout:
        return QUORUM_GET
    return GET


class Servers(contextlib.ExitStack):
    """One contender's cluster of three, and its single member."""

    def __init__(self, contender: Contender, directory: Path | None) -> None:
        super().__init__()
        self.contender = contender
        top = Path(self.enter_context(tempfile.TemporaryDirectory(dir=directory)))
        self._cluster = self.enter_context(Cluster(contender.kind, top / "cluster", 3))
        self._single = self.enter_context(UsualMember(contender.kind, top / "single"))
        for member in (*self._cluster.members, self._single):
            member.sources = contender.sources

    def start(self) -> None:
        self._cluster.start()
        self._single.start()
        for member in (*self._cluster.members, self._single):
            throughput.prepare(member)  # after its own write, even a stale read finds the key

    def members_at(self, place: Place) -> Sequence[Member]:
        """Return the members that take part in a read, beginning with the one that gets it."""
        if place is Place.SINGLE:
            return [self._single]
        members = [self._cluster.leader(), *self._cluster.followers()]
        return members if place is Place.LEADER else members[::-1]


def measure(plan: Plan) -> Iterator[Sample]:
    """All servers run all the time. Each round has every case, so that any two can be compared."""
    cases = [case for case in CASES if plan.selects(case.name)]
    with contextlib.ExitStack() as stack:
        servers = [stack.enter_context(Servers(one, plan.directory)) for one in plan.contenders]
        for one in servers:
            one.start()
            for place in {case.place for case in cases}:
                _warm_up(one, place)
        for number in range(plan.rounds):
            print(f"  round {number + 1} of {plan.rounds}", file=sys.stderr, flush=True)
            for case in cases:
                if case.connections:
                    yield from _run_wrk(case, servers, plan.seconds)
                else:
                    yield from _run_curl(case, servers, plan.seconds * CURL_PROCESSES_PER_S)


def _warm_up(servers: Servers, place: Place) -> None:
    requests = requests_for(Mode.LINEARIZABLE, servers.contender)
    wrk.run(servers.members_at(place)[0].client_url, CLIENTS_MAX, 1, requests)


def _run_wrk(case: Case, servers: Sequence[Servers], seconds: int) -> Iterator[Sample]:
    """Yield each server's rate, and the CPU time of all its members per request."""
    for one in servers:
        name = one.contender.name
        members = one.members_at(case.place)
        requests = requests_for(case.mode, one.contender)
        before_us = sum(map(cpu_us, members))
        load = wrk.run(members[0].client_url, case.connections, seconds, requests)
        used_us = sum(map(cpu_us, members)) - before_us
        require(load.requests and not load.errors, (name, case.name, load))
        yield Sample(case.name, case.unit, name, load.per_s)
        yield Sample(case.name, "cpu us each", name, used_us / load.requests)


def _run_curl(case: Case, servers: Sequence[Servers], count: int) -> Iterator[Sample]:
    """Yield each server's median. They differ little, so they alternate after every process."""
    urls = {one.contender.name: one.members_at(case.place)[0].client_url + KEY for one in servers}
    times_ms: dict[str, list[float]] = {name: [] for name in urls}
    for _ in range(count):
        for name, url in urls.items():
            times_ms[name].append(_time_curl_ms(url))
    for name, found in times_ms.items():
        yield Sample(case.name, case.unit, name, median(found))


def _time_curl_ms(url: str) -> float:
    # With a timeout, `subprocess` would poll for the exit, and so round the time up.
    words = ["curl", "-qfsS", "--noproxy", "*", "--max-time", f"{DEADLINE_S:g}", url]
    began_s = time.monotonic()
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    took_ms = (time.monotonic() - began_s) * 1000
    require(VALUE in done.stdout, done)
    return took_ms
