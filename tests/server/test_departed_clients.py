"""A request that waits before it is proposed ends when its client leaves, and writes nothing.

Otherwise it would later undo the writes that the client has meanwhile made at another member.
"""

import asyncio
import socket
import struct
import time
from contextlib import ExitStack
from unittest.mock import Mock

import pytest

from etcdpy.base.system import tcp_options
from etcdpy.http.grpc.server import GrpcConfig
from etcdpy.http.http2 import frames
from etcdpy.http.messages.body_buffer import BUFFERED_BYTES_MAX
from etcdpy.http.overload.large_requests import LargeRequests
from etcdpy.http.sockets.protocol_detection import HELD_BYTES_MAX
from etcdpy.server.access.v2.rules import FULL_GRANT
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until
from tests.harness.raw_http import connect, get_key, put, read_all, read_response, request
from tests.http.grpc.services import LATE, Services
from tests.http.server import ServerThread
from tests.http.sockets.caller import Caller
from tests.server.proxy.v2.serving import ProxyThread, url_of

PATH = b"/v2/keys/a"
#: More than a connection reads ahead, so that the end of the input is not read either.
LARGE = b"value=" + b"x" * (BUFFERED_BYTES_MAX + 300_000)


@pytest.fixture
def impatient(monkeypatch):
    """Every request is old enough for a closed socket to count."""
    monkeypatch.setattr(tcp_options, "HALF_CLOSE_WAIT_S", 0, raising=False)


def wait_for(condition):
    wait_until(condition, DEADLINE_S, "the server's state")


def send(server, data):
    """Return the connection of a request, once the server has begun it."""
    count = server.server.serving_count
    sock = connect(server.port)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 20)
    sock.sendall(data)
    wait_for(lambda: server.server.serving_count > count)
    return sock


def check_that_nothing_is_left(server):
    wait_for(lambda: not server.server.connection_count)
    assert get_key(server.port)[0] == 404
    assert server.errors == []


def test_a_starting_member_forgets_a_request_at_once():
    with ServerThread(is_ready=False) as server:
        with send(server, put(b"/v2/keys/b", b"value=1")) as staying:
            send(server, put(PATH, b"value=1")).close()
            wait_for(lambda: server.server.connection_count == 1)
            server.call(server.server.set_ready)
            assert read_response(staying).startswith(b"HTTP/1.1 201 ")
        check_that_nothing_is_left(server)


@pytest.mark.parametrize("method", [b"DELETE", b"PUT", b"POST"])
def test_a_starting_member_does_not_take_a_write_without_a_body_for_a_read(monkeypatch, method):
    monkeypatch.setattr(tcp_options, "PROMPT_EOF_S", 1000)
    with ServerThread(is_ready=False) as server, send(server, request(method, PATH)) as sock:
        held = server.server._held
        sock.shutdown(socket.SHUT_WR)
        wait_for(lambda: server.call(lambda: all(one.connection.is_half_closed for one in held)))
        assert not held
        server.call(server.server.set_ready)
        assert read_all(sock) == b""


def test_a_starting_member_keeps_the_read_of_a_client_that_half_closes_at_once(monkeypatch):
    monkeypatch.setattr(tcp_options, "PROMPT_EOF_S", 1000)
    with ServerThread(is_ready=False) as server, send(server, request()) as sock:
        sock.shutdown(socket.SHUT_WR)
        wait_for(lambda: all(one.connection.is_half_closed for one in server.server._held))
        server.call(server.server.set_ready)
        assert read_all(sock).startswith(b"HTTP/1.1 200 ")


def test_the_v2_proxy_does_not_keep_a_write_at_a_starting_member(monkeypatch):
    monkeypatch.setattr("etcdpy.server.proxy.v2.relay.HALF_CLOSED_S_MAX", 0, raising=False)
    with ServerThread(is_ready=False) as server, ProxyThread([url_of(server.port)]) as proxy:

        def has_write():
            return server.call(lambda: any(one.head.method == "PUT" for one in server.server._held))

        with connect(proxy.port) as sock:
            sock.sendall(put(PATH, b"value=1"))
            wait_for(has_write)
        wait_for(lambda: not has_write())
        server.call(server.server.set_ready)
        assert get_key(server.port)[0] == 404


@pytest.mark.usefixtures("impatient")
def test_a_starting_member_drops_a_write_whose_body_it_had_not_read():
    with ServerThread(is_ready=False) as server:
        with send(server, put(b"/v2/keys/b", LARGE)) as staying:
            send(server, put(PATH, LARGE)).close()
            server.call(server.server.set_ready)
            assert read_all(staying).startswith(b"HTTP/1.1 201 ")
        check_that_nothing_is_left(server)


@pytest.mark.usefixtures("impatient")
def test_a_write_that_has_waited_for_memory_is_dropped():
    with ServerThread() as server:
        http, form = server.server, LARGE[:300_000]  # the kernel must hold what is not read
        http.large_requests = server.call(lambda: LargeRequests(http.loop, len(form)))
        with send(server, put(b"/v2/keys/b", form)[:-1]) as first:
            send(server, put(PATH, form)).close()
            first.sendall(b"x")
            read_all(first)
        check_that_nothing_is_left(server)


