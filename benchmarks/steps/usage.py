"""The instructions that accounting adds to a request: `python -m benchmarks.steps.usage`.

It needs valgrind. The requests have no socket, log or Raft, so the share of a real request is
smaller than the one printed.
"""

import asyncio
import gc
import os
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.steps.v2_request import GET, PUT, VALUE
from etcdpy.http.http2 import frames
from etcdpy.http.http2.hpack import literal
from etcdpy.http.usage.prefixes import Prefix
from etcdpy.http.usage.usage import Usage
from etcdpy.pb import rpc_pb2 as rpc
from tests.http.backend import TreeBackend
from tests.http.usage.metered import ME, MeteredCaller, connect_v2

#: The requests between two ticks, as on a member that serves 10,000 a second.
PER_TICK = 5000
KEY = b"/bench/keys/key"
CASES = ("v2-get", "v2-put", "v3-range", "v3-put", "v3-event")
WATCHERS = 100


def v2_requests(case: str, usage: Usage | None) -> Callable[[int], None]:
    connection = connect_v2(TreeBackend(), usage)
    connection.data_received(PUT)

    def run(count: int) -> None:
        for _ in range(count):
            connection.data_received(GET if case == "v2-get" else PUT)

    return run


def v3_requests(case: str, caller: MeteredCaller) -> Callable[[int], None]:
    put = rpc.PutRequest(key=KEY, value=VALUE)
    caller.open("KV/Put", put)
    if case == "v3-event":
        stream = caller.begin("/etcdserverpb.Watch/Watch")
        create = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=KEY))
        for _ in range(WATCHERS):
            caller.send(stream, create.SerializeToString(), is_last=False)
        caller.turn()
        caller.server.data_received(frames.window_update(stream.to_bytes(4, "big"), 2**30))
    caller.server.data_received(frames.window_update(frames.NO_STREAM, 2**30))
    is_read = case == "v3-range"
    path = b"/etcdserverpb.KV/Range" if is_read else b"/etcdserverpb.KV/Put"
    head = b"\x83\x86" + literal(b":path", path) + literal(b"content-type", b"application/grpc")
    message = (rpc.RangeRequest(key=KEY) if is_read else put).SerializeToString()
    body = len(message).to_bytes(5, "big") + message
    streams = (number.to_bytes(4, "big") for number in range(101, 2**30, 2))

    def run(count: int) -> None:
        for _ in range(count // WATCHERS if case == "v3-event" else count):
            stream = next(streams)
            caller.server.data_received(
                frames.headers(0, stream, head)
                + frames.frame(frames.DATA, frames.END_STREAM, stream, body)
            )
            while caller.loop.turn():
                pass
            caller.wire.read()

    return run


async def serve(case: str, has_accounting: bool) -> None:
    """Warm up, then serve one tick's requests between two dumps of callgrind."""
    if case.startswith("v2"):
        usage = Usage(seed=0)
        run = v2_requests(case, usage if has_accounting else None)
    else:
        caller = MeteredCaller()
        usage = caller.usage
        for metrics in () if has_accounting else caller.grpc.metrics.values():
            metrics.request_meter = metrics.part_meter = metrics.end_meter = None
        run = v3_requests(case, caller)
    run(WATCHERS)
    # Sample as after a whole tick, which is slow to run.
    usage.current.requests = PER_TICK
    usage.open_watch(ME, Prefix("v3", b"")).count(PER_TICK * len(VALUE))
    usage.tick(0)
    os.getppid()
    run(PER_TICK)
    usage.tick(0)
    os.getppid()


def main(cases: list[str]) -> None:
    with TemporaryDirectory() as folder:
        command = ["valgrind", "-q", "--tool=callgrind", "--dump-before=getppid"]
        command += [f"--callgrind-out-file={folder}/out", sys.executable]
        command += ["-m", "benchmarks.steps.usage", "--serve", *cases]
        subprocess.run(command, env=os.environ | {"PYTHONHASHSEED": "0"}, check=True)
        for number, case in enumerate(cases):
            dumps = (Path(folder, f"out.{4 * number + step}").read_text() for step in (2, 4))
            off, on = (int(re.findall(r"totals: (\d+)", dump)[0]) / PER_TICK for dump in dumps)
            print(f"{case:10} {off:8.0f} instructions, {on - off:+6.0f} = {on / off - 1:+.1%}")


if __name__ == "__main__":
    if sys.argv[1:2] == ["--serve"]:
        gc.disable()
        for each in sys.argv[2:]:
            asyncio.run(serve(each, has_accounting=False))
            asyncio.run(serve(each, has_accounting=True))
    else:
        main(sys.argv[1:] or list(CASES))
