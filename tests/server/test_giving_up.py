"""A client that gives up on a waiting request costs no descriptor, whichever way it came.

The backend has no quorum and no timeout, so nothing else would ever close these connections.
"""

import asyncio
import socket
import time

import pytest

from etcdpy.base.system import tcp_options
from etcdpy.http.http1.connection import LAST_RESPONSE_S
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until
from tests.harness.raw_http import connect, read_all, request
from tests.http.server import ServerThread
from tests.server.proxy.v2.serving import ProxyThread, url_of
from tests.server.waiting_requests import REQUESTS


@pytest.fixture
def server():
    with ServerThread() as server:
        yield server
    assert server.errors == []


@pytest.fixture
def held(server, monkeypatch):
    """The reads and writes that wait for the quorum."""
    waiting = []

    def wait_for_ever(*_):
        waiting.append(asyncio.get_running_loop().create_future())
        return waiting[-1]

    backend = server.backend
    monkeypatch.setattr(backend, "is_current", lambda: False)
    monkeypatch.setattr(backend, "linearize", waiting.append)
    monkeypatch.setattr(backend, "submit", lambda _, write, __: waiting.append(write))
    monkeypatch.setattr(backend, "linearized", wait_for_ever)
    monkeypatch.setattr(backend, "propose", wait_for_ever)
    return waiting


def give_up(port, held):
    sockets = [connect(port) for _ in REQUESTS]
    for sock, data in zip(sockets, REQUESTS, strict=True):
        sock.sendall(data)
    wait_until(lambda: len(held) == len(REQUESTS), DEADLINE_S, "all requests wait")
    time.sleep(2 * tcp_options.PROMPT_EOF_S)  # by the kernel's clock
    for sock in sockets:
        sock.close()


def test_a_member_closes_the_connection(server, held):
    give_up(server.port, held)
    wait_until(lambda: not server.server.connection_count, DEADLINE_S, "all are closed")


def test_the_v2_proxy_and_its_member_close_their_connections(server, held, monkeypatch):
    monkeypatch.setattr("etcdpy.server.proxy.v2.relay.HALF_CLOSED_S_MAX", 1000)
    with ProxyThread([url_of(server.port)]) as proxy:
        give_up(proxy.port, held)
        wait_until(lambda: not proxy.server.connection_count, DEADLINE_S, "the proxy has closed")
        wait_until(lambda: not server.server.serving_count, DEADLINE_S, "the member has closed")


def test_a_starting_member_closes_the_connection_of_a_read():
    with ServerThread(is_ready=False) as server:
        with connect(server.port) as sock:
            sock.sendall(request())
            wait_until(lambda: server.server.serving_count, DEADLINE_S, "the read waits")
            time.sleep(2 * tcp_options.PROMPT_EOF_S)
        wait_until(lambda: not server.server.connection_count, DEADLINE_S, "it is closed")


def test_a_client_that_half_closes_at_once_gets_a_late_response(server, held):
    with connect(server.port) as sock:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)  # the EOF leaves with the request
        sock.sendall(request(b"GET", b"/v2/keys/"))
        sock.shutdown(socket.SHUT_WR)
        wait_until(lambda: held, DEADLINE_S, "the read waits")
        time.sleep(2 * (tcp_options.PROMPT_EOF_S + LAST_RESPONSE_S))
        server.call(lambda: held.pop().set_result(0))
        assert read_all(sock).startswith(b"HTTP/1.1 200 ")


def test_a_long_pipeline_that_is_half_closed_at_once_gets_all_responses(server, held, monkeypatch):
    """As with `nc -N < FILE`, the EOF is read long after it has arrived."""
    monkeypatch.setattr(server.server.read_budget, "clock", lambda: 0.0)  # the server never stalls
    slow = request(b"GET", b"/v2/keys/", is_last=False)
    quick = request(b"GET", b"/version", b"Padding: %b\r\n" % (b"x" * 1000), is_last=False)
    with connect(server.port) as sock:
        sock.sendall(slow + quick * 80 + slow)
        sock.shutdown(socket.SHUT_WR)
        for _ in range(2):
            wait_until(lambda: held, DEADLINE_S, "a read waits")
            time.sleep(2 * (tcp_options.PROMPT_EOF_S + LAST_RESPONSE_S))
            server.call(lambda: held.pop().set_result(0))
        assert read_all(sock).count(b"HTTP/1.1 200 ") == 82


def test_the_delay_of_an_eof_does_not_depend_on_when_it_is_read():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        with socket.create_connection(listener.getsockname()) as client:
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
            client.sendall(b"request")
        accepted, _ = listener.accept()
        with accepted:
            time.sleep(2 * tcp_options.PROMPT_EOF_S)
            assert tcp_options.find_eof_delay_s(accepted) < tcp_options.PROMPT_EOF_S
