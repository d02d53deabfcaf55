"""/metrics, and the routes of a metrics-only listener."""

import gzip
from functools import partial

import pytest

from etcdpy.http.messages.wire import Request, Response
from etcdpy.server.member.route_tables import CLIENT_ROUTES, METRICS_ROUTES
from etcdpy.server.monitoring.handlers import get_metrics, is_gzip_accepted
from etcdpy.server.v2.routes import Match
from tests.http.backend import TreeBackend
from tests.http.direct_calls import call_handler, with_exchange

TYPE = b"Content-Type: text/plain; version=0.0.4; charset=utf-8; escaping=underscores\r\n"


def test_the_content_type_names_the_text_format() -> None:
    backend = TreeBackend()
    response = call_handler(get_metrics, backend)
    assert (response.status, response.headers) == (200, TYPE)
    assert response.body == backend.monitor.text


def test_the_text_is_compressed_if_the_client_accepts_gzip() -> None:
    backend = TreeBackend()
    request = Request("GET", b"/metrics")
    response = with_exchange(partial(get_metrics, backend), request, b"Accept-Encoding: gzip\r\n")
    assert response.headers == b"Content-Encoding: gzip\r\n" + TYPE
    assert gzip.decompress(response.body) == backend.monitor.text


@pytest.mark.parametrize(
    ("header", "is_accepted"),
    [
        ("", False),
        ("gzip", True),
        ("deflate, gzip", True),
        ("gzip;q=1.0,*;q=0.5", True),
        ("identity", False),
        ("gzipped", False),
    ],
)
def test_gzip_is_accepted_by_name(header: str, is_accepted: bool) -> None:
    assert is_gzip_accepted(header) == is_accepted


@pytest.mark.parametrize("method", ["GET", "HEAD", "POST", "DELETE"])
def test_any_method_is_accepted(method: str) -> None:
    assert isinstance(CLIENT_ROUTES.resolve(method, b"/metrics"), Match)


@pytest.mark.parametrize("path", [b"/metrics", b"/health"])
def test_a_metrics_listener_serves_metrics_and_health(path: bytes) -> None:
    assert isinstance(METRICS_ROUTES.resolve("GET", path), Match)


@pytest.mark.parametrize("path", [b"/v2/keys/a", b"/version", b"/debug/vars", b"/config/local/log"])
def test_a_metrics_listener_serves_nothing_else(path: bytes) -> None:
    response = METRICS_ROUTES.resolve("GET", path)
    assert isinstance(response, Response)
    assert response.status == 404
