"""Measures the cost of a gRPC call without a socket: `python -m benchmarks.steps.grpc_call`.

It reports CPU time, which a busy machine affects less. That covers frames, headers, message and
response, but no service. It also reports the memory of an idle client.
"""

import time
import tracemalloc

from hpack import Encoder

from etcdpy.http.http2 import frames
from tests.http.grpc.client import Client
from tests.http.grpc.services import CHAT, ECHO

COUNT = 20_000
ROUNDS = 5
IDLE_COUNT = 1000


def requests(*, has_deadline: bool, batch: int) -> list[bytes]:
    """Return what Go's client sends for COUNT calls, `batch` of them at a time."""
    encoder = Encoder()
    fields = [(":method", "POST"), (":scheme", "http"), (":path", ECHO)]
    fields += [(":authority", "127.0.0.1:2379"), ("content-type", "application/grpc")]
    fields += [("user-agent", "grpc-go/1.59.0"), ("te", "trailers")]
    body = b"\0\0\0\0\x40" + b"v" * 64
    calls = []
    for count in range(COUNT):
        # What remains of five seconds when the request is sent.
        left_us = 4_999_990 - count * 7919 % 1000
        timeout = [("grpc-timeout", f"{left_us}u")] if has_deadline else []
        stream = (2 * count + 3).to_bytes(4, "big")
        block = encoder.encode(fields + timeout)
        head = frames.frame(frames.HEADERS, frames.END_HEADERS, stream, block)
        calls.append(head + frames.frame(frames.DATA, frames.END_STREAM, stream, body))
    return [b"".join(calls[at : at + batch]) for at in range(0, COUNT, batch)]


def call_us(data: list[bytes]) -> float:
    """Return the CPU time of one call, as the best of several rounds."""
    best_s = float("inf")
    for _ in range(ROUNDS):
        client = Client()
        client.server.data_received(frames.window_update(frames.NO_STREAM, 2**30))
        begin_s = time.process_time()
        for portion in data:
            client.server.data_received(portion)
            client.wire.data = b""
        best_s = min(best_s, time.process_time() - begin_s)
    return best_s / COUNT * 1e6


def idle_bytes() -> tuple[float, float]:
    """Return the memory used by an idle connection, and by one of its streams."""
    clients = [Client() for _ in range(2)]  # one-time allocations are done
    tracemalloc.start()
    before = tracemalloc.get_traced_memory()[0]
    servers = []
    for _ in range(IDLE_COUNT):
        client = clients[0]
        servers.append(type(client.server)(client.server._server, client.server.info))  # noqa: SLF001
    connection = (tracemalloc.get_traced_memory()[0] - before) / IDLE_COUNT
    client = clients[1]
    streams = [client.begin(CHAT) for _ in range(IDLE_COUNT)]
    data = client.h2.data_to_send()
    before = tracemalloc.get_traced_memory()[0]
    client.server.data_received(data)
    stream = (tracemalloc.get_traced_memory()[0] - before) / len(streams)
    tracemalloc.stop()
    return connection, stream


def main() -> None:
    for has_deadline in (False, True):
        for batch in (1, 64):
            name = f"a call{', with a deadline' if has_deadline else ''}, {batch} at a time"
            print(f"{name:45} {call_us(requests(has_deadline=has_deadline, batch=batch)):8.2f} us")
    for name, size in zip(("a connection", "a stream"), idle_bytes(), strict=True):
        print(f"{name + ' that waits':45} {size:8.0f} bytes")


if __name__ == "__main__":
    main()
