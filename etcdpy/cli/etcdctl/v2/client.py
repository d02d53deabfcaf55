"""An HTTP client that tries the members of a cluster in random order until one responds.

A 5xx status means that the member has no leader or is broken, so the next member is tried. Any
other response is returned to the caller.
Source: spec/v2/etcdctl2.md sections 1 and 2.
"""

import json
import os
import sys
import time
from collections.abc import Sequence
from typing import Any, NamedTuple

from etcdpy.base.go.gotext import go_quote
from etcdpy.base.go.urls import UrlError, split_url
from etcdpy.base.lazy import ssl
from etcdpy.cli.common import http1
from etcdpy.cli.common.http1 import HttpError, Limits, Response, Server, send_request
from etcdpy.cli.etcdctl.errors import CtlError

_PORTS = {"http": 80, "https": 443}
_REDIRECTS_MAX = 10
SERVER_FAILED = 4
_UNPUBLISHED = (
    "etcd cluster has no published client endpoints.\n"
    "Try '--no-sync' if you want to access non-published client endpoints({})."
)
_SERVER_ERROR = 500
#: The names of server errors. 500 and 503 are reported as "has no leader" instead.
_SERVER_ERRORS = {501: "Not Implemented", 502: "Bad Gateway", 504: "Gateway Timeout"}
_INVALID_JSON = (
    "client: response is invalid json. The endpoint is probably not valid etcd cluster endpoint"
)


class RequestError(Exception):
    """A request failed. The error message is the same as in etcd's Go client."""

    code = SERVER_FAILED
    is_network_error = False
    detail = ""


class UnavailableError(RequestError):
    """The request failed on every member."""

    def __init__(self, errors: Sequence[RequestError | HttpError]) -> None:
        lines = [f"error #{number}: {error}\n" for number, error in enumerate(errors)]
        text = "client: etcd cluster is unavailable or misconfigured"
        super().__init__("; ".join([text, *lines]))
        self.detail = "".join(lines)
        self.is_network_error = all(error.is_network_error for error in errors)
        self.is_timeout = any(isinstance(error, HttpError) and error.is_timeout for error in errors)


class DeadlineExceededError(RequestError):
    """The total timeout of the command has expired."""

    is_network_error = True

    def __init__(self) -> None:
        super().__init__("context deadline exceeded")


class Request(NamedTuple):
    """An HTTP request. `target` is the escaped path and query."""

    method: str
    target: str
    body: str | None = None
    media_type: str = "application/x-www-form-urlencoded"
    is_once: bool = False  # not idempotent, so it is sent to one member only
    is_watch: bool = False  # a long poll, without a header timeout


