"""A connection is used again only if the server keeps it open."""

import socket

import pytest

from etcdpy.cli.common import http1
from tests.harness.deadlines import DEADLINE_S


@pytest.mark.parametrize(
    ("head", "is_kept"),
    [
        (b"HTTP/1.1 200 OK", True),
        (b"HTTP/1.1 200 OK\r\nConnection: close", False),
        (b"HTTP/1.0 200 OK", False),
    ],
)
def test_the_response_decides_whether_the_connection_is_kept(head, is_kept, monkeypatch):
    monkeypatch.setattr(http1, "_IDLE_S_MAX", DEADLINE_S)
    server = http1.Server("a", 1, None, "a")
    keep_alive = http1.KeepAlive()
    ours, theirs = socket.socketpair()
    with ours, theirs:
        keep_alive.put(server, ours)
        sent = http1.SentRequest(server, http1.HttpRequest("GET", "/"), http1.Limits(), keep_alive)
        theirs.sendall(head + b"\r\nContent-Length: 0\r\n\r\n")
        sent.receive()
        assert (keep_alive.take(server) is ours) == is_kept


def test_a_connection_that_the_server_has_closed_is_not_used(monkeypatch):
    monkeypatch.setattr(http1, "_IDLE_S_MAX", DEADLINE_S)
    server = http1.Server("a", 1, None, "a")
    keep_alive = http1.KeepAlive()
    ours, theirs = socket.socketpair()
    keep_alive.put(server, ours)
    theirs.close()
    assert keep_alive.take(server) is None
