"""An HTTP/1.0 response whose length is unknown ends with a reset, unless all of it was sent."""

import json
import socket
import threading
from base64 import b64encode
from pathlib import Path

import pytest

from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member
from tests.harness.raw_http import exchange, small_buffer
from tests.server.proxy.v2.serving import ProxyThread, ScriptedMember, read_head

HEAD = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
LISTING = b"GET /v2/raw/d/ HTTP/1.0\r\n\r\n"


def read_to_end(sock: socket.socket) -> bytes:
    return b"".join(iter(lambda: sock.recv(65536), b""))


def post(path: bytes, fields: dict[str, str]) -> bytes:
    body = json.dumps(fields).encode()
    return b"POST %b HTTP/1.0\r\nContent-Length: %d\r\n\r\n%b" % (path, len(body), body)


def test_the_v2_proxy_passes_on_that_a_listing_was_cut() -> None:
    has_begun = threading.Event()

    def cut(connection: socket.socket) -> None:
        read_head(connection)
        connection.sendall(HEAD + b"4\r\na=1\n\r\n")
        has_begun.wait(DEADLINE_S)
        connection.shutdown(socket.SHUT_RDWR)

    with (
        ScriptedMember(cut) as member,
        ProxyThread([member.url]) as proxy,
        small_buffer(proxy.port) as sock,
    ):
        sock.sendall(LISTING)
        assert sock.recv(15) == b"HTTP/1.0 200 OK"
        has_begun.set()
        with pytest.raises(ConnectionResetError):
            read_to_end(sock)


@pytest.mark.parametrize("size", [4, 100_000, 8_000_000])
def test_a_whole_listing_reaches_a_slow_client_of_the_v2_proxy(size: int) -> None:
    def respond(connection: socket.socket) -> None:
        read_head(connection)
        connection.sendall(HEAD + b"%x\r\n%b\r\n0\r\n\r\n" % (size, b"v" * size))

    with (
        ScriptedMember(respond) as member,
        ProxyThread([member.url]) as proxy,
        small_buffer(proxy.port) as sock,
    ):
        sock.sendall(LISTING)
        assert read_to_end(sock).partition(b"\r\n\r\n")[2] == b"v" * size


@pytest.mark.slow
def test_a_range_is_reset_if_the_member_is_killed(tmp_path: Path) -> None:
    value = b64encode(b"v" * 1_000_000).decode()
    everything = post(b"/v3/kv/range", {"key": "AA==", "range_end": "AA=="})
    with Member(Kind.ETCDPY, tmp_path) as member:
        port = member.start().client_port
        for number in range(8):  # more than the sockets buffer
            key = b64encode(b"%d" % number).decode()
            assert exchange(port, post(b"/v3/kv/put", {"key": key, "value": value})).status == 200
        with small_buffer(port) as sock:
            sock.sendall(everything)
            assert len(json.loads(read_to_end(sock).partition(b"\r\n\r\n")[2])["kvs"]) == 8
        with small_buffer(port) as sock:
            sock.sendall(everything)
            assert sock.recv(15) == b"HTTP/1.0 200 OK"
            member.kill()
            with pytest.raises(ConnectionResetError):
                read_to_end(sock)