@pytest.mark.interpreted
@pytest.mark.parametrize("has_left", [True, False])
def test_a_write_whose_password_check_takes_long_is_dropped(monkeypatch, has_left):
    with ServerThread() as server:
        checked = server.call(asyncio.Event)
        authorizer = server.backend.access.v2
        monkeypatch.setattr(authorizer.store, "is_enabled", lambda: True)

        async def check():
            await checked.wait()
            return FULL_GRANT

        monkeypatch.setattr(authorizer, "authorize_key", Mock(return_value=check))
        with send(server, put(PATH, b"value=1")) as sock:
            sock.shutdown(socket.SHUT_WR)
            monkeypatch.setattr(tcp_options, "HALF_CLOSE_WAIT_S", 0 if has_left else 1000, False)
            server.call(checked.set)
            assert bool(read_all(sock)) != has_left
        assert (server.backend.tree.find_node(b"/1/a") is None) == has_left


@pytest.mark.usefixtures("impatient")
def test_a_write_that_has_waited_in_the_kernels_queue_is_dropped():
    with ServerThread() as server:
        server.call(lambda: server.server.set_connections_max(1))
        with connect(server.port):
            wait_for(lambda: server.server.full_count)
            with connect(server.port) as sock:
                sock.sendall(put(PATH, b"value=1"))
        assert get_key(server.port)[0] == 404


def send_and_reset(sock, stopped_s=0.6):
    with sock:
        sock.sendall(put(PATH, b"value=1"))
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    time.sleep(stopped_s)  # by the kernel's clock


def test_a_running_member_applies_a_write_whose_client_closes_at_once(monkeypatch):
    monkeypatch.setattr(tcp_options, "HALF_CLOSE_WAIT_S", 1000)
    monkeypatch.setattr(tcp_options, "RESET_WAIT_S", 1000)
    with ServerThread() as server:
        server.call(lambda: send_and_reset(connect(server.port), 0))
        wait_until(lambda: get_key(server.port)[0] == 200, DEADLINE_S, "the write")


def test_a_stopped_member_drops_a_write_whose_new_connection_was_reset():
    with ServerThread() as server:
        server.call(lambda: send_and_reset(connect(server.port)))  # the server's loop stands still
        get_key(server.port)  # connections are accepted in order
        check_that_nothing_is_left(server)


@pytest.mark.parametrize("end", ["reset", "closed long ago", "half-closed just now"])
def test_a_stopped_member_drops_a_write_on_a_reused_connection_if_its_client_left(monkeypatch, end):
    monkeypatch.setattr(tcp_options, "HALF_CLOSE_WAIT_S", 0 if end == "closed long ago" else 1000)
    with ServerThread() as server, connect(server.port) as sock:
        sock.sendall(request(is_last=False))
        read_response(sock)

        def stand_still():
            clock = server.server.read_budget.clock
            server.server.read_budget.clock = lambda: clock() + 1
            if end == "reset":
                send_and_reset(sock)
            else:
                sock.sendall(put(PATH, b"value=1"))
                sock.shutdown(socket.SHUT_WR)

        server.call(stand_still)
        if end == "half-closed just now":
            assert read_all(sock).startswith(b"HTTP/1.1 201 ")
        else:
            check_that_nothing_is_left(server)


def test_a_client_that_half_closes_at_once_is_served_from_the_kernels_queue(monkeypatch):
    monkeypatch.setattr(tcp_options, "HALF_CLOSE_WAIT_S", 1000, raising=False)
    with ServerThread() as server, ExitStack() as stack:
        server.call(lambda: server.server.set_connections_max(1))
        with connect(server.port):
            wait_for(lambda: server.server.full_count)
            sock = stack.enter_context(connect(server.port))
            sock.sendall(put(PATH, b"value=1"))
            sock.shutdown(socket.SHUT_WR)
        assert read_all(sock).startswith(b"HTTP/1.1 201 ")


@pytest.mark.parametrize(
    "last",
    [
        pytest.param(None, id="closed"),
        pytest.param(frames.frame(frames.RST_STREAM, 0, b"\0\0\0\1", b"\0\0\0\x08"), id="reset"),
        pytest.param(bytes(HELD_BYTES_MAX), id="too much"),
    ],
)
def test_a_starting_member_forgets_a_grpc_call(last):
    services = Services()
    with ServerThread(grpc=GrpcConfig(services.by_path()), is_ready=False) as server:
        with connect(server.port) as staying, connect(server.port) as leaving:
            Caller(staying).begin(LATE, b"staying")
            Caller(leaving, portion_bytes=5).begin(LATE, b"leaving")
            wait_for(lambda: server.server.connection_count == 2)
            if last is None:
                leaving.close()
            else:
                leaving.sendall(last)
            wait_for(lambda: server.server.connection_count == 1)
            server.call(server.server.set_ready)
            wait_for(lambda: services.late.messages)
        assert services.late.messages == [b"staying"]
