"""/debug/vars and /config/local/log."""

import json
from functools import partial

import pytest

from etcdpy.http.messages.wire import Request, Response
from etcdpy.server.member.route_tables import CLIENT_ROUTES
from etcdpy.server.monitoring.handlers import get_vars, put_log_level
from tests.http.backend import TreeBackend
from tests.http.direct_calls import call_handler, with_exchange

JSON = b"Content-Type: application/json\r\n"


def put(backend: TreeBackend, body: bytes, error: bytes = b"") -> Response:
    request = Request("PUT", b"/config/local/log", body=body, body_error=error)
    return with_exchange(partial(put_log_level, backend), request)


def test_each_variable_is_on_its_own_line() -> None:
    response = call_handler(get_vars, TreeBackend())
    assert response.headers == b"Content-Type: application/json; charset=utf-8\r\n"
    assert response.body == b'{\n"cmdline": ["etcdpy"],\n"raft.status": {"term":2}\n}\n'
    assert json.loads(response.body)["raft.status"]["term"] == 2


# The real etcd's responses to these bodies.
@pytest.mark.parametrize(
    ("body", "level"),
    [
        (b'{"Level":"DEBUG"}', "DEBUG"),
        (b'{"level":"d"}', "DEBUG"),
        (b'{"LEVEL":"warning"}', "WARNING"),
        (b'{"Level":"3"} and more', "INFO"),
        (b'{"Level":"0"}', "ERROR"),
        (b'{"Level":"foo","Level":"T"}', "TRACE"),
        (b'{"Level":"c","Level":null}', "CRITICAL"),
    ],
)
def test_a_level_is_accepted_by_name_letter_or_digit(body: bytes, level: str) -> None:
    backend = TreeBackend()
    response = put(backend, body)
    assert (response.status, response.headers, response.body) == (204, b"", b"")
    assert backend.monitor.level == level


@pytest.mark.parametrize(
    ("body", "message"),
    [
        (b'{"Level":"foo"}', b"Invalid log level foo"),
        (b'{"Level":"WARN"}', b"Invalid log level WARN"),
        (b'{"Level":"-1"}', b"Invalid log level -1"),
        (b'{"Level":"<"}', b"Invalid log level \\u003c"),
        (b"{}", b"Invalid log level "),
        (b"null", b"Invalid log level "),
        (b'{"Level":null}', b"Invalid log level "),
        (b"x", b"Invalid json body"),
        (b"", b"Invalid json body"),
        (b"[]", b"Invalid json body"),
        (b'{"Level":5}', b"Invalid json body"),
    ],
)
def test_an_invalid_level_is_rejected_and_changes_nothing(body: bytes, message: bytes) -> None:
    backend = TreeBackend()
    response = put(backend, body)
    assert (response.status, response.headers) == (400, JSON)
    assert response.body == b'{"message":"%b"}' % message
    assert backend.monitor.level == "INFO"


def test_a_truncated_body_is_invalid_json() -> None:
    response = put(TreeBackend(), b"", b"unexpected EOF")
    assert (response.status, response.body) == (400, b'{"message":"Invalid json body"}')


@pytest.mark.parametrize(
    ("method", "path", "allowed"),
    [("GET", b"/config/local/log", b"PUT"), ("HEAD", b"/debug/vars", b"GET")],
)
def test_a_wrong_method_gets_the_allowed_one(method: str, path: bytes, allowed: bytes) -> None:
    response = CLIENT_ROUTES.resolve(method, path)
    assert isinstance(response, Response)
    assert response.status == 405
    assert b"Allow: %b\r\n" % allowed in response.headers
