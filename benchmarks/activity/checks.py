"""The CPU time of the divergence checks per write, and of the scrubber per second.

As in `overhead`, both setups are loaded at the same time on one core. Each is a cluster of three.
The scrubber is measured apart. Its pace does not follow the requests, so sharing a core would
multiply its share.
"""

import contextlib
import shutil
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from benchmarks import throughput, wrk
from benchmarks.activity.cpu import cpu_s, sharing_a_core
from benchmarks.storage import objects
from benchmarks.storage.bench import Bench
from benchmarks.v3 import calls, h2load
from benchmarks.v3.caller import path_of
from benchmarks.wrk import Load
from tests.harness.cluster import Cluster
from tests.harness.metrics import metrics
from tests.harness.process import Kind, Member, ServerError

SECONDS = 3
WITH, WITHOUT = "with checks", "without checks"
SCRUBBED = ("etcdpy_scrub_read_bytes_total", "")
#: Neither has a flag.
TURNED_OFF = {"etcdpy.server.healing.consistency.INTERVAL_S": 0}
SCRUB_DELAY = "etcdpy.server.healing.scrubber.START_DELAY_S"
NEVER_S = 10**6
#: The scrubber needs at least half a second for each MiB, so a pass outlasts `SCRUB_S`.
SCRUB_BYTES, SCRUB_S = 20_000_000, 8
#: A member imports optional modules after it has started.
SETTLE_S = 2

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
                    member.constants[SCRUB_DELAY] = NEVER_S
                    member.constants |= TURNED_OFF if name == WITHOUT else {}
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
        _measure_scrubber(bench)


def _measure_scrubber(bench: Bench) -> None:
    """Record the share of a core that a pass adds to an idle member. Raises: ServerError."""
    with contextlib.ExitStack() as stack:
        place = stack.enter_context(bench.directory())
        pair = [stack.enter_context(Member(Kind.ETCDPY, place / name)) for name in ("on", "off")]
        for member in pair:
            member.constants[SCRUB_DELAY] = NEVER_S
            objects.load(member.start(), objects.objects(range(objects.count_for(SCRUB_BYTES))))
            member.stop()
        pair[0].constants[SCRUB_DELAY] = 0
        for member in pair:
            member.start()
        time.sleep(SETTLE_S)
        before_bytes = max(map(_count_scrubbed, pair))
        before_s = list(map(cpu_s, pair))
        time.sleep(SCRUB_S)
        on_s, off_s = (cpu_s(one) - began_s for one, began_s in zip(pair, before_s, strict=True))
        if [_count_scrubbed(one) > before_bytes for one in pair] != [True, False]:
            raise ServerError("exactly one of the members must scrub")
    bench.record(
        "scrubber during a pass", "% of a core", Kind.ETCDPY, 100 * (on_s - off_s) / SCRUB_S
    )


def _count_scrubbed(member: Member) -> float:
    return metrics(member.client_url)[SCRUBBED]


def _measure(run: Run, cluster: Cluster, seconds: int) -> float:
    """Return the CPU time of all members per request, in microseconds."""
    url, before_s = cluster.leader().client_url, sum(map(cpu_s, cluster.members))
    load = run(url, seconds)
    if load.errors:
        raise ServerError(f"{load.errors} of {load.requests} requests failed")
    return (sum(map(cpu_s, cluster.members)) - before_s) * 1e6 / load.requests
