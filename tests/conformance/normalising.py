"""Normalises v2 responses: validates the values that vary between runs, then replaces them.

| value | rule |
|---|---|
| `expiration` | a placeholder, after checking its format and that it is near now + `ttl` |
| `X-Etcd-Cluster-Id`, `X-Raft-Index`, `X-Raft-Term` | placeholders; Raft's are kept on request |
| `Content-Length` | left out where the body has an expiration, whose digits vary |
| `nodes` without `sorted=true` | sorted by key |
| `Date` and the CORS headers | must be present; the CORS headers are kept on request |
| indexes | kept as they are: a fresh member is at 3 |
"""

import json
import re
import time
from collections.abc import Mapping
from datetime import datetime
from typing import Any
from urllib.parse import parse_qsl, urlsplit

KEPT = (
    "Allow",
    "Content-Length",
    "Content-Type",
    "Location",
    "Transfer-Encoding",
    "X-Content-Type-Options",
    "X-Etcd-Cluster-Id",
    "X-Etcd-Index",
    "X-Raft-Index",
    "X-Raft-Term",
)
CORS = {
    "Access-Control-Allow-Headers": "accept, content-type, authorization",
    "Access-Control-Allow-Methods": "POST, GET, OPTIONS, PUT, DELETE",
    "Access-Control-Allow-Origin": "*",
}
PLACEHOLDERS = {
    "X-Etcd-Cluster-Id": "<cluster-id>",
    "X-Raft-Index": "<raft-index>",
    "X-Raft-Term": "<raft-term>",
}
_EXPIRATION = re.compile(r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(\.\d{0,8}[1-9])?Z")
_RELEASE = re.compile(
    r'"etcdserver": ?"[\d.]+", ?"etcdcluster": ?"[\d.]+"(, ?"storage": ?"[\d.]+")?'
)
_REASON = re.compile(r'("health": ?"\w+"), ?"reason": ?"[^"]*"')
# The tolerated delay between the server's clock reading and ours on a loaded machine.
_SLACK_S = 1.0


def of_any_release(text: str) -> str:
    """Return a response without the details in which etcd 3.4 and 3.5 differ."""
    return _REASON.sub(r"\1", _RELEASE.sub('"etcdserver":"<version>"', text))


class NormalError(AssertionError):
    """A varying value has an invalid format."""


def headers(
    found: Mapping[str, str], *, is_volatile: bool, has_cors: bool, has_raft: bool
) -> dict[str, str]:
    """Return the headers that a recording shows."""
    for name, value in CORS.items():
        if found.get(name) != value:
            raise NormalError(f"{name} is not {value!r}: {dict(found)}")
    if "Date" not in found:
        raise NormalError(f"no Date: {dict(found)}")
    if "Server" in found:
        raise NormalError(f"a Server header: {found['Server']}")
    shown = dict(CORS) if has_cors else {}
    for name in KEPT:
        if name not in found or (name == "Content-Length" and is_volatile):
            continue
        is_kept = name not in PLACEHOLDERS or (has_raft and name.startswith("X-Raft"))
        shown[name] = found[name] if is_kept else PLACEHOLDERS[name]
    return shown


def body(value: Any, *, is_new: bool, ahead_s: float = 0.0) -> tuple[Any, bool]:
    """Return a JSON value with placeholders, and whether it contained expiration times.

    `is_new` means that `ttl` was just computed, so the expiration must match it on a clock that is
    `ahead_s` ahead of ours.
    """
    if isinstance(value, list):
        pairs = [body(item, is_new=is_new, ahead_s=ahead_s) for item in value]
        return [pair[0] for pair in pairs], any(pair[1] for pair in pairs)
    if not isinstance(value, dict):
        return value, False
    if "expiration" in value:
        now_s = time.time() + ahead_s
        _check_expiration(value["expiration"], value.get("ttl") if is_new else None, now_s)
    shown: dict[str, Any] = {}
    is_volatile = "expiration" in value
    for name, item in value.items():
        is_part_new = is_new and name != "prevNode"
        part, is_part_volatile = body(item, is_new=is_part_new, ahead_s=ahead_s)
        shown[name] = "<expiration>" if name == "expiration" else part
        is_volatile = is_volatile or is_part_volatile
    return shown, is_volatile


def _check_expiration(text: str, ttl_s: int | None, now_s: float) -> None:
    match = _EXPIRATION.fullmatch(text)
    if match is None:
        raise NormalError(f"not an RFC3339 time with the fewest digits: {text!r}")
    if ttl_s is not None:
        moment_s = datetime.fromisoformat(match[1] + "+00:00").timestamp()
        left_s = moment_s + float(match[2] or 0) - now_s
        if not ttl_s - 1 - _SLACK_S < left_s < ttl_s + _SLACK_S:
            raise NormalError(f"expires in {left_s:.3f} s, but ttl is {ttl_s}: {text}")


def sort_nodes(value: Any) -> bool:
    """Sort every `nodes` list by key, and return whether there was anything to sort."""
    if not isinstance(value, dict):
        return False
    was_sorted = False
    nodes = value.get("nodes", [])
    if len(nodes) > 1:
        was_sorted = True
        nodes.sort(key=lambda node: node["key"].encode("utf-8", "surrogatepass"))
    for child in (*nodes, value.get("node"), value.get("prevNode")):
        was_sorted = sort_nodes(child) or was_sorted
    return was_sorted


def requests_sorting(path: str) -> bool:
    """Return whether a request asks for sorted nodes."""
    fields = parse_qsl(urlsplit(path).query, keep_blank_values=True)
    return any(k == "sorted" and v in ("1", "t", "T", "TRUE", "true", "True") for k, v in fields)


def parse_json(data: bytes, headers_found: Mapping[str, str]) -> Any:
    """Return the parsed body if its content type is JSON, and otherwise its text."""
    if headers_found.get("Content-Type") == "application/json" and data:
        return json.loads(data)
    return data.decode()
