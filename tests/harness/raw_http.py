"""An HTTP/1 client that sends bytes unchanged to a local port, and exposes the responses' framing.

It does not clean paths or follow redirects. It reads a body strictly by the framing that its head
announces, so wrong framing is an error.
"""

import errno
import re
import socket
import ssl
from collections.abc import Mapping
from contextlib import suppress
from typing import NamedTuple, Self

from tests.harness.deadlines import DEADLINE_S

FORM_HEAD = b"Content-Type: application/x-www-form-urlencoded\r\n"
# Errors from a send or a half-close after the server has responded and closed.
_CLOSED = {errno.EPIPE, errno.ECONNRESET, errno.ENOTCONN}


class Reply(NamedTuple):
    """All bytes received until the server closed the connection."""

    data: bytes

    @property
    def status(self) -> int:
        """The status of the first response, or 0 if there is none."""
        return int(self.data.split(b" ", 2)[1]) if self.data else 0

    @property
    def body(self) -> bytes:
        return self.data.partition(b"\r\n\r\n")[2]


def connect(port: int, deadline_s: float = DEADLINE_S) -> socket.socket:
    """Return a connection with a deadline."""
    sock = socket.create_connection(("127.0.0.1", port))
    sock.settimeout(deadline_s)
    return sock


class WireError(Exception):
    """The response has invalid framing, or the connection was closed in the middle of it."""


class Head(NamedTuple):
    """The status and headers of a response, with the header names as they were sent."""

    status: int
    headers: dict[str, str]


class Wire:
    """One TCP connection, which uses TLS if a context is given."""

    def __init__(
        self,
        to: int | socket.socket,
        deadline_s: float = DEADLINE_S,
        tls: ssl.SSLContext | None = None,
    ) -> None:
        """`to` is a port, or a connected socket, which keeps its own deadline."""
        self.sock = connect(to, deadline_s) if isinstance(to, int) else to
        if tls is not None:
            self.sock = tls.wrap_socket(self.sock, server_hostname="127.0.0.1")
        self.unread = b""

    def close(self) -> None:
        self.sock.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def send(
        self,
        method: str,
        path: str,
        headers: Mapping[str, str],
        body: str | None,
        *,
        is_last: bool = True,
    ) -> None:
        """Send a request, adding Content-Length unless the headers specify the body's framing."""
        lines = [f"{method} {path} HTTP/1.1", "Host: 127.0.0.1"]
        if is_last:
            lines.append("Connection: close")
        lines += [f"{name}: {value}" for name, value in headers.items()]
        data = b"" if body is None else body.encode()
        if body is not None and "Transfer-Encoding" not in headers:
            lines.append(f"Content-Length: {len(data)}")
        self.sock.sendall(("\r\n".join(lines) + "\r\n\r\n").encode("ascii") + data)

    def read_head(self) -> Head:
        """Read a status line and headers."""
        raw = self.read_until(b"\r\n\r\n")
        first, *lines = raw.decode("latin-1").split("\r\n")
        headers = {}
        for line in lines:
            name, _, value = line.partition(": ")
            headers[name] = value
        return Head(int(first.split(" ")[1]), headers)

    def read_body(self, method: str, head: Head) -> bytes:
        """Read the body that belongs to `head`."""
        if method == "HEAD" or head.status in (204, 304):
            return b""
        if head.headers.get("Transfer-Encoding") == "chunked":
            return b"".join(iter(self.read_chunk, b""))
        return self.read_exactly(int(head.headers["Content-Length"]))

    def read_chunk(self) -> bytes:
        """Read one chunk; the empty one ends the body."""
        data = self.read_exactly(int(self.read_until(b"\r\n"), 16))
        if self.read_exactly(2) != b"\r\n":
            raise WireError("a chunk does not end where it says")
        return data

    def read_until(self, mark: bytes) -> bytes:
        """Read through `mark`, and return what precedes it."""
        while mark not in self.unread:
            self._fill()
        data, _, self.unread = self.unread.partition(mark)
        return data

    def read_exactly(self, size: int) -> bytes:
        while len(self.unread) < size:
            self._fill()
        data = self.unread[:size]
        self.unread = self.unread[size:]
        return data

    def _fill(self) -> None:
        part = self.sock.recv(1 << 18)
        if not part:
            raise WireError(f"connection closed inside a response: {self.unread!r}")
        self.unread += part


