"""Sends v2 requests for the tests of `copy-v2`."""

import json
from typing import Any
from urllib.parse import quote

from tests.cli.etcdctl.cluster import Etcdctl


def v2(ctl: Etcdctl, method: str, target: str, body: str = "") -> Any:
    kind = "json" if body.startswith("{") else "x-www-form-urlencoded"
    headers = {"Content-Type": f"application/{kind}"}
    with ctl.member.connect() as connection:
        response = connection.request(method, f"/v2{target}", body, headers)
    assert response.status < 300, response.body
    return json.loads(response.body or "null")


def put(ctl: Etcdctl, key: str, value: str | bytes = "v", ttl: object = "") -> Any:
    return v2(ctl, "PUT", f"/keys{quote(key)}", f"value={quote(value)}&ttl={ttl}")["node"]
