"""One client among 50 hammers a prefix: when `top` shows it, and what the others notice."""

import contextlib
import time
from collections import defaultdict

from benchmarks.activity import top, traffic
from benchmarks.storage.bench import Bench
from benchmarks.wrk import Load, pooled_ms
from tests.harness.cluster import Cluster
from tests.harness.process import Kind, ServerError, wait_until

OTHERS_PER_S = 10
LIMIT_FLAG = "--client-rate-limit=100"
RUN_S = 2
#: Longer than the burst that the limit allows takes to serve, so runs measure the steady state.
WARM_UP_S = 0.3
UNLIMITED, LIMITED = "no limit", "limit"


def measure(bench: Bench) -> None:
    """Report the time until the hammer is first in `top`, and the p99 of the other clients."""
    setups = {(kind, UNLIMITED): () for kind in (Kind.ETCDPY, *bench.plan.kinds)}
    setups[Kind.ETCDPY, LIMITED] = (LIMIT_FLAG,)
    with contextlib.ExitStack() as stack:
        clusters = {}
        for (kind, name), options in setups.items():
            place = stack.enter_context(bench.directory())
            clusters[kind, name] = stack.enter_context(Cluster(kind, place, 3, *options)).start()
            traffic.wait_for_v3(clusters[kind, name].members)
        _compare_latencies(bench, clusters)
        _time_top(bench, clusters[Kind.ETCDPY, UNLIMITED])


def _time_top(bench: Bench, cluster: Cluster) -> None:
    """The hammer calls the leader and `top` calls a follower, so the report crosses the cluster."""
    follower = cluster.followers()[0]
    with (
        traffic.others(cluster.members, OTHERS_PER_S) as others,
        traffic.hammer(cluster.leader()) as hammer,
    ):

        def is_forgotten() -> bool:
            rates = {row["name"]: row["requests_per_s"] for row in top.read(follower)["clients"]}
            return len(rates) >= traffic.OTHER_COUNT and not rates.get(traffic.HAMMER_ADDRESS)

        others.start()
        for _ in range(bench.rounds):
            wait_until(is_forgotten, traffic.DEADLINE_S, "top shows only the other clients")
            began_s = time.perf_counter()
            hammer.start()
            took_s = top.seconds_until(
                lambda: top.is_hammer_first(top.read(follower)), began_s, "the hammer is first"
            )
            hammer.stop()
            bench.record("hammer first in etcdctl top", "s", Kind.ETCDPY, took_s)


def _compare_latencies(bench: Bench, clusters: dict[tuple[Kind, str], Cluster]) -> None:
    quiet: dict[tuple[Kind, str], list[Load]] = defaultdict(list)
    hammered: dict[tuple[Kind, str], list[Load]] = defaultdict(list)
    for _ in range(bench.plan.rounds):
        for (kind, name), cluster in clusters.items():
            before, during, hammer = _run_round(cluster, max(0.3, RUN_S * bench.plan.scale))
            quiet[kind, name].append(before)
            hammered[kind, name].append(during)
            accepted_share = 1 - hammer.errors / hammer.requests
            bench.record(f"hammer, {name}", "req/s", kind, hammer.per_s)
            bench.record(f"hammer, {name}", "accepted/s", kind, hammer.per_s * accepted_share)
            ratio = pooled_ms([during], 0.99) / pooled_ms([before], 0.99)
            bench.record(f"others, {name}, each round", "p99 hammered / quiet", kind, ratio)
    for kind, name in clusters:
        before_ms, during_ms = (pooled_ms(runs[kind, name], 0.99) for runs in (quiet, hammered))
        bench.record(f"others, {name}, quiet", "p99 ms", kind, before_ms)
        bench.record(f"others, {name}, hammered", "p99 ms", kind, during_ms)
        bench.record(f"others, {name}", "p99 hammered / quiet", kind, during_ms / before_ms)


def _run_round(cluster: Cluster, run_s: float) -> tuple[Load, Load, Load]:
    """Return what the others saw without and with the hammer, and what the hammer saw."""
    leader = cluster.leader()
    with traffic.others(cluster.members, OTHERS_PER_S) as others, traffic.hammer(leader) as hammer:

        def run(seconds: float) -> Load:
            others.start()
            time.sleep(seconds)
            load = others.stop()
            if load.errors:
                raise ServerError(f"{load.errors} of {load.requests} calls of the others failed")
            return load

        run(WARM_UP_S)
        before = run(run_s)
        hammer.start()
        run(WARM_UP_S)
        return before, run(run_s), hammer.stop()
