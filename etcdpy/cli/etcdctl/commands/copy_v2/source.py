"""Reads a v2 subtree with one request, which gives a consistent view of it.

The v2 API has no pagination. The response goes to a temporary file, so that it need not fit in
memory and the server need not wait while the keys are written.
"""

import json
import posixpath
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from io import TextIOWrapper
from typing import Final, TextIO

from etcdpy.cli.common.http1 import HttpError, HttpRequest, Limits, Response, escape
from etcdpy.cli.common.v2_client import AllFailedError, Failure, V2Client
from etcdpy.cli.etcdctl.commands.copy_v2.listing import (
    Expiry,
    Node,
    earliest,
    lists_hidden,
    read_nodes,
)
from etcdpy.cli.etcdctl.errors import NO_CONNECTION, NOT_FOUND, CtlError
from etcdpy.cli.etcdctl.output.terminal import printable
from etcdpy.http.grpc.endpoints import Endpoint

_OK: Final = 200
_UNAUTHORIZED: Final = 401
_NO_ROUTE: Final = 404
_MISSING_CODES: Final = (100, 104)  # "Key not found" and "Not a directory"
_ERROR_BYTES_MAX: Final = 64 * 1024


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


class Source:
    """The v2 API of a cluster, whose members may each be silent for `silence_s`."""

    def __init__(self, client: V2Client, silence_s: float) -> None:
        self.client = client
        self._limits = Limits(
            silence_s=silence_s, head_s=silence_s, body_bytes_max=_ERROR_BYTES_MAX
        )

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
        with suppress(AllFailedError, ValueError, LookupError, TypeError):
            # A lost quorum must not look like a store without authentication.
            request = HttpRequest("GET", "/v2/auth/enable?quorum=false")
            response = self.client.request(request, self._limits)
            return bool(json.loads(response.body)["enabled"])
        return False

    def find_exact_value(self, key: str) -> bytes | None:
        """Return a key's present bytes, or None if it is gone or the server lacks `/v2/raw`."""
        request = HttpRequest("GET", f"/v2/raw{escape(key, '/')}?quorum=true")
        try:
            response = self.client.request(request, self._limits._replace(body_bytes_max=None))
        except AllFailedError as error:
            raise _outage_of(error.failures, key) from None
        return response.body if response.status == _OK else None

    @contextmanager
    def subtree(
        self, path: str, inherited: Expiry | None, *, needs_hidden: bool
    ) -> Iterator[Iterator[Node]]:
        """Download the subtree at `path`, and provide its nodes. Raises: CtlError."""
        query = "quorum=true&recursive=true"
        if needs_hidden:
            query += "&hidden=true"
        with self._get(path, query) as file:
            if needs_hidden:
                _check_lists_hidden(file)
            yield _nodes(file, inherited)

    @contextmanager
    def _get(self, path: str, query: str) -> Iterator[TextIO]:
        """Provide the body of the first successful response. Raises: CtlError."""
        # A permission for `/app/*` covers `/app/` but not `/app`.
        target = f"/v2/keys{escape(path.rstrip('/'), '/')}/?{query}"
        with TextIOWrapper(tempfile.TemporaryFile(), "utf-8", newline="") as file:
            try:
                response = self.client.request(
                    HttpRequest("GET", target), self._limits, file.buffer
                )
            except AllFailedError as error:
                raise _outage_of(error.failures, path) from None
            if response.status != _OK:
                raise _error_of(response, path)
            file.seek(0)
            yield file


def _check_lists_hidden(file: TextIO) -> None:
    """Reject the listing of a directory if it may lack hidden keys. Raises: CtlError."""
    is_directory = next(_nodes(file, None)).value is None
    file.seek(0)
    if is_directory and not lists_hidden(file):
        raise CtlError(
            "nothing was copied, because the server did not list hidden keys, whose names begin"
            " with _. Pass --without-other-hidden-keys, and then copy each hidden key or directory"
            " that you need by naming it as the prefix. If the server has authentication,"
            " --v2-user may be enough"
        )
    file.seek(0)


def _nodes(file: TextIO, inherited: Expiry | None) -> Iterator[Node]:
    try:
        yield from read_nodes(file, inherited)
    except ValueError as error:
        raise CtlError(f"the response of the v2 API is invalid: {printable(str(error))}") from None


def _outage_of(failures: Sequence[Failure], path: str) -> CtlError:
    """Return the error for a read that has failed on every member."""
    reasons = []
    for endpoint, cause in failures:
        error = cause if isinstance(cause, HttpError) else _error_of(cause, path)
        reasons.append(f"{Endpoint.parse(endpoint).authority}: {error}")
    text = f"cannot read from the v2 API: {'; '.join(reasons)}"
    was_reached = any(isinstance(failure.cause, Response) for failure in failures)
    return CtlError(text) if was_reached else CtlError(text, NO_CONNECTION)


def _error_of(response: Response, path: str) -> CtlError:
    """Return the error that a response reports."""
    status = response.status
    code = None
    message = f"HTTP status {status}"
    with suppress(ValueError, LookupError, TypeError):
        body = json.loads(response.body)
        server_message = printable(str(body["message"]))
        code = body["errorCode"]
        message = server_message  # only if the body has both fields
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