class Client:
    """A client for the v2 API of a cluster."""

    def __init__(
        self,
        endpoints: Sequence[str],
        tls: "ssl.SSLContext | None",
        user: str,
        request_s: float,
        *,
        is_verbose: bool,
    ) -> None:
        """`user` is `name:password` or empty. `request_s` limits the wait for response headers."""
        self.endpoints = list(endpoints)
        self.deadline_s: float | None = None
        self._tls = tls
        self._request_timeout_s = request_s
        self._is_verbose = is_verbose
        self._login = os.fsencode(user)

    def begin(self, total_s: float) -> None:
        """Start the total timeout. As in etcd's etcdctl, 0 expires immediately."""
        self.deadline_s = time.monotonic() + total_s

    def sync(self) -> None:
        """Replace the endpoints with the members' client URLs. Raises: CtlError, RequestError."""
        members = read_json(self.send(Request("GET", "/v2/members")).body)["members"]
        found = [url for member in members for url in member["clientURLs"]]
        if not found:
            given = ",".join(self.endpoints)
            raise CtlError(_UNPUBLISHED.format(given), SERVER_FAILED)
        self.endpoints = sorted(found, key=lambda _: os.urandom(4))

    def send(self, request: Request) -> Response:
        """Try the endpoints in turn and return the first response. Raises: RequestError."""
        if request.is_watch and len(self.endpoints) > 1:
            # A member sends the headers of a watch immediately, so first try with the header
            # timeout, which skips hung members. A proxy may withhold the headers until the first
            # event, so if that attempt times out, try again without the timeout.
            try:
                return self.send(request._replace(is_watch=False))
            except UnavailableError as error:
                if not error.is_timeout:
                    raise
        errors: list[RequestError | HttpError] = []
        for endpoint in list(self.endpoints):
            try:
                response = self.send_to(endpoint, request)
            except HttpError as error:
                if self.deadline_s is not None and time.monotonic() >= self.deadline_s:
                    raise DeadlineExceededError from None
                text = f"client: endpoint {endpoint} exceeded header timeout"
                errors.append(HttpError(text, is_timeout=True) if error.is_timeout else error)
            else:
                if response.status < _SERVER_ERROR:
                    self._prefer(endpoint)
                    return response
                errors.append(_server_error(endpoint, response.status))
            if request.is_once:
                raise _as_request_error(errors[0])
        raise UnavailableError(errors)

    def send_to(self, endpoint: str, request: Request) -> Response:
        """Send a request to one endpoint, following redirects. Raises: HttpError."""
        url = endpoint.rstrip("/") + request.target
        for _ in range(_REDIRECTS_MAX):
            response = self._send_once(url, request)
            location = response.headers.get("location")
            if response.status // 100 != 3 or not location:
                return response
            url = location if "://" in location else endpoint.rstrip("/") + location
        raise HttpError("client: too many redirects")

    def _send_once(self, url: str, request: Request) -> Response:
        if self._is_verbose:
            data = f" -d {go_quote(request.body)}" if request.body is not None else ""
            print(f"cURL Command: curl -X {request.method} {url}{data}", file=sys.stderr)
        scheme, _, rest = url.partition("://")
        authority, _, path = rest.partition("/")
        if scheme not in _PORTS:
            raise HttpError(f"unsupported protocol scheme {go_quote(scheme)}")
        host, port = _split(authority, _PORTS[scheme])
        tls = (self._tls or ssl.create_default_context()) if scheme == "https" else None
        body = None if request.body is None else os.fsencode(request.body)
        sent = http1.Request(request.method, f"/{path}", body, request.media_type, self._login)
        head_s = None if request.is_watch else self._request_timeout_s or None
        limits = Limits(head_s=head_s, deadline_s=self.deadline_s)
        return send_request(Server(host, port, tls, authority), sent, limits)

    def _prefer(self, endpoint: str) -> None:
        """Move the endpoint that responded to the front, for later requests."""
        self.endpoints.sort(key=lambda other: other != endpoint)


def _server_error(endpoint: str, status: int) -> RequestError:
    if status in (500, 503):
        return RequestError(f"client: etcd member {endpoint} has no leader")
    name = _SERVER_ERRORS.get(status, "")
    return RequestError(f"client: etcd member {endpoint} returns server error [{name}]")


def _as_request_error(error: RequestError | HttpError) -> RequestError:
    return error if isinstance(error, RequestError) else RequestError(str(error))


def _split(authority: str, port: int) -> tuple[str, int]:
    """Return the host and port. The port was validated when the endpoint was parsed."""
    host, colon, digits = authority.rpartition("@")[2].rpartition(":")
    if not colon or "]" in digits:
        return f"{host}{colon}{digits}".strip("[]"), port
    return host.strip("[]"), int(digits or port)


def read_json(body: bytes) -> Any:
    """Decode a JSON response body. Raises: RequestError."""
    try:
        return json.loads(body)
    except ValueError:
        raise RequestError(_INVALID_JSON) from None


def full_endpoint(text: str) -> str:
    """Return the endpoint with `http://` added if it has no scheme. Raises: CtlError."""
    try:
        url, _ = split_url(text)
    except UrlError as error:
        raise CtlError(str(error)) from None
    return text if url.scheme else f"http://{text.removeprefix('//')}"
