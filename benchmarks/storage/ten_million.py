"""One member at etcd's advised limit: 10 million keys and 8 GB, under the Kubernetes load.

A full run takes too long to repeat, so a step that fails does not stop the later ones.
"""

import random
import shutil
import tempfile
import time
import traceback
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from benchmarks.memory import peak_bytes
from benchmarks.probe import quantile
from benchmarks.storage import objects, operations
from benchmarks.storage.bench import GB, MB, SNAPSHOT_COUNT, Bench
from benchmarks.storage.servers import Server
from benchmarks.v3 import kubernetes
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.pb.requests import PutRequest
from tests.harness import go
from tests.harness.process import ServerError

KEYS = 10_000_000
#: With a key of 51 bytes, a version adds 800 bytes to `dbSize`.
VALUE_BYTES = 674
#: The Kubernetes load verifies its own resources, so these keys belong to another one.
PREFIX = b"/registry/configmaps/"
END = b"/registry/configmaps0"
#: For two members, with the history between two compactions.
DISK_BYTES = 36 * GB
#: At full size there is a compaction every five minutes, as in Kubernetes.
LOAD_S = 900
COMPACTIONS = 3
#: The load is busy for this share of the time after each compaction, and paced for the rest.
BUSY_SHARE = 0.2
#: Each page also counts the remaining keys, so a whole list would take etcd hours.
LISTED_PAGES = 20
_PORTION_KEYS = 100_000
_FLAG = f"--snapshot-count={SNAPSHOT_COUNT}"


def measure(bench: Bench) -> None:
    """Run all steps on each server in turn.  Raises: ServerError if the disk is too small."""
    needed_bytes = bench.scaled(DISK_BYTES)
    free_bytes = shutil.disk_usage(bench.plan.directory or tempfile.gettempdir()).free
    if free_bytes < needed_bytes:
        raise ServerError(f"needs {needed_bytes / GB:.1f} GB, but {free_bytes / GB:.1f} are free")
    if go.has_client():
        kubernetes.build()
    for kind in bench.plan.kinds:
        with bench.started(kind, _FLAG) as server:
            for name, step in STEPS.items():
                case = f"{bench.scaled(KEYS):,} keys: {name}"
                try:
                    step(bench, case, server)
                except Exception:
                    traceback.print_exc()
                    print(server.log_tail(), flush=True)
                    bench.record(f"{case}: did not finish", "errors", kind, 1)


def _puts(numbers: range) -> Iterator[PutRequest]:
    """Yield puts whose keys are in no order, as Kubernetes' generated names are."""
    value = random.Random(numbers.start).randbytes(VALUE_BYTES)
    for number in numbers:
        name = number * 2654435761 & 0xFFFFFFFF
        yield PutRequest(b"%snamespace-%04d/object-%08x" % (PREFIX, number % 1000, name), value)


def _load(bench: Bench, case: str, server: Server) -> None:
    def load_portion(numbers: range) -> None:
        objects.load(server, _puts(numbers))

    numbers, began_s = range(bench.scaled(KEYS)), time.perf_counter()
    with bench.step(case, server) as step:
        for first in numbers[::_PORTION_KEYS]:
            if first and first % (KEYS // 10) == 0:
                print(f"  {first:,} keys after {time.perf_counter() - began_s:.0f} s", flush=True)
            # A request may time out while the disk is busy.
            operations.retry(server, partial(load_portion, numbers[first : first + _PORTION_KEYS]))
        step.key_count = len(numbers)
    _record_sizes(bench, case, server)


def _record_sizes(bench: Bench, case: str, server: Server) -> None:
    bench.record_memory(case, server)
    bench.record(case, "MB dbSize", server.kind, operations.status(server).dbSize / MB)
    bench.record(case, "MB on disk", server.kind, server.disk_bytes() / MB)


def _run_kubernetes(bench: Bench, case: str, server: Server) -> None:
    if not go.has_client():
        print(f"no Kubernetes load: {go.MISSING}")
        return
    # `--seconds` is 1 unless it is given.
    total_s = bench.plan.seconds if bench.plan.seconds > 1 else bench.scaled(LOAD_S)
    shares = {"busy": BUSY_SHARE, "paced": 1 - BUSY_SHARE}
    with bench.step(case, server), kubernetes.Generator([server]) as generator:
        generator.start()
        for mode, share in [*shares.items()] * COMPACTIONS:
            name = f"{case}, {mode}"
            seconds = share * total_s / COMPACTIONS
            with bench.probed(name, server):
                rate = kubernetes.RATES[mode]
                duration_us, times_us = generator.run(seconds, rate, compacts=mode == "busy")
            times_ms = [time_us / 1000 for time_us in times_us]
            bench.record(name, "req/s", server.kind, len(times_us) / duration_us * 1e6)
            bench.record(name, "p99 ms", server.kind, quantile(times_ms, 0.99))
            bench.record(name, "worst ms", server.kind, max(times_ms))
    _record_sizes(bench, case, server)


def _list(bench: Bench, case: str, server: Server) -> None:
    """Read the first pages of a list while the store changes, as Kubernetes does."""
    request = rpc.RangeRequest(key=PREFIX, range_end=END, limit=operations.PAGE_KEYS)
    request.revision = operations.status(server).header.revision
    operations.ask(server, "KV/Put", rpc.PutRequest(key=b"later"))
    with bench.step(case, server):
        for _ in range(LISTED_PAGES):
            page = rpc.RangeResponse.FromString(operations.ask(server, "KV/Range", request))
            if not page.more:
                break
            request.key = page.kvs[-1].key + b"\0"


def _restart(bench: Bench, case: str, server: Server) -> None:
    operations.measure_restarts(bench, case, server, bench.scaled(KEYS), 1, keys=(PREFIX, END))


def _back_up(bench: Bench, case: str, server: Server) -> None:
    with bench.step(case, server) as step:
        step.size_bytes = operations.back_up(server)


def _repair(bench: Bench, case: str, leader: Server) -> None:
    """Fill an empty member from a snapshot, as the repair of a lost disk does."""
    objects.force_snapshot(leader, SNAPSHOT_COUNT)  # a small store may still have its whole log
    leader.wait_until_idle(bench.quiet_s)
    with bench.prepared(leader.kind, _FLAG, operations.JOINING, name="m2") as joiner:
        with bench.step(case, leader):
            operations.add_member(leader, joiner)
        bench.record(f"{case}, new member", "MB at peak", joiner.kind, peak_bytes(joiner.pid) / MB)
        bench.record_memory(f"{case}, new member", joiner)
        with bench.step(f"{case}, HashKV on both", leader), ThreadPoolExecutor() as pool:
            hashes = list(pool.map(operations.hash_kv, (leader, joiner)))
    if hashes[0] != hashes[1]:
        raise ServerError(f"the members have different hashes: {hashes}")
    print(f"  both members have the hash {hashes[0]}", flush=True)


STEPS = {
    "load": _load,
    "Kubernetes": _run_kubernetes,
    f"{LISTED_PAGES} pages": _list,
    "restart": _restart,
    "backup": _back_up,
    "repair": _repair,
}
