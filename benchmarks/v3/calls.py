"""The v3 API under load: its calls at several numbers of clients, and what one costs.

h2load makes one call again and again, so a Put is always of one key; `growth` has many.
"""

import resource
import sys
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace

from benchmarks.samples import Sample
from benchmarks.throughput import told
from benchmarks.units import cpu_us
from benchmarks.v3 import h2load, versions
from benchmarks.v3.caller import call, path_of, pour
from benchmarks.wrk import Load
from etcdpy.mvcc.lease.requests import LeaseGrant
from etcdpy.pb.base import V3Request
from etcdpy.pb.requests import PutRequest, RangeRequest
from etcdpy.pb.rpc_pb2 import LeaseKeepAliveRequest
from tests.harness.process import Member

KEY = b"bench/key"
LARGE_KEY = b"bench/large"
PUT = PutRequest(KEY, b"v" * 256)
LISTED_KEYS = 1_000
LARGE_BYTES = 1_000_000
LEASES = 10_000
LEASE_S = 3600
#: Clients where a call is small, and where it is large or a stream.
MANY = 64
FEW = 16


@dataclass(frozen=True, slots=True)
class Case:
    """A load by so many clients; `run` is given a member's URL, their number, and seconds."""

    name: str
    clients: int
    run: Callable[[str, int, int], Load]

    def __str__(self) -> str:
        return f"v3 {self.name}, {self.clients} conn"


def again(name: str, clients: int, method: str, request: V3Request, at_once: int = 1) -> Case:
    """Return the case of one call that is made again and again, `at_once` on a connection."""

    def run(url: str, count: int, seconds: int) -> Load:
        return h2load.run(url + path_of(method), request.encode(), count, seconds, at_once)

    return Case(name, clients, run)


def _renew(url: str, clients: int, seconds: int) -> Load:
    """Have each client renew all leases, on a stream for each of the seconds."""
    messages = [LeaseKeepAliveRequest(ID=id_).SerializeToString() for id_ in _lease_ids()]
    load = h2load.stream(url + path_of("LeaseKeepAlive"), messages, clients, clients * seconds)
    return replace(load, requests=load.requests * LEASES)


def _lease_ids() -> range:
    """Return ids as large as those that a server draws."""
    first = 0x694D << 48
    return range(first, first + LEASES)


def cases(connections: Sequence[int]) -> list[Case]:
    """Return what is asked of one member, which was prepared."""
    return [
        *(again("Range", count, "Range", RangeRequest(KEY)) for count in connections),
        again(f"Range, {FEW} at once", FEW, "Range", RangeRequest(KEY), FEW),
        again(f"Range of {LISTED_KEYS:,} keys", FEW, "Range", versions.ALL),
        again("Range of 1 MB", FEW, "Range", RangeRequest(LARGE_KEY)),
        *(again("Put", count, "Put", PUT) for count in connections),
        Case(f"LeaseKeepAlive of {LEASES:,} leases", FEW, _renew),
    ]


def prepare(member: Member) -> None:
    """Write what the cases read, and grant what they renew."""
    call(member, "Put", PUT)
    call(member, "Put", PutRequest(LARGE_KEY, b"v" * LARGE_BYTES))
    pour(member, "Txn", versions.transactions(LISTED_KEYS))
    pour(member, "LeaseGrant", (LeaseGrant(id_, LEASE_S) for id_ in _lease_ids()))


def _loads_us() -> float:
    """Return the processor time of all load generators that have ended."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return (usage.ru_utime + usage.ru_stime) * 1e6


def measure(members: Sequence[Member], case: Case, seconds: int, rounds: int) -> Iterator[Sample]:
    """Run a case on the members in alternating rounds."""
    print(f"  {case}", file=sys.stderr, flush=True)
    loads: list[list[Load]] = [[] for _ in members]
    for _ in range(rounds):
        for found, member in zip(loads, members, strict=True):
            before_us = cpu_us(member)
            load_before_us = _loads_us()
            load = case.run(member.client_url, case.clients, seconds)
            took_us = cpu_us(member) - before_us
            found.append(load)
            yield Sample(str(case), "cpu us each", member.kind, took_us / max(1, load.requests))
            load_us = (_loads_us() - load_before_us) / max(1, load.requests)
            yield Sample(f"{case}: the load's own", "us each", member.kind, load_us)
            # Else the quicker one would have more history in each round, and work on it while the
            # other one has its turn.
            versions.compact(member)
    for found, member in zip(loads, members, strict=True):
        yield from told(str(case), member.kind, found)
