"""Routes the requests under `/ui`, after the guard has checked them.

Redirects are relative, so that the console works under any path of a reverse proxy.
"""

from collections.abc import Callable
from typing import Final

from etcdpy.http.exchange import Exchange
from etcdpy.http.messages import target, wire
from etcdpy.http.messages.wire import Response
from etcdpy.server.console.files import StaticFiles
from etcdpy.server.console.guard import Guard, RequestInfo
from etcdpy.server.console.headers import API_HEADERS, PAGE_HEADERS

PAGE_PATH: Final = b"/ui/"
API_PATH: Final = b"/ui/api/"

#: Handles an API request and ends its exchange. `exchange.path` is the decoded path after
#: `/ui/api`, such as `/session`, and `exchange.query` is the raw query.
ApiHandler = Callable[[Exchange], None]


class Site:
    """The console's page, files and API on an `http.server.Server`."""

    def __init__(
        self, guard: Guard, files: StaticFiles, serve_api: ApiHandler, *, guards_apis: bool = True
    ) -> None:
        """Without `guards_apis`, only the requests under `/ui` are checked."""
        self._guards_apis = guards_apis
        self._guard = guard
        self._files = files
        self._serve_api = serve_api

    def intercept(self, exchange: Exchange) -> bool:
        """Serve a request under `/ui`, or reject a browser's request to any other route.

        Return False if the server is to handle the request as usual.
        """
        head = exchange.head
        try:
            path, query = target.split(head.target, head.method)
        except target.TargetError:
            exchange.reject(400)
            return True
        if path.startswith(PAGE_PATH) or path == PAGE_PATH[:-1]:
            self._serve(exchange, path, query)
            return True
        if not (head.fields.is_from_browser and self._guards_apis):
            return False
        rejection = self._guard.check_browser(_info_of(exchange))
        if rejection is not None:
            exchange.cors = API_HEADERS
            exchange.respond(rejection)
        return rejection is not None

    def _serve(self, exchange: Exchange, path: bytes, query: bytes) -> None:
        is_api = path.startswith(API_PATH)
        # These lines take the place of the CORS headers, whichever handler writes the response.
        exchange.cors = API_HEADERS if is_api else PAGE_HEADERS
        request = _info_of(exchange)
        rejection = self._guard.check_api(request) if is_api else self._guard.check_page(request)
        if rejection is not None:
            exchange.respond(rejection)
        elif not is_api:
            exchange.respond(self._respond_with_file(request, path, query))
        elif (cleaned := target.clean(path)) != path:
            exchange.respond(_redirect_in_api(exchange.head.target, cleaned, query))
        else:
            exchange.path = path[len(API_PATH) - 1 :]  # with the leading slash
            exchange.query = query
            self._serve_api(exchange)

    def _respond_with_file(self, request: RequestInfo, path: bytes, query: bytes) -> Response:
        if request.method not in ("GET", "HEAD"):
            return wire.method_not_allowed(b"GET,HEAD")
        if not path.startswith(PAGE_PATH):
            return _redirect(PAGE_PATH[1:], query)
        return self._files.respond(path[len(PAGE_PATH) :], request.headers)


def _info_of(exchange: Exchange) -> RequestInfo:
    head = exchange.head
    host = target.host_of(head.target, head.method).decode("latin-1") or exchange.header("Host")
    return RequestInfo(head.method, host, head.fields.headers, exchange.connection.info.is_tls)


def _redirect_in_api(raw_target: bytes, cleaned: bytes, query: bytes) -> Response:
    """Redirect to the clean form of a path, as the APIs do, unless that is outside `/ui/api/`."""
    if not (raw_target.startswith(API_PATH) and cleaned.startswith(API_PATH)):
        return wire.NOT_FOUND
    raw_path, _, _ = raw_target.partition(b"?")
    segments = raw_path[len(API_PATH) :].split(b"/")
    if b"." in segments or b".." in segments:  # a browser resolves these before it sends a request
        return wire.NOT_FOUND
    back_to_api = b"./" + b"../" * (len(segments) - 1)
    return _redirect(back_to_api + cleaned[len(API_PATH) :], query)


def _redirect(relative_path: bytes, query: bytes) -> Response:
    return Response(301, b"Location: %b\r\n" % target.redirect_to(relative_path, query)[0])
