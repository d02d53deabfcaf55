"""Sends recorded requests to a member's JSON gateway."""

import http.client
import json
import re
from typing import Any
from urllib.parse import urlsplit

from tests.harness.deadlines import DEADLINE_S

_IDS = {"cluster_id", "member_id", "raft_term"}


def clean(value: Any, mask: list[str]) -> Any:
    """Return a body without server-specific IDs, and with errors reduced to code and message."""
    if isinstance(value, dict):
        if "code" in value and "message" in value:
            return {key: "*" if key in mask else value[key] for key in ("code", "message")}
        hidden = _IDS | set(mask)
        return {key: "*" if key in hidden else clean(one, mask) for key, one in value.items()}
    return [clean(one, mask) for one in value] if isinstance(value, list) else value


def ask(url: str, step: dict[str, Any], saved: dict[str, str]) -> list[Any]:
    """Return a server's response to a step, in the format of the recordings."""

    def fill(text: str) -> str:
        return re.sub(r"\$\{(\w+)\}", lambda match: saved[match[1]], text)

    body = step.get("body", {})
    mask = step.get("mask", [])
    text = body["text"] if isinstance(body, dict) and "text" in body else json.dumps(body)
    headers = {name: fill(value) for name, value in step.get("headers", {}).items()}
    connection = http.client.HTTPConnection(urlsplit(url).netloc, timeout=DEADLINE_S)
    connection.request(step.get("method", "POST"), step["path"], fill(text), headers)
    response = connection.getresponse()
    kind = response.getheader("Content-Type")
    if "stream" in step:
        found = [clean(json.loads(response.readline()), mask) for _ in range(step["stream"])]
        connection.close()
        return [response.status, kind, found]
    data = response.read().decode()
    connection.close()
    if kind != "application/json" or not data:
        return [response.status, kind, data]
    lines = [json.loads(line) for line in data.splitlines()]
    for name, field in step.get("save", {}).items():
        saved[name] = lines[0][field]
    shown = [clean(line, mask) for line in lines]
    return [response.status, kind, shown if data.endswith("\n") else shown[0]]
