"""Sends single requests to a server in this process."""

import http.client
import json
from contextlib import closing

from tests.harness.client import FORM, HttpResponse
from tests.harness.deadlines import DEADLINE_S


def begin(port, method, target, body=None, headers=None):
    """Send a request. As with curl's `-d`, a body is a form unless there are other headers."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=DEADLINE_S)
    if headers is None:
        headers = {} if body is None else {"Content-Type": FORM}
    connection.request(method, target, body, headers)
    return connection


def finish(connection) -> HttpResponse:
    with closing(connection):
        response = connection.getresponse()
        headers = {name.lower(): value for name, value in response.getheaders()}
        return HttpResponse(response.status, headers, response.read())


def ask(port, method, target, body=None, headers=None) -> HttpResponse:
    return finish(begin(port, method, target, body, headers))


def error_of(response: HttpResponse) -> tuple[int, int]:
    return response.status, json.loads(response.body)["errorCode"]