def read_all(sock: socket.socket) -> bytes:
    """Read until the server closes or resets the connection."""
    parts = []
    with suppress(ConnectionResetError):
        while part := sock.recv(1 << 20):
            parts.append(part)
    return b"".join(parts)


def read_response(sock: socket.socket) -> bytes:
    """Return the head and, if it has a Content-Length, the body of the only pending response."""
    wire = Wire(sock)
    head = wire.read_until(b"\r\n\r\n") + b"\r\n\r\n"
    if length := re.search(rb"(?i)\r\ncontent-length:(.*)", head):
        body = wire.read_exactly(int(length[1]))
        assert not wire.unread
        return head + body
    return head + wire.unread


def exchange(port: int, data: bytes, *, half_close: bool = False) -> Reply:
    """Send bytes, and return everything received until the server closes the connection."""
    with connect(port) as sock:
        try:
            sock.sendall(data)
            if half_close:
                sock.shutdown(socket.SHUT_WR)
        except OSError as error:  # the server responded and closed before everything was sent
            if error.errno not in _CLOSED:
                raise
        return Reply(read_all(sock))


def request(
    method: bytes = b"GET",
    target: bytes = b"/v2/keys/",
    headers: bytes = b"",
    body: bytes | None = None,
    *,
    is_last: bool = True,
) -> bytes:
    """Return the bytes of a request; `headers` are whole lines."""
    head = b"%b %b HTTP/1.1\r\nHost: x\r\n%b" % (method, target, headers)
    if is_last:
        head += b"Connection: close\r\n"
    if body is not None:
        head += b"Content-Length: %d\r\n" % len(body)
    return head + b"\r\n" + (body or b"")


def put(target: bytes, body: bytes, headers: bytes = b"", *, is_last: bool = True) -> bytes:
    """Return the bytes of a PUT with a form."""
    return request(b"PUT", target, FORM_HEAD + headers, body, is_last=is_last)


def ask(port: int, data: bytes, *, is_last: bool = True) -> bytes:
    """Like `exchange`, but a reset is an error. `is_last` half-closes the connection."""
    with connect(port) as sock:
        sock.sendall(data)
        if is_last:
            sock.shutdown(socket.SHUT_WR)
        return b"".join(iter(lambda: sock.recv(65536), b""))


def get_key(port: int, path: str = "/v2/keys/a", fields: str = "") -> tuple[int, bytes]:
    """Return the status and body of one GET."""
    reply = Reply(ask(port, request(b"GET", path.encode(), fields.encode()), is_last=False))
    return reply.status, reply.body


def put_key(port: int, body: bytes = b"value=1", path: str = "/v2/keys/a") -> tuple[int, bytes]:
    """Return the status and body of one PUT with a form."""
    reply = Reply(ask(port, put(path.encode(), body), is_last=False))
    return reply.status, reply.body


def unchunked(data: bytes) -> tuple[bytes, bytes, bytes]:
    """Return the head and body of a chunked response, and the bytes after it."""
    head, _, rest = data.partition(b"\r\n\r\n")
    assert b"Transfer-Encoding: chunked" in head
    body = b""
    while True:
        size, _, rest = rest.partition(b"\r\n")
        length = int(size, 16)
        if not length:
            return head, body, rest[2:]
        body += rest[:length]
        rest = rest[length + 2 :]


def small_buffer(port: int) -> socket.socket:
    """Return a connection with a small receive buffer."""
    sock = socket.socket()
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    sock.settimeout(DEADLINE_S)
    sock.connect(("127.0.0.1", port))
    return sock
