"""The cost of the divergence checks and of the scrubber, as CPU time per write.

As in `overhead`, both setups are loaded at the same time on one core. Each is a cluster of three.
"""

import contextlib
import shutil
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from benchmarks import throughput, wrk
from benchmarks.activity.cpu import cpu_s, sharing_a_core
from benchmarks.storage.bench import Bench
from benchmarks.v3 import calls, h2load
from benchmarks.v3.caller import path_of
from benchmarks.wrk import Load
from tests.harness.cluster import Cluster
from tests.harness.metrics import metrics
from tests.harness.process import Kind, ServerError

SECONDS = 3
WITH, WITHOUT = "with checks", "without checks"
SCRUBBED = ("etcdpy_scrub_read_bytes_total", "")
_SCRUBBER = "etcdpy.healing.scrubber"
#: Neither has a flag. The scrubber starts one pass after the other, instead of one a week.
CONSTANTS = {
    WITH: {f"{_SCRUBBER}.{name}": 1 for name in ("START_DELAY_S", "PASS_INTERVAL_S", "IDLE_S")},
    WITHOUT: {"etcdpy.healing.consistency.INTERVAL_S": 0, f"{_SCRUBBER}.START_DELAY_S": 10**6},
}

#: Loads a client URL for some seconds.
Run = Callable[[str, int], Load]
RUNS: dict[str, Run] = {
    "v3 Put": lambda url, s: h2load.run(url + path_of("Put"), calls.PUT.encode(), calls.MANY, s),
    "v2 PUT": lambda url, s: wrk.run(url, calls.MANY, s, throughput.PUT_ONE),
}


def measure(bench: Bench) -> None:
    """Compare new processes in each round, because memory layout also changes the speed."""
    if not (shutil.which("h2load") and shutil.which("wrk")):
        print("  skipped: needs h2load and wrk (Debian packages nghttp2-client and wrk)")
        return
    seconds = max(1, bench.scaled(SECONDS))
    for _ in range(bench.plan.rounds):
        with contextlib.ExitStack() as stack:
            place = stack.enter_context(bench.directory())
            clusters = {
                name: stack.enter_context(Cluster(Kind.ETCDPY, place / name, 3, steady=True))
                for name in (WITH, WITHOUT)
            }
            for name, cluster in clusters.items():
                for member in cluster.members:
                    member.constants |= CONSTANTS[name]
            members = [member for one in clusters.values() for member in one.start().members]
            for case, run in RUNS.items():
                with sharing_a_core(members), ThreadPoolExecutor(len(clusters)) as pool:
                    runs = {
                        name: pool.submit(_measure, run, cluster, seconds)
                        for name, cluster in clusters.items()
                    }
                each_us = {name: future.result() for name, future in runs.items()}
                for name, value in each_us.items():
                    bench.record(f"{case}, 3 members, {name}", "cpu us each", Kind.ETCDPY, value)
                cost = each_us[WITH] / each_us[WITHOUT] - 1
                bench.record(f"{case}, 3 members, checks", "% cost", Kind.ETCDPY, 100 * cost)
            _check_scrubbers(clusters)


def _check_scrubbers(clusters: dict[str, Cluster]) -> None:
    """Fail if the baseline has scrubbed, or the other cluster has not."""
    for name, cluster in clusters.items():
        read_bytes = metrics(cluster.members[0].client_url)[SCRUBBED]
        if (read_bytes > 0) != (name == WITH):
            raise ServerError(f"the scrubber has read {read_bytes:.0f} bytes {name}")


def _measure(run: Run, cluster: Cluster, seconds: int) -> float:
    """Return the CPU time of all members per request, in microseconds."""
    url, before_s = cluster.leader().client_url, sum(map(cpu_s, cluster.members))
    load = run(url, seconds)
    if load.errors:
        raise ServerError(f"{load.errors} of {load.requests} requests failed")
    return (sum(map(cpu_s, cluster.members)) - before_s) * 1e6 / load.requests
