"""Clients that do not read, and the backpressure on their member, over real sockets."""

import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from etcdpy.http.http1 import connection
from etcdpy.http.overload.limit_tracking import Limit
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until
from tests.harness.raw_http import get_key
from tests.server.proxy.v2.serving import ProxyThread, ScriptedMember, read_head

GET = b"GET /v2/keys/a HTTP/1.1\r\nHost: x\r\n\r\n"
METRICS = b"GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n"
BODY = b"x" * 300_000
#: A transport pauses writing at this buffer size.
FULL_BYTES = 64 * 1024
#: The size of one read by the event loop. A little more than that may be buffered.
READ_BYTES = 256_000
NARROW_BYTES = 4096


def response_with(body: bytes, fields: bytes = b"") -> bytes:
    return b"HTTP/1.1 200 OK\r\n%bContent-Length: %d\r\n\r\n%b" % (fields, len(body), body)


class FixedResponse:
    """A member's script that sends the same response to each request."""

    def __init__(self, response: bytes) -> None:
        self._response = response

    def __call__(self, connection: socket.socket) -> None:
        while True:
            read_head(connection)
            connection.sendall(self._response)


@contextmanager
def narrow(proxy: ProxyThread) -> Iterator[socket.socket]:
    """Return a connection with a small kernel buffer."""
    proxy.socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, NARROW_BYTES)
    with socket.socket() as sock:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, NARROW_BYTES)
        sock.settimeout(DEADLINE_S)
        sock.connect(("127.0.0.1", proxy.port))
        yield sock


def held_bytes(proxy: ProxyThread) -> int:
    """Return the number of bytes waiting to be sent on all connections."""

    def count() -> int:
        transports = [connection.transport for connection in proxy.server._connections]
        return sum(t.get_write_buffer_size() for t in transports if t is not None)

    return proxy.call(count)


def wait_until_full(proxy: ProxyThread) -> None:
    """Wait until a client's transport pauses writing. Its buffer may have shrunk again by then."""

    def is_any() -> bool:
        return any(connection.is_writing_paused for connection in proxy.server._connections)

    wait_until(lambda: proxy.call(is_any), DEADLINE_S, "the client's buffer is full")


def receive(client: socket.socket) -> bytes:
    """Return everything received until the connection closes."""
    got = bytearray()
    while part := client.recv(NARROW_BYTES):
        got += part
    return bytes(got)


def test_a_connection_that_waited_for_a_slow_client_serves_the_next_one() -> None:
    first, last = response_with(b"x" * READ_BYTES), b"y" * (FULL_BYTES + READ_BYTES // 8)
    first = first.replace(b"%d" % READ_BYTES, b"%d" % (READ_BYTES + len(last)))
    is_full = threading.Event()
    is_whole = threading.Event()

    def script(connection: socket.socket) -> None:
        read_head(connection)
        connection.sendall(first)
        is_full.wait(DEADLINE_S)
        connection.sendall(last)  # one read, which fills the client again
        is_whole.set()
        while True:
            read_head(connection)
            connection.sendall(response_with(b"ok"))

    with ScriptedMember(script) as member, ProxyThread([member.url]) as proxy:
        with narrow(proxy) as slow:
            slow.sendall(GET)
            wait_until_full(proxy)
            is_full.set()
            assert is_whole.wait(DEADLINE_S)
            left = len(first + last)
            while left > 0:
                left -= len(slow.recv(NARROW_BYTES))
            assert get_key(proxy.port) == (200, b"ok")
        assert member.connections_count == 1
        assert proxy.errors == []


def test_no_request_is_read_from_a_client_that_does_not_read_its_responses() -> None:
    count = 300
    with ProxyThread([]) as proxy, narrow(proxy) as slow:
        slow.sendall(METRICS * count)
        slow.shutdown(socket.SHUT_WR)
        wait_until_full(proxy)
        assert held_bytes(proxy) < 2 * FULL_BYTES
        assert receive(slow).count(b"HTTP/1.1 200 OK") == count
        assert proxy.errors == []


def test_at_most_one_response_is_buffered_for_a_client_that_does_not_read() -> None:
    with (
        ScriptedMember(FixedResponse(response_with(BODY))) as member,
        ProxyThread([member.url]) as proxy,
        narrow(proxy) as slow,
    ):
        slow.sendall(GET * 20)
        wait_until_full(proxy)
        for _ in range(5):
            assert get_key(proxy.port)[0] == 200
        assert held_bytes(proxy) < FULL_BYTES + len(BODY) + NARROW_BYTES
        slow.shutdown(socket.SHUT_WR)
        assert receive(slow).count(b"x") == 20 * len(BODY)
        assert proxy.errors == []


def test_a_member_is_paused_even_if_the_head_alone_fills_the_clients_buffer() -> None:
    large = response_with(b"x" * (32 << 20), b"X-Large: %b\r\n" % BODY)
    is_large = threading.Event()

    def script(connection: socket.socket) -> None:
        while True:
            read_head(connection)
            connection.sendall(response_with(BODY) if is_large.is_set() else large)

    with (
        ScriptedMember(script) as member,
        ProxyThread([member.url]) as proxy,
        narrow(proxy) as slow,
    ):
        slow.sendall(GET)
        wait_until_full(proxy)
        is_large.set()
        for _ in range(20):
            assert get_key(proxy.port)[0] == 200
        assert held_bytes(proxy) < len(BODY) + 3 * READ_BYTES


def test_a_client_that_never_reads_is_disconnected() -> None:
    with ProxyThread([], send_timeout_ms=100) as proxy, narrow(proxy) as slow:
        slow.sendall(METRICS * 300)
        reached = proxy.members.stats.reached
        wait_until(
            lambda: reached[Limit.SEND_TIMEOUT] == 1, DEADLINE_S, "the client is disconnected"
        )
        wait_until(lambda: not proxy.server._connections, DEADLINE_S, "it is forgotten")
        _, body = get_key(proxy.port, "/metrics")
        assert b'etcdpy_limit_reached_total{flag="send-timeout"} 1\n' in body


def test_the_last_response_reaches_a_client_however_slow_it_is(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(connection, "LINGER_S", 0.001)
    response = response_with(b"x" * 4 * READ_BYTES)
    with (
        ScriptedMember(FixedResponse(response)) as member,
        ProxyThread([member.url]) as proxy,
        narrow(proxy) as slow,
    ):
        slow.sendall(GET.replace(b"\r\n\r\n", b"\r\nConnection: close\r\n\r\n"))
        assert receive(slow).count(b"x") == 4 * READ_BYTES
