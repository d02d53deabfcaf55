"""Single HTTP/1 requests with full control of their headers."""

import json
import ssl
from base64 import b64encode
from collections.abc import Mapping
from contextlib import closing
from email.message import Message
from http.client import HTTPConnection, HTTPSConnection
from typing import Any, NamedTuple

from tests.harness.deadlines import DEADLINE_S

CONSOLE = {"X-Etcdpy-Console": "1"}


class Reply(NamedTuple):
    status: int
    headers: Message
    body: bytes

    def json(self) -> Any:
        return json.loads(self.body)


def send(
    url: str,
    method: str,
    target: str,
    headers: Mapping[str, str] | None = None,
    body: object = None,
    *,
    tls: ssl.SSLContext | None = None,
    source: str = "127.0.0.1",
) -> Reply:
    """Send `target` unchanged to the server at `url`, with `body` as JSON."""
    host = url.partition("://")[2]
    options: dict[str, Any] = {"timeout": DEADLINE_S, "source_address": (source, 0)}
    connection = (
        HTTPSConnection(host, context=tls, **options) if tls else HTTPConnection(host, **options)
    )
    with closing(connection):
        data = None if body is None else json.dumps(body).encode()
        connection.request(method, target, data, dict(headers or {}))
        response = connection.getresponse()
        return Reply(response.status, response.headers, response.read())


def base64(text: str) -> str:
    return b64encode(text.encode()).decode()


def basic(user: str, password: str) -> str:
    return f"Basic {base64(f'{user}:{password}')}"


def log_in(url: str, user: str, password: str) -> dict[str, str]:
    """Return the headers of the console's requests for a v3 user."""
    login = {"name": user, "password": password}
    token = send(url, "POST", "/ui/api/v3/auth/authenticate", CONSOLE, login).json()["token"]
    return {**CONSOLE, "Authorization": token}
