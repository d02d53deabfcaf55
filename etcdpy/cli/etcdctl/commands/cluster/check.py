"""`check perf` and `check datascale`: measure a cluster's write performance and memory use.

Source: spec/v3/etcdctl3.md section 12.
"""

import os
import signal
import statistics
import time
from contextlib import closing
from typing import Final, NamedTuple

from etcdpy.base.go.os_errors import describe_error
from etcdpy.cli.common.http1 import HttpError, HttpRequest, Limits, Server, send_request
from etcdpy.cli.etcdctl.commands.cluster.load_generator import LoadGenerator
from etcdpy.cli.etcdctl.errors import BAD_FEATURE, BAD_INPUT, CtlError
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.cli.etcdctl.process.signals import Signals
from etcdpy.http.grpc.endpoints import Endpoint
from etcdpy.pb.interval import prefix_end
from etcdpy.pb.messages.kv import DeleteRangeResponse, RangeResponse, Response
from etcdpy.pb.requests import CompactionRequest, DeleteRangeRequest, RangeRequest

_DURATION_S: Final = 60
_LATENCY_S_MAX: Final = 0.5
_STDDEV_S_MAX: Final = 0.1
_THROUGHPUT_RATIO_MIN: Final = 0.9
_MEMORY: Final = b"process_resident_memory_bytes "
_MIB: Final = 1024 * 1024
_METRICS_TIMEOUT_S: Final = 10.0


class _Workload(NamedTuple):
    """A workload: concurrent clients, writes per second (perf) and total keys (datascale)."""

    clients: int
    rate: int
    pairs: int


_WORKLOADS: Final = {
    "s": _Workload(50, 150, 10_000),
    "m": _Workload(200, 1000, 100_000),
    "l": _Workload(500, 8000, 1_000_000),
    "xl": _Workload(1000, 15_000, 3_000_000),
}
_NAMES: Final = {"small": "s", "medium": "m", "large": "l", "xLarge": "xl"}


def perf(invocation: Invocation) -> None:
    """Write for a minute and check the throughput and latency."""
    size, prefix = _prepare(invocation, "'etcdctl del --prefix {}'")
    load = LoadGenerator(invocation.client, prefix, size.clients)
    begin_s = time.monotonic()
    # Ctrl-C ends the load early; the keys are still deleted and the results shown.
    with closing(Signals((signal.SIGINT,))) as signals:
        invocation.client.transport.cancellation = signals.wakeup
        for second in range(1, _DURATION_S + 1):
            load.write(size.rate, begin_s=begin_s + second - 1, seconds=1.0)
            if signals.received:
                break
            _show_progress(second, _DURATION_S)
        seconds = time.monotonic() - begin_s if signals.received else _DURATION_S
        load.finish()
    invocation.client.transport.cancellation = None
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # the clean-up has no time limit
    print()
    took_s = load.took_s or [0.0]
    rate = len(load.took_s) / seconds
    slowest_s = max(took_s)
    stddev_s = statistics.pstdev(took_s)
    checks = (
        (not load.errors, f"{len(load.errors)} requests failed: {next(iter(load.errors), '')}"),
        (rate >= size.rate * _THROUGHPUT_RATIO_MIN, f"Throughput is {int(rate)} writes/s"),
        (slowest_s <= _LATENCY_S_MAX, f"Slowest request took {slowest_s:.6f}s"),
        (stddev_s <= _STDDEV_S_MAX, f"Stddev is {stddev_s:.6f}s"),
    )
    _clean_up(invocation, prefix)
    for number, (is_good, text) in enumerate(checks):
        # The first check, for failed requests, is printed only if it fails.
        if number > 0 or not is_good:
            print(f"{'PASS' if is_good else 'FAIL'}: {text}")
    is_passed = all(is_good for is_good, _ in checks)
    print("PASS" if is_passed else "FAIL")
    if not is_passed:
        raise CtlError("")


def scale(invocation: Invocation) -> None:
    """Write test data and report how much server memory it uses."""
    size, prefix = _prepare(invocation, "etcdctl del --prefix {}")
    before = _memory_of(invocation)
    print(
        f"Start data scale check for work load [{size.pairs} key-value pairs,"
        f" 1024 bytes per key-value, {size.clients} concurrent clients]."
    )
    load = LoadGenerator(invocation.client, prefix, size.clients)
    written = 0
    while written < size.pairs:
        load.write(size.pairs // 100, begin_s=0.0, seconds=0.0)  # as fast as possible
        written += size.pairs // 100
        _show_progress(written, size.pairs)
    load.finish()
    print()
    used = (_memory_of(invocation) - before) / _MIB
    _clean_up(invocation, prefix)
    if load.errors:
        print(f"FAIL: {len(load.errors)} requests failed: {load.errors[0]}")
        raise CtlError("")
    print(f"PASS: Approximate system memory used : {used:.2f} MB.")


def _prepare(invocation: Invocation, command: str) -> tuple[_Workload, str]:
    """Return the workload and its key prefix, which must be unused. Raises: CtlError."""
    name = invocation.options.text("load")
    size = _WORKLOADS.get(_NAMES.get(name, name))
    if size is None:
        raise CtlError(f"unknown load option {name}", BAD_FEATURE)
    prefix = invocation.options.text("prefix")
    request = RangeRequest(os.fsencode(prefix), prefix_end(os.fsencode(prefix)))
    request.limit = 1
    if invocation.client.call("KV/Range", request.encode(), RangeResponse).kvs:
        text = f'prefix "{prefix}" has keys. Delete with {command.format(prefix)} first'
        raise CtlError(text, BAD_INPUT)
    return size, prefix


def _clean_up(invocation: Invocation, prefix: str) -> None:
    """Delete the test keys, then compact and defragment if the flags request it."""
    key = os.fsencode(prefix)
    client = invocation.client
    request = DeleteRangeRequest(key, prefix_end(key))
    response = client.call(
        "KV/DeleteRange", request.encode(), DeleteRangeResponse, has_deadline=False
    )
    if invocation.options.is_on("auto-compact"):
        compaction = CompactionRequest(response.header.revision)
        compaction.physical = True
        client.call("KV/Compact", compaction.encode(), Response, has_deadline=False)
    if invocation.options.is_on("auto-defrag"):
        for endpoint in invocation.endpoints:
            member_client = invocation.client_for([endpoint])
            member_client.call("Maintenance/Defragment", b"", Response, has_deadline=False)


def _show_progress(done: int, count: int) -> None:
    print(f"\r {done} / {count}  {100 * done / count:6.2f}%", end="", flush=True)


def _memory_of(invocation: Invocation) -> int:
    """Return the resident memory of the first endpoint's process, in bytes. Raises: CtlError."""
    security = invocation.security
    endpoint = Endpoint.parse(invocation.endpoints[0], has_tls=security.has_tls)
    server = Server.of(endpoint, security.tls)
    limits = Limits(connect_s=_METRICS_TIMEOUT_S, silence_s=_METRICS_TIMEOUT_S)
    try:
        lines = send_request(server, HttpRequest("GET", "/metrics"), limits).body.splitlines()
    except HttpError as error:
        reason = describe_error(error.os_error) if error.os_error else "malformed HTTP response"
        raise CtlError(f"cannot read the metrics of {invocation.endpoints[0]}: {reason}") from None
    for line in lines:
        if line.startswith(_MEMORY):
            return int(float(line.removeprefix(_MEMORY)))
    raise CtlError(f"{invocation.endpoints[0]} does not report its memory use in /metrics")
