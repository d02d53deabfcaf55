"""A million keys of the v3 API: memory, restart, and what one operation on all of them does.

The keys are written a hundred in a transaction.  The restart comes when a snapshot is nearly due:
then the log that has to be replayed is as long as it gets.  Separate clients write and read one key
meanwhile: `worst` is the longest that any of their calls took.
"""

import contextlib
import re
import sys
import time
from collections.abc import Iterator, Sequence

from benchmarks.memory import MIB, PeakMemory, pss_bytes
from benchmarks.probe import quantile
from benchmarks.samples import Sample
from benchmarks.settling import BEGUN, wait_for_snapshots
from benchmarks.starts import seconds_to_health
from benchmarks.v3 import h2load
from benchmarks.v3.caller import CallProbe, call, path_of, pour, probing
from etcdpy.pb.base import V3Request
from etcdpy.pb.requests import CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest
from etcdpy.pb.rpc_pb2 import RangeResponse, StatusResponse
from etcdpy.pb.txn import TxnRequest
from tests.harness.blocking_client import BlockingClient
from tests.harness.process import Member, ServerError, wait_until

VALUE = b"v" * 100
KEYS_AT_ONCE = 100
START_S_MAX = 300.0
#: By both servers' defaults the next snapshot is due so many entries after the last.
SNAPSHOT_COUNT = 100_000
#: How far from that the writing stops.
SPARE_WRITES = 1_000
#: What is in use at most when nothing but the probes' key is left.
SWEPT_BYTES = 10 * MIB
_SNAPSHOT_INDEX = re.compile(r'saved snapshot(?: at index |","snapshot-index":)(\d+)')
PREFIX = b"fill/"
_END = b"fill0"
ALL = RangeRequest(PREFIX, _END)


def measure(members: Sequence[Member], keys: int, rounds: int) -> Iterator[Sample]:
    """Measure freshly started members, each step by turns."""
    case = f"{keys:,} v3 keys"
    for member in members:
        yield from load(member, keys)
        fill_log(member)
    for member in [*members] * rounds:
        yield restart(member, keys)
    for member in members:
        # Until a snapshot was nearly due one has written more than the other: that is not to count.
        compact(member)
        yield from _one(member, f"{case}: Range of all", "Range", ALL)
        request = DeleteRangeRequest(PREFIX, _END)
        yield from _one(member, f"{case}: DeleteRange of all", "DeleteRange", request)
        yield from _one(member, f"{case}: compaction of all", "Compact", _compaction(member))


def restart(member: Member, keys: int) -> Sample:
    """Kill a member that has so many keys, and start it again."""
    member.kill()
    seconds = seconds_to_health(member)
    return Sample(f"{keys:,} v3 keys: restart", "s to ready", member.kind, seconds)


def load(member: Member, keys: int) -> Iterator[Sample]:
    """Write so many keys to an empty member."""
    case = f"{keys:,} v3 keys"
    print(f"  {case}, {member.kind}", file=sys.stderr, flush=True)

    def sample(name: str, unit: str, value: float) -> Sample:
        return Sample(f"{case}: {name}", unit, member.kind, value)

    with PeakMemory(member.pid) as memory, probing(member) as probes:
        began_s = time.perf_counter()
        pour(member, "Txn", transactions(keys))
        took_s = time.perf_counter() - began_s
    yield sample("load", "keys/s", keys / took_s)
    yield from _waits(member, f"{case}: load", probes)
    yield sample("memory after the load", "MiB", pss_bytes(member.pid) / MIB)
    yield sample("memory at peak", "MiB", memory.peak_bytes / MIB)


def compact(member: Member) -> None:
    """Give up all history."""
    call(member, "Put", PutRequest(b"last", VALUE))  # none is compacted twice
    call(member, "Compact", _compaction(member))


def _compaction(member: Member) -> CompactionRequest:
    """Return what gives up all history, and is answered when it is gone."""
    answer = call(member, "Range", RangeRequest(b"last"))
    request = CompactionRequest(RangeResponse.FromString(answer).header.revision)
    request.physical = True
    return request


