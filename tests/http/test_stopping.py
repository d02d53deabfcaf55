"""A stopping server responds to every call that it has started."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from etcdpy.http.grpc.server import GrpcConfig
from etcdpy.http.http2 import frames
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until
from tests.harness.raw_http import connect, read_all
from tests.http.grpc.flooding import head_of
from tests.http.grpc.services import LATE, Services
from tests.http.server import ServerThread

OPENING = frames.PREFACE + frames.settings({})
CALL = head_of(LATE, 1) + frames.frame(frames.DATA, frames.END_STREAM, b"\0\0\0\1", bytes(5))
#: Several of the server's checks for pending requests. Its own loop measures this time.
CHECKS_S = 0.05


def test_a_call_of_a_client_that_was_idle_at_the_stop_gets_its_response():
    """On a busy machine, a client sends its next write before it has read the GOAWAY."""
    services = Services()
    calls = services.late.calls
    with (
        ServerThread(grpc=GrpcConfig(services.by_path())) as server,
        connect(server.port) as busy,
        connect(server.port) as idle,
        ThreadPoolExecutor(1) as pool,
    ):
        idle.sendall(OPENING)
        assert idle.recv(1)
        busy.sendall(OPENING + CALL)
        wait_until(lambda: len(calls) == 1, DEADLINE_S, "the first call")
        stop = pool.submit(server.stop, DEADLINE_S)
        received = b""
        while frames.goaway(frames.LAST_STREAM, frames.NO_ERROR, "") not in received:
            received += idle.recv(1000)
        idle.sendall(CALL)
        wait_until(lambda: len(calls) == 2, DEADLINE_S, "the second call")
        server.call(partial(calls[0].reply, b"first"))
        server.run(asyncio.sleep(CHECKS_S))
        server.call(partial(calls[1].reply, b"second"))
        stop.result()
        assert b"first" in read_all(busy)
        assert b"second" in read_all(idle)
