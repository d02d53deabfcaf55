"""Sends HTTP requests to an embedded member, and reads its audit log."""

import base64
import http.client
import itertools
import json
from contextlib import closing
from pathlib import Path
from typing import Any

from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until

#: Used for every value and password. It must never appear in the file.
SECRET = "s3cr3t"
Line = dict[str, Any]


def b64(text: str | bytes) -> str:
    return base64.b64encode(text.encode() if isinstance(text, str) else text).decode()


def basic(user: str, password: str = SECRET) -> str:
    return "Basic " + b64(f"{user}:{password}")


def read_lines(path: Path) -> list[Line]:
    """Return a file's complete lines, after checking that they are printable and hold no secret."""
    data = path.read_bytes()
    assert not data.translate(None, bytes(range(32, 127)) + b"\n")
    for forbidden in (SECRET, b64(SECRET), "$2a$", "$2b$"):
        assert forbidden.encode() not in data
    return [json.loads(line) for line in data.split(b"\n")[:-1]]


def brief(line: Line) -> Line:
    """Return a line without the fields that all lines of a test share."""
    return {k: v for k, v in line.items() if k not in ("time", "member", "client", "api")}


class Audited:
    """One member and its audit log."""

    def __init__(self, url: str, path: Path) -> None:
        self.address = url.removeprefix("http://")
        self.path = path
        self._seen = 0
        self._marks = itertools.count()

    def send(self, method: str, target: str, body: Any = None, auth: str = "") -> tuple[int, Any]:
        """Send a form (a string) or JSON, and return the status and the first JSON document."""
        is_form = isinstance(body, str)
        kind = "application/x-www-form-urlencoded" if is_form else "application/json"
        headers = {"Content-Type": kind} | ({"Authorization": auth} if auth else {})
        connection = http.client.HTTPConnection(self.address, timeout=DEADLINE_S)
        try:
            data = body if is_form or body is None else json.dumps(body)
            connection.request(method, target, data, headers)
            response = connection.getresponse()
            first = response.readline()
        finally:
            connection.close()
        return response.status, json.loads(first) if first.startswith(b'{"') else None

    def v3(self, path: str, auth: str = "", /, **body: Any) -> Any:
        return self.send("POST", f"/v3/{path}", body, auth)[1]

    def metric(self, start: str) -> float:
        """Return the sum of the series whose lines begin with `start`."""
        with closing(http.client.HTTPConnection(self.address, timeout=DEADLINE_S)) as connection:
            connection.request("GET", "/metrics")
            lines = connection.getresponse().read().decode().splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith(start))

    def enable_v2_auth(self) -> str:
        """Enable v2 authentication, and return root's Authorization header."""
        self.send("PUT", "/v2/auth/users/root", {"user": "root", "password": SECRET})
        self.send("PUT", "/v2/auth/enable")
        return basic("root")

    def wait_for(self, text: str) -> None:
        wait_until(
            lambda: f'"{text}"'.encode() in self.path.read_bytes(), DEADLINE_S, "the audit line"
        )

    def take(self) -> list[Line]:
        """Return the lines since the last call. A rejected request marks their end."""
        mark = f"/mark{next(self._marks)}"
        self.send("PUT", mark)
        self.wait_for(mark)
        lines = read_lines(self.path)
        end = next(at for at, line in enumerate(lines) if line.get("path") == mark)
        found = lines[self._seen : end]
        self._seen = end + 1
        return found

    def take_brief(self) -> list[Line]:
        return list(map(brief, self.take()))