def key_of(number: int) -> bytes:
    return b"%s%07d" % (PREFIX, number)


def transactions(keys: int) -> Iterator[TxnRequest]:
    """Yield what writes so many keys."""
    for first in range(0, keys, KEYS_AT_ONCE):
        txn = TxnRequest()
        txn.success += [PutRequest(key_of(first + i), VALUE) for i in range(KEYS_AT_ONCE)]
        yield txn


def fill_log(member: Member) -> None:
    """Write until a snapshot was taken and the next one is nearly due."""
    print(f"  writing until a snapshot is nearly due, {member.kind}", file=sys.stderr, flush=True)
    wait_for_snapshots([member])  # etcdpy also takes them after many versions, as in the load
    write(member, writes_until_snapshot(member) + SPARE_WRITES)
    wait_for_snapshots([member])
    begun_count = len(BEGUN.findall(member.log_text()))
    write(member, writes_until_snapshot(member) - SPARE_WRITES)
    assert len(BEGUN.findall(member.log_text())) == begun_count


def writes_until_snapshot(member: Member) -> int:
    """Return after how many more a snapshot is due at a member that was started once."""
    last = max(map(int, _SNAPSHOT_INDEX.findall(member.log_text())), default=0)
    return last + SNAPSHOT_COUNT - _status(member).raftIndex


def _status(member: Member) -> StatusResponse:
    with BlockingClient([member.client_url]) as client:
        answer = client.call("/etcdserverpb.Maintenance/Status", b"", timeout_s=START_S_MAX)
    return StatusResponse.FromString(answer.message)


def write(member: Member, count: int) -> None:
    """Make so many entries of the log."""
    url = member.client_url + path_of("Put")
    h2load.make(url, PutRequest(b"last", VALUE).encode(), 64, count)


def _one(member: Member, case: str, method: str, request: V3Request) -> Iterator[Sample]:
    print(f"  {case}, {member.kind}", file=sys.stderr, flush=True)
    with PeakMemory(member.pid) as memory, probing(member) as probes:
        began_s = time.perf_counter()
        _finish(member, method, request)
        if isinstance(request, CompactionRequest):  # a snapshot under way may still need it all
            wait_until(lambda: _status(member).dbSizeInUse < SWEPT_BYTES, START_S_MAX, "the sweep")
        took_s = time.perf_counter() - began_s
        time.sleep(1.0)  # what goes on behind the answer is felt too
    yield Sample(case, "s", member.kind, took_s)
    yield from _waits(member, case, probes)
    yield Sample(case, "MiB at peak", member.kind, memory.peak_bytes / MIB)


def _finish(member: Member, method: str, request: V3Request) -> None:
    """Make a call and return when its work is done, be it in time for an answer or not."""
    if request is ALL:  # by another process: to take such an answer here would hold up the probes
        assert not h2load.make(member.client_url + path_of(method), ALL.encode(), 1, 1).errors
        return
    try:
        call(member, method, request)
    except ServerError as error:
        print(f"  {error}; waiting until it is done, {member.kind}", file=sys.stderr, flush=True)
        wait_until(lambda: _is_answering(member), START_S_MAX, "the end of it")


def _is_answering(member: Member) -> bool:
    """Tell whether a read finds all done that was begun before it."""
    with contextlib.suppress(ServerError):
        return bool(call(member, "Range", RangeRequest(b"last")))
    return False


def _waits(member: Member, case: str, probes: list[CallProbe]) -> Iterator[Sample]:
    for probe in probes:
        times_ms = probe.times_ms
        yield Sample(f"{case}, {probe.name}", "p99 ms", member.kind, quantile(times_ms, 0.99))
        yield Sample(f"{case}, {probe.name}", "worst ms", member.kind, max(times_ms, default=0.0))
        if probe.failures:
            yield Sample(f"{case}, {probe.name}", "errors", member.kind, probe.failures)
