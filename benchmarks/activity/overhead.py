"""The cost of usage accounting and of the audit log, as CPU time per request and as throughput.

The speed of a shared machine varies by more than these costs from one second to the next.  So the
servers are loaded at the same time on one core, where each variation affects all of them.
"""

import contextlib
import shutil
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from benchmarks import throughput, wrk
from benchmarks.activity import top, traffic
from benchmarks.activity.cpu import cpu_s, sharing_a_core
from benchmarks.storage.bench import Bench
from benchmarks.storage.servers import DEADLINE_S, Server
from benchmarks.v3 import calls, h2load
from benchmarks.v3.caller import call, path_of
from benchmarks.wrk import Load
from etcdpy.http.usage.usage import TICK_S
from etcdpy.pb.base import V3Request
from etcdpy.pb.requests import RangeRequest
from tests.harness.metrics import metrics
from tests.harness.process import Kind, ServerError

BASELINE, ACCOUNTING, AUDIT = "no accounting", "accounting", "audit log"
SHARED_S, ALONE_S = 2, 1
DROPPED_CHANGES = ("etcdpy_audit_lines_dropped_total", "change")
#: Accounting has no flag, so the baseline replaces the function that connects it.  The other
#: members run the same program without that line, so that they import in the same order.
_PROGRAM = """
import sys, etcdpy.server.member.usage, etcdpy.__main__
if %r: etcdpy.server.member.usage.attach_usage = lambda *_: None
sys.exit(etcdpy.__main__.main())
"""

#: Loads a server for some seconds.
Run = Callable[[Server, int], Load]


class _Compared(Server):
    """An etcdpy member with one of the three setups."""

    def __init__(self, directory: Path, setup: str) -> None:
        options = [f"--audit-log={directory / 'audit.log'}"] if setup == AUDIT else []
        super().__init__(Kind.ETCDPY, directory, *options)
        self._program = _PROGRAM % (setup == BASELINE)

    def arguments(self) -> list[str]:
        return [sys.executable, "-c", self._program, *super().arguments()[1:]]


def _v3(method: str, request: V3Request) -> Run:
    return lambda server, seconds: h2load.run(
        server.client_url + path_of(method), request.encode(), calls.MANY, seconds
    )


def _v2(requests: wrk.Requests) -> Run:
    return lambda server, seconds: wrk.run(server.client_url, calls.MANY, seconds, requests)


#: The reads come first, so that no snapshot of the writes is counted for them.
RUNS = {
    "v3 Range": _v3("Range", RangeRequest(calls.KEY)),
    "v2 GET": _v2(throughput.GET),
    "v3 Put": _v3("Put", calls.PUT),
    "v2 PUT": _v2(throughput.PUT_ONE),
}


def measure(bench: Bench) -> None:
    """Compare new processes in each round, because memory layout also changes the speed."""
    if not (shutil.which("h2load") and shutil.which("wrk")):
        print("  skipped: needs h2load and wrk (Debian packages nghttp2-client and wrk)")
        return
    for number in range(bench.plan.rounds):
        with contextlib.ExitStack() as stack:
            place = stack.enter_context(bench.directory())
            ours = {
                name: _start(stack.enter_context(_Compared(place / name, name)))
                for name in (BASELINE, ACCOUNTING, AUDIT)
            }
            if number == 0:
                _check_baseline(ours)
            for case, run in RUNS.items():
                _compare_on_one_core(bench, case, run, ours)
            if number < bench.rounds:
                _run_each_alone(bench, ours)
            dropped = metrics(ours[AUDIT].client_url)[DROPPED_CHANGES]
            bench.record(AUDIT, "lines dropped", Kind.ETCDPY, dropped)
        if number < bench.rounds and Kind.ETCD in bench.plan.kinds:
            with bench.prepared(Kind.ETCD) as etcd:
                _run_each_alone(bench, {ACCOUNTING: _start(etcd)})


def _start(server: Server) -> Server:
    server.start(DEADLINE_S)
    throughput.prepare(server)
    call(server, "Put", calls.PUT)
    return server


def _check_baseline(servers: dict[str, Server]) -> None:
    """Fail if the baseline counts requests, or another member does not."""
    for name, server in servers.items():
        with traffic.others([server], 1) as others:
            others.start()
            time.sleep(2 * TICK_S)
            is_counting = bool(top.read(server)["clients"])
        if is_counting == (name == BASELINE):
            raise ServerError(f"etcdctl top contradicts the setup {name!r}")


def _compare_on_one_core(bench: Bench, case: str, run: Run, servers: dict[str, Server]) -> None:
    for server in servers.values():
        server.wait_until_idle(0.05)
    seconds = max(bench.plan.seconds, bench.scaled(SHARED_S))
    with sharing_a_core(list(servers.values())), ThreadPoolExecutor(len(servers)) as pool:
        runs = {name: pool.submit(_measure, run, one, seconds) for name, one in servers.items()}
    each_us = {name: future.result()[1] for name, future in runs.items()}
    for name, baseline in ((ACCOUNTING, BASELINE), (AUDIT, ACCOUNTING)):
        # The share of throughput that a server limited by its CPU loses.
        cost = 1 - each_us[baseline] / each_us[name]
        bench.record(f"{case}, {name}", "% cost", Kind.ETCDPY, 100 * cost)


def _run_each_alone(bench: Bench, servers: dict[str, Server]) -> None:
    for case, run in RUNS.items():
        for name, server in servers.items():
            server.wait_until_idle(0.05)
            load, each_us = _measure(run, server, max(bench.plan.seconds, ALONE_S))
            label = f"{case}, {'default flags' if name == ACCOUNTING else name}, alone"
            bench.record(label, "req/s", server.kind, load.per_s)
            bench.record(label, "cpu us each", server.kind, each_us)


def _measure(run: Run, server: Server, seconds: int) -> tuple[Load, float]:
    """Return the result of a run, and the server's CPU time per request in microseconds."""
    before_s = cpu_s(server)
    load = run(server, seconds)
    if load.errors:
        raise ServerError(f"{load.errors} of {load.requests} requests failed")
    return load, (cpu_s(server) - before_s) * 1e6 / load.requests
