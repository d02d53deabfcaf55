"""The blocking v2 client of the commands: it tries the members of a cluster until one responds.

A 5xx status means that the member has no leader or is broken, so the next member is tried. Any
other response is returned to the caller. A write is never repeated once it may have been executed,
because it could undo a newer write or fail on its own result. Each command words the failures.
"""

import json
import re
import time
from collections.abc import Callable, Sequence
from typing import IO, Any, Final, NamedTuple

from etcdpy.cli.common.http1 import (
    HttpError,
    HttpRequest,
    Limits,
    Response,
    Server,
    send_request,
)

_SERVER_ERROR = 500
#: The API writes this escape for each byte that is not UTF-8. A real U+FFFD is not escaped.
_ESCAPE: Final = re.compile(rb"\\(?:\\|ufffd)")


class Failure(NamedTuple):
    """A failed attempt. `cause` is the error, or the response with a 5xx status."""

    endpoint: str
    cause: HttpError | Response

    @property
    def refusal(self) -> str:
        """Why the member has rejected the request before executing it, if it says that it has."""
        from etcdpy.base import condition  # noqa: PLC0415 - only failures need it

        headers = self.cause.headers
        rejection = headers.get(condition.REJECTION_HEADER.lower(), "")
        return headers.get(condition.HEADER.lower(), rejection)

    @property
    def may_have_run(self) -> bool:
        """Whether the request may have been executed."""
        if isinstance(self.cause, HttpError) and not self.cause.is_sent:
            return False
        return not self.refusal


class AllFailedError(Exception):
    """Every attempt of a request has failed. `failures` is in order, and not empty."""

    def __init__(self, failures: Sequence[Failure]) -> None:
        super().__init__("no member has responded")
        self.failures = failures


class V2Client:
    """The v2 API of a cluster. `endpoints` begins with the one that responded last."""

    def __init__(
        self,
        endpoints: Sequence[str],
        locate: Callable[[str], Server],
        login: bytes = b"",
        *,
        rounds: int = 1,
        redirects_max: int = 0,
        trace: Callable[[str, HttpRequest], None] | None = None,
    ) -> None:
        """`login` is `name:password` or empty, and `rounds` is how often each member is tried.

        `locate` returns the server of an endpoint or of a redirect's URL, or raises HttpError.
        Without `redirects_max`, a redirect is returned like any other response. `trace` is called
        with the URL of each request before it is sent.
        """
        self.endpoints = list(endpoints)
        self.login = login
        self._locate = locate
        self._rounds = rounds
        self._redirects_max = redirects_max
        self._trace = trace

    def request(
        self, request: HttpRequest, limits: Limits, file: IO[bytes] | None = None
    ) -> Response:
        """Try the endpoints in turn, and return the first response that is not a server error.

        `limits` and `file` apply to each attempt, as in `send_request`. A write ends with the first
        attempt that may have run.

        Raises: AllFailedError.
        """
        failures = list[Failure]()
        for endpoint in self.endpoints * self._rounds:
            if request.is_write and failures and failures[-1].may_have_run:
                break
            try:
                response = self.request_at(endpoint, request, limits, file)
            except HttpError as error:
                failures.append(Failure(endpoint, error))
                if limits.deadline_s is not None and time.monotonic() >= limits.deadline_s:
                    break
                continue
            if response.status < _SERVER_ERROR:
                self.prefer(endpoint)
                return response
            failures.append(Failure(endpoint, response))
        raise AllFailedError(failures)

    def prefer(self, endpoint: str) -> None:
        """Move an endpoint to the front, and keep the order of the others."""
        self.endpoints = sorted(self.endpoints, key=lambda other: other != endpoint)

    def request_at(
        self, endpoint: str, request: HttpRequest, limits: Limits, file: IO[bytes] | None = None
    ) -> Response:
        """Send a request to one endpoint, and return any response. Raises: HttpError."""
        base = endpoint = endpoint.rstrip("/")
        request = request._replace(login=self.login)
        for _ in range(self._redirects_max + 1):
            if self._trace is not None:
                self._trace(base + request.target, request)
            response = send_request(self._locate(base), request, limits, file)
            location = response.headers.get("location")
            if not self._redirects_max or response.status // 100 != 3 or not location:
                return response
            base, target = (location, "") if "://" in location else (endpoint, location)
            request = request._replace(target=target)
        raise HttpError("client: too many redirects")


def parse_json(data: bytes) -> Any:
    """Return the value of a response body, or None if it is not JSON.

    Each byte that the server has replaced becomes a lone surrogate.
    """
    # A match of two bytes is an escaped backslash, which stays as it is.
    marked = _ESCAPE.sub(lambda found: rb"\udc80" if len(found[0]) > 2 else found[0], data)
    try:
        return json.loads(marked)
    except ValueError, RecursionError:
        return None
