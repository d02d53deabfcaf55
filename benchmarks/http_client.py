"""An HTTP/1.1 client that takes little CPU time, and checks the status of every response."""

import socket
import ssl
from collections.abc import Mapping
from typing import NamedTuple

from tests.harness.process import ServerError

DEADLINE_S = 60.0
_HOST = "127.0.0.1"
_READ_BYTES = 1 << 16  # more than a TLS record, so that no decrypted bytes stay unread


class Request(NamedTuple):
    """An HTTP request."""

    path: str
    body: bytes = b""
    method: str = "POST"


def require(is_success: object, response: object) -> None:
    """Raise ServerError unless a response is the expected one."""
    if not is_success:
        raise ServerError(f"unexpected response: {response!r:.500}")


class HttpClient:
    """A connection with one request in flight."""

    def __init__(self, port: int, tls: ssl.SSLContext | None, headers: Mapping[str, str]) -> None:
        self.socket = socket.create_connection((_HOST, port), DEADLINE_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls is not None:
            tls.set_alpn_protocols(["http/1.1"])
            self.socket = tls.wrap_socket(self.socket, server_hostname=_HOST)
        self._headers = headers
        self._unread = b""

    def call(self, request: Request) -> bytes:
        self.send(request)
        while (body := self.receive()) is None:
            pass
        return body

    def close(self) -> None:
        self.socket.close()

    def _read(self) -> bytes:
        data = self.socket.recv(_READ_BYTES)
        require(data, "the connection was closed")
        return data

    def send(self, request: Request) -> None:
        others = "".join(f"{name}: {value}\r\n" for name, value in self._headers.items())
        head = (
            f"{request.method} {request.path} HTTP/1.1\r\nHost: {_HOST}\r\n{others}"
            "Content-Type: application/x-www-form-urlencoded\r\n"
            f"Content-Length: {len(request.body)}\r\n\r\n"
        )
        self.socket.sendall(head.encode() + request.body)

    def receive(self) -> bytes | None:
        self._unread += self._read()
        head, is_complete, rest = self._unread.partition(b"\r\n\r\n")
        if not is_complete:
            return None
        require(head.startswith(b"HTTP/1.1 20"), self._unread)
        if length := head.lower().partition(b"\r\ncontent-length:")[2]:
            body = rest if len(rest) == int(length.split()[0]) else None
        else:
            body, rest = _join_chunks(rest)
            body = body if rest.startswith(b"0\r\n") and rest.endswith(b"\r\n\r\n") else None
        if body is not None:
            self._unread = b""
        return body


def _join_chunks(data: bytes) -> tuple[bytes, bytes]:
    """Return the content of the complete chunks before the final one, and the remaining bytes."""
    parts = []
    at = 0
    while (line_end := data.find(b"\r\n", at)) >= 0:
        size = int(data[at:line_end], 16)
        end = line_end + 2 + size
        if not size or end + 2 > len(data):
            break
        parts.append(data[line_end + 2 : end])
        at = end + 2
    return b"".join(parts), data[at:]
