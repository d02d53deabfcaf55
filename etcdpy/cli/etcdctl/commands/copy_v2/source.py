"""Reads a v2 subtree with one request, which gives a consistent view of it.

The v2 API has no pagination. The response goes to a temporary file, so that it need not fit in
memory and the server need not wait while the keys are written.
"""

import json
import os
import posixpath
import tempfile
import time
from binascii import b2a_base64
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from io import TextIOWrapper
from typing import Final, NamedTuple, TextIO

from etcdpy.base.lazy import ssl
from etcdpy.cli.etcdctl.commands.copy_v2.listing import Expiry, Node, earliest, read_nodes
from etcdpy.cli.etcdctl.errors import NO_CONNECTION, NOT_FOUND, CtlError
from etcdpy.cli.etcdctl.output.terminal import printable
from etcdpy.cli.etcdctl.v2.http1 import HttpError, Server, download, escape
from etcdpy.http.grpc.endpoints import Endpoint, context_for

_OK: Final = 200
_UNAUTHORIZED: Final = 401
_NO_ROUTE: Final = 404
_SERVER_ERROR: Final = 500
_MISSING_CODES: Final = (100, 104)  # "Key not found" and "Not a directory"
_ERROR_CHARS_MAX: Final = 64 * 1024


class DeniedError(CtlError):
    """The v2 API rejected the credentials, or they lack the permission."""


class ServerClock:
    """A lower limit for the time on the v2 server's clock, which may differ from the local one.

    A lease whose TTL is counted from this time cannot end before the v2 key does.
    """

    def __init__(self) -> None:
        self._received_s = time.monotonic()
        self._server_s = float("-inf")  # no later than the server's time at `_received_s`

    def learn(self, expiry: Expiry) -> None:
        """Use a TTL that the server sent before this object was created. It was rounded up."""
        self._server_s = max(self._server_s, expiry.time_s - expiry.ttl_s)

    def now_s(self) -> float:
        """Return the time, which is at most a second plus the download time behind."""
        return self._server_s + time.monotonic() - self._received_s


class Source(NamedTuple):
    """The v2 API of a cluster. `login` is `name:password` or empty."""

    endpoints: list[Endpoint]
    tls: "ssl.SSLContext | None"
    login: str
    silence_s: float

    def find_inherited_expiry(self, path: str, warn: Callable[[str], None]) -> Expiry | None:
        """Return when the directories above `path` expire. Raises: CtlError."""
        expiry = None
        while (path := posixpath.dirname(path)) != "/":
            try:
                with self._get(path, "quorum=true") as file:
                    expiry = earliest(expiry, next(_nodes(file, None)).expiry)
            except DeniedError:
                warn(f"no permission to read {printable(path)}: if it has a TTL, that is ignored")
        return expiry

    def has_auth(self) -> bool:
        """Return whether the first endpoint that responds has v2 authentication enabled."""
        for endpoint in self.endpoints:
            body = bytearray()
            with suppress(HttpError, ValueError, LookupError, TypeError):
                self._download(endpoint, "/v2/auth/enable", body.extend)
                return bool(json.loads(body)["enabled"])
        return False

    @contextmanager
    def subtree(self, path: str, inherited: Expiry | None) -> Iterator[Iterator[Node]]:
        """Download the subtree at `path`, and provide its nodes. Raises: CtlError."""
        with self._get(path, "quorum=true&recursive=true") as file:
            yield _nodes(file, inherited)

    @contextmanager
    def _get(self, path: str, query: str) -> Iterator[TextIO]:
        """Provide the body of the first successful response. Raises: CtlError."""
        # A permission for `/app/*` covers `/app/` but not `/app`.
        target = f"/v2/keys{escape(path.rstrip('/'), '/')}/?{query}"
        failures, was_reached = [], False
        for endpoint in self.endpoints:
            with TextIOWrapper(tempfile.TemporaryFile(), "utf-8", newline="") as file:
                try:
                    status = self._download(endpoint, target, file.buffer.write)
                except HttpError as error:
                    failures.append(f"{endpoint.authority}: {error}")
                    continue
                was_reached = True
                file.seek(0)
                if status == _OK:
                    yield file
                    return
                failure = _error_of(status, file, path)
                if status < _SERVER_ERROR:
                    raise failure
                failures.append(f"{endpoint.authority}: {failure}")
        text = f"cannot read from the v2 API: {'; '.join(failures)}"
        raise CtlError(text) if was_reached else CtlError(text, NO_CONNECTION)

    def _download(self, endpoint: Endpoint, target: str, write: Callable[[bytes], object]) -> int:
        head = f"GET {target} HTTP/1.1\r\nHost: {endpoint.authority}\r\nConnection: close\r\n"
        if self.login:
            token = b2a_base64(os.fsencode(self.login), newline=False).decode()
            head += f"Authorization: Basic {token}\r\n"
        context = context_for(endpoint, self.tls)
        if context is not None:
            context.set_alpn_protocols(["http/1.1"])
        try:
            server = Server(endpoint.host, endpoint.port, context)
            return download(server, f"{head}\r\n".encode(), self.silence_s, write)
        finally:
            context_for(endpoint, context)  # the v3 client shares the context, and needs HTTP/2


def _nodes(file: TextIO, inherited: Expiry | None) -> Iterator[Node]:
    try:
        yield from read_nodes(file, inherited)
    except ValueError as error:
        raise CtlError(f"the response of the v2 API is invalid: {printable(str(error))}") from None


def _error_of(status: int, file: TextIO, path: str) -> CtlError:
    """Return the error that a response reports."""
    code, message = None, f"HTTP status {status}"
    with suppress(ValueError, LookupError, TypeError):
        body = json.loads(file.read(_ERROR_CHARS_MAX))
        message, code = printable(str(body["message"])), body["errorCode"]
    if code in _MISSING_CODES:
        return CtlError(f"{printable(path)} does not exist in the v2 store", NOT_FOUND)
    if status == _UNAUTHORIZED:
        return DeniedError(
            f"the v2 API denied reading {printable(path)}: {message}. It has its own users:"
            " name one with --v2-user"
        )
    if status == _NO_ROUTE:
        return CtlError("the server does not serve the v2 API: start it with --enable-v2")
    return CtlError(f"the v2 API failed to read {printable(path)}: {message}")
