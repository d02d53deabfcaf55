"""HTTP/1 and HTTP/2 share a port. The first bytes decide, however they are split."""

import asyncio
import socket
from collections.abc import Iterator
from typing import cast

import h2.events
import pytest

from etcdpy.http.grpc.server import GrpcConfig
from etcdpy.http.http2.frames import PREFACE
from etcdpy.http.overload.limit_tracking import Limit, Limits
from etcdpy.http.sockets.acceptor import CLEARTEXT
from etcdpy.http.sockets.protocol_detection import ProtocolDetector
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until
from tests.harness.raw_http import connect, exchange, put, read_all, read_response, request
from tests.http.grpc.client import Client, Port
from tests.http.grpc.services import CHAT, ECHO, LARGE, Services
from tests.http.server import ServerThread
from tests.http.sockets.caller import Caller


@pytest.fixture
def services() -> Services:
    return Services()


@pytest.fixture
def server(services: Services) -> Iterator[ServerThread]:
    with ServerThread(grpc=GrpcConfig(services.by_path())) as one:
        yield one
        assert one.errors == []


@pytest.mark.parametrize("portion_bytes", [1, 2, 5, 24, 1000])
def test_both_protocols_are_served_on_one_port(server: ServerThread, portion_bytes: int) -> None:
    with connect(server.port) as sock:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        caller = Caller(sock, portion_bytes)
        assert caller.call(ECHO, b"a") == b"a"
        assert caller.call(ECHO, b"b") == b"b"
    with connect(server.port) as sock:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        data = put(b"/v2/keys/a", b"value=1", is_last=False)
        for at in range(0, len(data), portion_bytes):
            sock.sendall(data[at : at + portion_bytes])
        assert read_response(sock).startswith(b"HTTP/1.1 20")
        sock.sendall(request())
        assert b'"value":"1"' in read_all(sock)


def test_a_partial_method_is_handled_as_on_a_port_without_grpc(server: ServerThread) -> None:
    with ServerThread() as without_grpc:
        for data in (b"", b"P", b"PR", b"PUT", b"PRI * HTTP/1.1\r\n\r\n", b"\r\n"):
            expected = exchange(without_grpc.port, data, half_close=True)
            assert exchange(server.port, data, half_close=True) == expected


@pytest.mark.parametrize("size", [2, 8, len(PREFACE) - 1])
def test_a_client_that_stalls_before_detection_is_disconnected(size: int) -> None:
    limits = Limits(head_timeout_s=0.2)
    with ServerThread(grpc=GrpcConfig({}), limits=limits) as server, connect(server.port) as sock:
        sock.sendall(PREFACE[:size])
        assert read_all(sock) == b""
    assert server.errors == []
    assert server.backend.monitor.traffic.reached[Limit.HEAD_TIMEOUT] == 1


@pytest.mark.interpreted
def test_a_client_that_continues_in_time_stays_connected() -> None:
    client = Client()  # for its loop and its transport

    taken: list[bytes] = []

    class Owner(Port):
        def hand_over(self, connection: ProtocolDetector, data: bytes, *, is_http2: bool) -> None:
            taken.append(data)

    detector = ProtocolDetector(Owner(), cast(asyncio.AbstractEventLoop, client.loop), CLEARTEXT)
    detector.connection_made(client.wire)
    detector.data_received(b"P")
    detector.data_received(b"UT / HTTP/1.1\r\n")
    client.loop.pass_time(1000)
    assert taken == [b"PUT / HTTP/1.1\r\n"]
    assert not client.wire.is_closed


def test_a_port_without_grpc_does_not_understand_http_2() -> None:
    with ServerThread() as server:
        assert exchange(server.port, PREFACE).data == b""


def test_no_client_is_served_before_the_server_is_ready(services: Services) -> None:
    with ServerThread(grpc=GrpcConfig(services.by_path()), is_ready=False) as server:
        http = server.server
        assert http is not None
        with connect(server.port) as sock, connect(server.port) as gone:
            caller = Caller(sock)
            caller.begin(ECHO, b"x")
            Caller(gone).begin(ECHO, b"x")
            wait_until(lambda: http.connection_count == 2, DEADLINE_S, "both have arrived")
            gone.close()
            server.call(http.set_ready)
            assert caller.wait_for(h2.events.StreamEnded)


def test_a_silent_client_is_disconnected_at_shutdown(server: ServerThread) -> None:
    with connect(server.port) as silent:
        server.stop()
        assert read_all(silent) == b""


def test_connections_of_both_protocols_are_counted(server: ServerThread) -> None:
    http = server.server
    assert http is not None
    with connect(server.port) as first, connect(server.port) as second, connect(server.port):
        Caller(first).call(ECHO, b"")
        second.sendall(request(is_last=False))
        read_response(second)
        wait_until(lambda: http.connection_count == 3, DEADLINE_S, "three connections are counted")
    wait_until(lambda: http.connection_count == 0, DEADLINE_S, "no connection is counted")
    assert http._acceptor is not None
    assert server.call(lambda: http._acceptor._open_count) == 0


def test_the_kernel_buffers_little_data_ahead_of_an_event(
    server: ServerThread, services: Services
) -> None:
    with socket.socket() as sock:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 * 1024)
        sock.settimeout(DEADLINE_S)
        sock.connect(("127.0.0.1", server.port))
        caller = Caller(sock)
        caller.open_windows()
        caller.begin(CHAT, b"first", is_last=False)
        caller.wait_for(h2.events.DataReceived)
        (call,) = services.chat.calls
        caller.begin(LARGE, b"20000000")
        wait_until(lambda: call.sender.is_writing_paused, DEADLINE_S, "writing is paused")
        server.call(lambda: call.send(b"event"))
        passed_bytes = 0
        while True:
            for event in caller.wait_for(h2.events.DataReceived):
                if isinstance(event, h2.events.DataReceived):
                    if event.stream_id == 1:
                        assert passed_bytes < 1_000_000
                        return
                    passed_bytes += len(event.data or b"")
