"""A minimal HTTP/1.1 client with one connection per request. `http.client` is slow to import.

Source: spec/v2/etcdctl2.md sections 1 and 2, for the error texts.
"""

import os
import socket
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import NamedTuple

from etcdpy.base.go.os_errors import describe_dial
from etcdpy.base.lazy import ssl
from etcdpy.base.lookups import LookupTimeoutError, address_of, start_lookup

_READ_BYTES = 256 * 1024
_HEAD_BYTES_MAX = 1024 * 1024
_NO_CONTENT = 204


class HttpError(Exception):
    """No response was received. The error message is the same as in Go's HTTP client."""

    def __init__(
        self, text: str, *, is_timeout: bool = False, is_network_error: bool = False
    ) -> None:
        super().__init__(text)
        self.is_timeout = is_timeout
        self.is_network_error = is_network_error


class Server(NamedTuple):
    """A server's address. `tls` is None for plain HTTP."""

    host: str
    port: int
    tls: "ssl.SSLContext | None"


class Response(NamedTuple):
    """An HTTP response. Header names are lowercase."""

    status: int
    headers: dict[str, str]
    body: bytes


class Deadlines(NamedTuple):
    """The deadlines for the headers and for the whole response, on the monotonic clock."""

    head_deadline_s: float | None = None
    end_deadline_s: float | None = None


def send_request(server: Server, request: bytes, deadlines: Deadlines) -> Response:
    """Send a request and read the response. Raises: HttpError."""
    with _sent(server, request, deadlines.head_deadline_s) as reader:
        status, headers = _read_head(reader)
        reader.deadline_s = deadlines.end_deadline_s
        return Response(status, headers, b"".join(_read_body(reader, status, headers)))


def download(
    server: Server, request: bytes, silence_s: float, write: Callable[[bytes], object]
) -> int:
    """Send a request, pass the response body to `write` in pieces, and return the status.

    Raises: HttpError, also if the server sends nothing for `silence_s`.
    """
    with _sent(server, request, time.monotonic() + silence_s) as reader:
        status, headers = _read_head(reader)
        for piece in _read_body(reader, status, headers):
            write(piece)
            reader.deadline_s = time.monotonic() + silence_s
        return status


@contextmanager
def _sent(server: Server, request: bytes, deadline_s: float | None) -> Iterator["_Reader"]:
    """Send a request, and provide the reader of its response. Raises: HttpError."""
    with _connect(server, deadline_s) as connection:
        try:
            connection.sendall(request)
            yield _Reader(connection, deadline_s)
        except TimeoutError:
            raise HttpError("i/o timeout", is_timeout=True) from None
        except (ConnectionError, ssl.SSLError):
            raise HttpError("EOF") from None


def _connect(server: Server, deadline_s: float | None) -> socket.socket:
    """Connect to the first of the host's addresses that works. Raises: HttpError."""
    first: HttpError | None = None
    try:
        found = start_lookup(server.host).wait(_remaining_s(deadline_s))
    except OSError as error:
        is_timeout = isinstance(error, LookupTimeoutError | TimeoutError)
        text = f"dial tcp: lookup {server.host}: {'i/o timeout' if is_timeout else 'no such host'}"
        raise HttpError(text, is_timeout=is_timeout, is_network_error=True) from None
    for family, address in (address_of(ip, server.port) for ip in found):
        plain = socket.socket(family)
        try:
            plain.settimeout(_remaining_s(deadline_s))
            plain.connect(address)
            plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            return _secure(plain, server)
        except HttpError:
            plain.close()
            raise
        except OSError as error:
            plain.close()
            host = f"[{address[0]}]" if family == socket.AF_INET6 else address[0]
            first = first or HttpError(
                describe_dial(f"{host}:{server.port}", error),
                is_timeout=isinstance(error, TimeoutError),
                is_network_error=True,
            )
    assert first is not None
    raise first


