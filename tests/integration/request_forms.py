"""The forms in which an HTTP request can arrive. Each takes its own path through a member.

A form is a function that sends a request, and returns the status and the start of the body.
"""

import socket
from contextlib import suppress
from http.client import HTTPResponse
from typing import NamedTuple

from websockets.sync.client import connect as connect_websocket

from tests.harness.certificates import client_context
from tests.harness.deadlines import DEADLINE_S
from tests.harness.http2 import Http2Client
from tests.harness.raw_http import connect, get_key

LARGE_BYTES = 300_000  # a form of this size is parsed in a thread


class Request(NamedTuple):
    port: int
    method: str
    target: str
    headers: dict[str, str]
    body: bytes

    def head(self, *lines, version="1.1"):
        fields = [f"{name}: {value}" for name, value in self.headers.items()]
        start = f"{self.method} {self.target} HTTP/{version}"
        return "\r\n".join([start, "Host: 127.0.0.1", *fields, *lines, "", ""]).encode()

    @property
    def length(self):
        return f"Content-Length: {len(self.body)}"


def _finish(sock, request, data):
    with sock, HTTPResponse(sock, method=request.method) as response:
        with suppress(ConnectionError):  # a rejection need not wait for the body
            sock.sendall(data)
        response.begin()
        start = response.readline() if response.status == 200 else response.read()
        return response.status, start.decode(errors="replace")


def short(request, version="1.1"):
    head = request.head(request.length, version=version)
    return _finish(connect(request.port), request, head + request.body)


def http_1_0(request):
    return short(request, "1.0")


def large(request):
    return short(request._replace(body=request.body and request.body.ljust(LARGE_BYTES)))


def late(request):
    sock = connect(request.port)
    sock.sendall(request.head(request.length))
    get_key(request.port, "/version")  # lets the member read the head alone
    return _finish(sock, request, request.body)


def chunked(request):
    chunk = request.body and b"%x\r\n%b\r\n" % (len(request.body), request.body)
    head = request.head("Transfer-Encoding: chunked")
    return _finish(connect(request.port), request, head + chunk + b"0\r\n\r\n")


def expect_continue(request):
    sock = connect(request.port)
    sock.sendall(request.head(request.length, "Expect: 100-continue"))
    sock.recv(1, socket.MSG_PEEK)
    return _finish(sock, request, request.body)


def http_2(request):
    with Http2Client(request.port, client_context(None)) as client:
        reply = client.open(
            request.method, request.target, request.headers, is_last=not request.body
        )
        if request.body:
            client.send(reply, request.body)
        client.wait(lambda: reply.is_ended or b"\n" in reply.body)
        return reply.status, reply.body.decode(errors="replace")


def websocket(request):
    with connect_websocket(
        f"ws://127.0.0.1:{request.port}{request.target}",
        sock=socket.create_connection(("127.0.0.1", request.port)),
        additional_headers=request.headers,
        open_timeout=DEADLINE_S,
        close_timeout=0,
    ) as client:
        client.send(request.body.decode())
        return 101, client.recv(DEADLINE_S)
