"""Put throughput with and without shipping, on servers that take turns."""

import contextlib
import os
import random
import shutil
import time
from collections.abc import Callable, Iterator
from statistics import median

from benchmarks.storage.bench import Bench
from benchmarks.storage.servers import DEADLINE_S, Server
from benchmarks.units import cpu_us
from benchmarks.v3 import calls, h2load, versions
from benchmarks.v3.caller import AT_ONCE, path_of, pour
from etcdpy.pb.requests import PutRequest
from tests.harness.process import Kind, ServerError
from tests.harness.seaweedfs import SeaweedFS
from tests.harness.shipping import key_flag, wait_for_checkpoints

#: The shipper uploads every two seconds.  A run covers whole intervals, and a warm-up of one
#: interval precedes it, so that as much is shipped during the run as is written.
RUN_S, WARM_UP_S = 4, 2
RANDOM_KEYS, RANDOM_BYTES = 10_000, 1_000
PLAIN = "no backup"

#: Sends puts to a server for some seconds, and returns their number and their rate per second.
Load = Callable[[Server, int], tuple[int, float]]


def measure(bench: Bench) -> None:
    """Report the rate of each server, and the ratio of the medians with and without shipping."""
    loads: dict[str, Load] = {f"Put of random 1 kB, {AT_ONCE} at once": _put_random_values}
    if shutil.which("h2load"):
        loads[f"Put of 256 bytes, {calls.MANY} conn"] = _put_one_value
    else:
        print("  h2load is not on PATH (Debian package nghttp2-client): only the Python load")
    with contextlib.ExitStack() as stack:
        place = stack.enter_context(bench.directory())
        s3, key = stack.enter_context(SeaweedFS(place / "s3")), key_flag(place)
        (place / "backup").mkdir()
        setups = {(kind, PLAIN): () for kind in bench.plan.kinds} | {
            (Kind.ETCDPY, PLAIN): (),
            (Kind.ETCDPY, "shipping to S3"): (f"--backup-url={s3.url('throughput')}", key),
            (Kind.ETCDPY, "shipping to a directory"): (f"--backup-url={place / 'backup'}", key),
        }
        servers = {
            setup: stack.enter_context(bench.started(setup[0], *options))
            for setup, options in setups.items()
        }
        for case, load in loads.items():
            _compare(bench, case, load, servers)


def _compare(bench: Bench, case: str, load: Load, servers: dict[tuple[Kind, str], Server]) -> None:
    seconds = max(bench.plan.seconds, bench.scaled(RUN_S))
    rates: dict[tuple[Kind, str], list[float]] = {setup: [] for setup in servers}
    order = list(servers)
    for _ in range(bench.plan.rounds):
        for kind, name in order:
            server = servers[kind, name]
            before_us = cpu_us(server)
            warm_up_count, _ = load(server, bench.scaled(WARM_UP_S))
            count, rate = load(server, seconds)
            # Work that the shipper has put off counts here, and must not slow the next server.
            if name != PLAIN:
                wait_for_checkpoints([server], DEADLINE_S)
            took_us = cpu_us(server) - before_us
            bench.record(f"{case}, {name}", "req/s", kind, rate)
            bench.record(f"{case}, {name}", "cpu us each", kind, took_us / (warm_up_count + count))
            rates[kind, name].append(rate)
            versions.compact(server)
            server.wait_until_idle(bench.quiet_s / 5)
        order.append(order.pop(0))
    plain = median(rates[Kind.ETCDPY, PLAIN])
    for (kind, name), found in rates.items():
        if name != PLAIN:
            bench.record(f"{case}, {name}", "with / without", kind, median(found) / plain)


def _put_one_value(server: Server, seconds: int) -> tuple[int, float]:
    """The most puts per second, but a log that compresses to almost nothing."""
    load = h2load.run(server.client_url + path_of("Put"), calls.PUT.encode(), calls.MANY, seconds)
    if load.errors:
        raise ServerError(f"{load.errors} of {load.requests} puts failed")
    return load.requests, load.per_s


def _put_random_values(server: Server, seconds: int) -> tuple[int, float]:
    """A log that does not compress."""
    count, began_s = 0, time.perf_counter()

    def puts() -> Iterator[PutRequest]:
        nonlocal count
        while time.perf_counter() - began_s < seconds:
            count += 1
            yield PutRequest(b"random/%d" % random.randrange(RANDOM_KEYS), os.urandom(RANDOM_BYTES))

    pour(server, "Put", puts())
    return count, count / (time.perf_counter() - began_s)