def _secure(plain: socket.socket, server: Server) -> socket.socket:
    """Start TLS if it is configured. Raises: HttpError if the handshake fails; OSError."""
    if server.tls is None:
        return plain
    try:
        return server.tls.wrap_socket(plain, server_hostname=server.host.removesuffix("."))
    except ssl.SSLCertVerificationError as error:
        is_unknown = "certificate" in error.verify_message
        text = "certificate signed by unknown authority" if is_unknown else error.verify_message
        raise HttpError(f"x509: {text}") from None
    except (ssl.SSLError, ConnectionError) as error:
        if isinstance(error, TimeoutError):
            raise
        raise HttpError("EOF") from None


class _Reader:
    """A buffered reader for a connection. Its deadline can change between reads."""

    def __init__(self, connection: socket.socket, deadline_s: float | None) -> None:
        self._connection = connection
        self._data = bytearray()
        self.deadline_s = deadline_s

    def until(self, mark: bytes) -> bytes:
        """Read up to `mark` and return the bytes before it. Raises: HttpError, OSError."""
        at = 0
        while (found := self._data.find(mark, at)) < 0:
            at = max(0, len(self._data) - len(mark))
            if at > _HEAD_BYTES_MAX:
                raise HttpError("net/http: server response headers exceeded 1048576 bytes; aborted")
            if not self._read_more():
                raise HttpError("unexpected EOF" if self._data else "EOF")
        before = bytes(self._data[:found])
        del self._data[: found + len(mark)]
        return before

    def exactly(self, count: int) -> Iterator[bytes]:
        """Yield exactly `count` bytes in pieces. Raises: HttpError, OSError."""
        while count > 0:
            if not self._data and not self._read_more():
                raise HttpError("unexpected EOF")
            taken = bytes(self._data[:count])
            del self._data[:count]
            count -= len(taken)
            yield taken

    def rest(self) -> Iterator[bytes]:
        """Yield pieces until the connection closes. Raises: OSError."""
        while self._data or self._read_more():
            yield from self.exactly(len(self._data))

    def _read_more(self) -> bool:
        self._connection.settimeout(_remaining_s(self.deadline_s))
        data = self._connection.recv(_READ_BYTES)
        self._data += data
        return bool(data)


def _read_head(reader: _Reader) -> tuple[int, dict[str, str]]:
    """Return the status and the headers. Raises: HttpError, OSError."""
    first, *lines = reader.until(b"\r\n\r\n").decode("latin-1").split("\r\n")
    version, _, rest = first.partition(" ")
    if not version.startswith("HTTP/1.") or not rest[:3].isdigit():
        raise HttpError(f'net/http: HTTP/1.x transport connection broken: malformed "{first}"')
    fields = (line.partition(":") for line in lines)
    return int(rest[:3]), {name.lower(): value.strip() for name, _, value in fields}


def _read_body(reader: _Reader, status: int, headers: dict[str, str]) -> Iterator[bytes]:
    """Yield the pieces of a body with any of HTTP's three framings. Raises: HttpError, OSError."""
    if status == _NO_CONTENT:
        return
    if headers.get("transfer-encoding", "").lower() == "chunked":
        while size := _number(reader.until(b"\r\n").partition(b";")[0], 16):
            yield from reader.exactly(size)
            b"".join(reader.exactly(2))
    elif "content-length" in headers:
        yield from reader.exactly(_number(headers["content-length"].encode(), 10))
    else:
        yield from reader.rest()


def _number(text: bytes, base: int) -> int:
    """Parse a body or chunk length. Raises: HttpError."""
    try:
        return int(text, base)
    except ValueError:
        raise HttpError("invalid length in the response") from None


def _remaining_s(deadline_s: float | None) -> float | None:
    """Return the seconds until the deadline. Raises: TimeoutError if it has passed."""
    if deadline_s is None:
        return None
    left_s = deadline_s - time.monotonic()
    if left_s <= 0:
        raise TimeoutError
    return left_s


def escape(text: str, also: str = "") -> str:
    """Percent-encode everything except ASCII letters, digits, `-_.~` and the characters in
    `also`.
    """
    return "".join(
        chr(byte)
        if chr(byte).isascii() and (chr(byte).isalnum() or chr(byte) in f"-_.~{also}")
        else f"%{byte:02X}"
        for byte in os.fsencode(text)
    )
