"""Few keys, written again and again and never compacted: memory, and reads of what was once there.

With etcd's defaults nobody compacts.  So a member has to get along with all that its clients have
ever written, and with a log of large entries.  Peaks are of the resident memory, as the system
counts it for each process: no sample misses them.
"""

import random
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from benchmarks import wrk
from benchmarks.memory import MIB
from benchmarks.probe import quantile
from benchmarks.samples import Sample
from benchmarks.v3 import h2load
from benchmarks.v3.caller import AT_ONCE, path_of, pour
from benchmarks.wrk import Requests
from etcdpy.pb.requests import PutRequest, RangeRequest
from etcdpy.pb.rpc_pb2 import RangeResponse
from etcdpy.pb.txn import TxnRequest
from tests.harness.blocking_client import BlockingClient
from tests.harness.process import Member

CONNECTIONS = 64
LARGE_BYTES = 10_000
SMALL_BYTES = 100
SMALL_KEYS = 1_000
KEYS_AT_ONCE = 100
READS = 300
START_S_MAX = 300.0
WRK_S = 5


def measure_v2(member: Member, count: int) -> Iterator[Sample]:
    """Write one key so often, with a large value each time."""
    done = 0
    while done < count:
        done += wrk.run(
            member.client_url, CONNECTIONS, WRK_S, Requests("put", 1, LARGE_BYTES)
        ).requests
    yield from _memory(member, f"v2, {count:,} writes of {LARGE_BYTES:,} bytes")


def measure_v3(member: Member, count: int, keys: int, size: int) -> Iterator[Sample]:
    """Write `keys` keys again and again, `count` times in all; read them as they were.

    Where there are many, a hundred are written in a transaction, and so the next hundred: each
    revision changes some of them.
    """
    case = f"v3, {count:,} writes of {size:,} bytes to {keys:,} keys"
    print(f"  {case}, {member.kind}", file=sys.stderr, flush=True)
    at_once = min(keys, KEYS_AT_ONCE)
    began_s = time.perf_counter()
    if at_once == 1:
        message = PutRequest(_key(0), b"v" * size).encode()
        load = h2load.make(member.client_url + path_of("Put"), message, CONNECTIONS, count)
        assert (load.requests, load.errors) == (count, 0)
    else:
        pour(member, "Txn", _transactions(count // at_once, keys // at_once, b"v" * size))
    yield Sample(case, "writes/s", member.kind, count / (time.perf_counter() - began_s))
    times_ms = _read_old(member, count // at_once, keys, at_once)
    name = f"{case}: read of an old revision"
    yield Sample(name, "p99 ms", member.kind, quantile(times_ms, 0.99))
    yield Sample(name, "worst ms", member.kind, max(times_ms))
    yield from _memory(member, case)


def _transactions(count: int, groups: int, value: bytes) -> Iterator[TxnRequest]:
    for number in range(count):
        txn, first = TxnRequest(), number % groups * KEYS_AT_ONCE
        txn.success += [PutRequest(_key(first + i), value) for i in range(KEYS_AT_ONCE)]
        yield txn


def _read_old(member: Member, revisions: int, keys: int, at_once: int) -> list[float]:
    """Read keys at revisions drawn at random; each must be found as it was then."""
    source, groups = random.Random(1), keys // at_once
    times_ms: list[float] = []
    with BlockingClient([member.client_url]) as client:
        for _ in range(READS):
            write, number = source.randrange(groups + AT_ONCE, revisions), source.randrange(keys)
            request = RangeRequest(_key(number))
            request.revision = write + 2  # the first write is revision 2
            began_s = time.perf_counter()
            answer = client.call(path_of("Range"), request.encode(), timeout_s=START_S_MAX)
            times_ms.append((time.perf_counter() - began_s) * 1000)
            assert answer.status.is_ok, answer.status.text
            (found,) = RangeResponse.FromString(answer.message).kvs
            # What is asked for at the same time is done in any order.
            assert 0 <= request.revision - found.mod_revision < groups + AT_ONCE
    return times_ms


def _key(number: int) -> bytes:
    return b"history/%04d" % number


def _memory(member: Member, case: str) -> Iterator[Sample]:
    """Tell the peak until now, and that of a restart."""
    yield Sample(case, "MiB at peak", member.kind, peak_bytes(member.pid) / MIB)
    member.kill()
    began_s = time.perf_counter()
    member.start(START_S_MAX)
    yield Sample(f"{case}: restart", "s to ready", member.kind, time.perf_counter() - began_s)
    yield Sample(f"{case}: restart", "MiB at peak", member.kind, peak_bytes(member.pid) / MIB)


def peak_bytes(pid: int) -> int:
    """Return the most resident memory that a process has had."""
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    (line,) = (line for line in lines if line.startswith("VmHWM:"))
    return int(line.split()[1]) * 1024
