"""Rejects requests that a web page from another origin or host name makes through a browser.

A browser sends its client certificate, and reaches private addresses, on behalf of any page. The
guard relies on headers that a page cannot set: `Host`, `Origin` and `Sec-Fetch-Site`. Browsers send
`Sec-Fetch-Site` only to HTTPS and loopback URLs, and `Origin` with every request that is not a GET
or HEAD. The guard does not authenticate: other clients can send whatever headers they like.
"""

from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from etcdpy.base.go.addresses import is_ip, split_host_port
from etcdpy.base.go.gotext import go_quote
from etcdpy.http.cors_and_hosts import ANY
from etcdpy.http.messages import wire
from etcdpy.http.messages.wire import Response

#: Every API request needs this header. A page from another origin can add it only after a CORS
#: preflight, which never succeeds.
CONSOLE_HEADER: Final = "X-Etcdpy-Console"

#: Values from a request are shortened to this length in an error message.
_SHOWN_LENGTH_MAX: Final = 256
_DEFAULT_PORTS: Final = {"http": ":80", "https": ":443"}

_UNKNOWN_HOST: Final = (
    "The host name %s is not accepted, to prevent DNS rebinding attacks."
    " Add it to --host-whitelist, or use TLS or an IP address."
    " If a reverse proxy has set this name, make it forward the browser's Host header."
)
_NO_HEADER: Final = f"Requests to the console's API need the header `{CONSOLE_HEADER}: 1`."
_NOT_THE_CONSOLE: Final = (
    "The console accepts requests only from its own page, not from %s."
    " This request was rejected, and its Host header is %s."
    " A reverse proxy must forward the browser's Host header, including the port"
    " (in nginx: `proxy_set_header Host $http_host;`), and that name must be in --host-whitelist."
)
_NOT_LISTED: Final = (
    "With --enable-console, requests from other web pages are rejected, and this one is from %s."
    " To allow a page, name its origin in --cors; `*` is not enough."
)


class RequestInfo(NamedTuple):
    """What the guard needs to know about a request. `headers` must ignore the case of names."""

    method: str
    host: str  # with its port, if the client sent one
    headers: Mapping[str, str]
    is_tls: bool = False


class Guard:
    """The accepted host names and origins. Each check returns an error response, or None."""

    def __init__(self, hosts: Iterable[str] = (), origins: Iterable[str] = ()) -> None:
        """Accept the names in `hosts` in addition to loopback names and IP addresses.

        Pages from `origins` may use the routes outside the console. `*` is ignored in both.
        """
        self._hosts = frozenset(map(_name_of, hosts)) - {ANY, ""}
        self._origins = frozenset(map(serialize_origin, origins)) - {ANY, ""}

    def check_page(self, request: RequestInfo) -> Response | None:
        """Check a request for the page or one of its files. Any site may link to the page."""
        is_link = request.method == "GET" and request.headers.get("Sec-Fetch-Mode") == "navigate"
        if not is_link and not _is_same_origin(request):
            return _not_the_console(request)
        return self._check_host(request)

    def check_api(self, request: RequestInfo) -> Response | None:
        """Check a request to the console's API, which only the console's own page may make."""
        if not _is_same_origin(request):
            return _not_the_console(request)
        rejection = self._check_host(request)
        if rejection is None and request.headers.get(CONSOLE_HEADER) != "1":
            return _forbidden(_NO_HEADER)
        return rejection

    def check_browser(self, request: RequestInfo) -> Response | None:
        """Check a browser's request to a route outside the console, such as `/v2` or `/v3`."""
        if request.headers.get("Origin") in self._origins:
            return None
        if not _is_same_origin(request):
            return _forbidden(_NOT_LISTED % _source_of(request))
        return self._check_host(request)

    def _check_host(self, request: RequestInfo) -> Response | None:
        """Reject a name that someone else could point at us. Over TLS, the browser checks it."""
        name = _name_of(request.host)
        is_loopback = name == "localhost" or name.endswith(".localhost")
        if request.is_tls or is_loopback or name in self._hosts or is_ip(name):
            return None
        return _error(421, _UNKNOWN_HOST % _quote(name))


def serialize_origin(url: str) -> str:
    """Return an origin as browsers send it: in lower case, and without a default port."""
    origin = url.lower()
    scheme, _, _ = origin.partition(":")
    return origin.removesuffix(_DEFAULT_PORTS.get(scheme, ""))


def _is_same_origin(request: RequestInfo) -> bool:
    """Return False if the headers show that a page from another origin made the request."""
    site = request.headers.get("Sec-Fetch-Site")
    if site is not None:
        # The browser's own comparison also holds behind a proxy that rewrites the Host header.
        # "none" means that the user typed the URL or opened a bookmark.
        return site in ("same-origin", "none")
    origin = request.headers.get("Origin")
    # A plain connection may come from a proxy that terminates TLS.
    schemes = ("https",) if request.is_tls else ("http", "https")
    return origin is None or any(
        origin == serialize_origin(f"{scheme}://{request.host}") for scheme in schemes
    )


def _name_of(host: str) -> str:
    """Return a host in lower case, without its port, brackets or final dot."""
    try:
        name = split_host_port(host).host
    except ValueError:
        name = host[1:-1] if host.startswith("[") and host.endswith("]") else host
    return name.lower().removesuffix(".")


def _source_of(request: RequestInfo) -> str:
    origin = request.headers.get("Origin")
    return _quote(origin) if origin else "another origin"


def _not_the_console(request: RequestInfo) -> Response:
    return _forbidden(_NOT_THE_CONSOLE % (_source_of(request), _quote(request.host)))


def _quote(text: str) -> str:
    return go_quote(text[:_SHOWN_LENGTH_MAX])


def _forbidden(message: str) -> Response:
    return _error(403, message)


def _error(status: int, message: str) -> Response:
    return Response(status, wire.TEXT_TYPE, message.encode("utf-8", "replace") + b"\n")
